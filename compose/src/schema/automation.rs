//! `deploy.x-schedule`, `x-backup`, `x-autoscale`, `x-canary`, `x-alerts` and `x-disruption-budget`.
//! Each key becomes a label of the service.

use super::{BOOL, COUNT, DURATION, TEXT, ValueKind, WORD, field, shape};

/// `x-schedule`
pub const SCHEDULE: ValueKind = ValueKind::Object(&shape(
    "x-schedule",
    &[
        field("cron", &TEXT).to("Labels").keep_empty(),
        field("timezone", &TEXT).to("Labels"),
        field("overlap", &ValueKind::OneOf(&["skip", "queue", "replace"])).to("Labels"),
        field("catch_up", &DURATION).to("Labels").keep_empty(),
        field("timeout", &DURATION).to("Labels").keep_empty(),
        field("history", &COUNT).to("Labels").keep_empty(),
        field("paused", &BOOL).to("Labels").keep_empty(),
    ],
));

/// `x-backup`
pub const BACKUP: ValueKind = ValueKind::Object(&shape(
    "x-backup",
    &[
        field("repository", &TEXT).to("Labels").keep_empty(),
        field("schedule", &TEXT).to("Labels").keep_empty(),
        field("timezone", &TEXT).to("Labels"),
        field("mode", &ValueKind::OneOf(&["stop", "dump", "live"])).to("Labels"),
        field("dump", &TEXT).to("Labels"),
        field("restore", &TEXT).to("Labels"),
        field("verify", &TEXT).to("Labels"),
        field("verify_every", &DURATION).to("Labels").keep_empty(),
        field("max_shrink", &WORD).to("Labels"),
        field("dump_omits", &ValueKind::OneOrMore(&TEXT)).to("Labels"),
        field("paths", &ValueKind::OneOrMore(&TEXT)).to("Labels"),
        field("timeout", &DURATION).to("Labels").keep_empty(),
        field("keep_last", &COUNT).to("Labels").keep_empty(),
        field("keep_daily", &COUNT).to("Labels").keep_empty(),
        field("keep_weekly", &COUNT).to("Labels").keep_empty(),
        field("keep_monthly", &COUNT).to("Labels").keep_empty(),
    ],
));

/// `x-autoscale`
pub const AUTOSCALE: ValueKind = ValueKind::Object(&shape(
    "x-autoscale",
    &[
        field("min", &COUNT).to("Labels").keep_empty(),
        field("max", &COUNT).to("Labels").keep_empty(),
        field("cpu", &WORD).to("Labels"),
        field("memory", &WORD).to("Labels"),
        field("up_after", &DURATION).to("Labels").keep_empty(),
        field("down_after", &DURATION).to("Labels").keep_empty(),
        field("up_step", &COUNT).to("Labels").keep_empty(),
        field("down_step", &COUNT).to("Labels").keep_empty(),
        field("requests", &WORD).to("Labels"),
        field("latency", &WORD).to("Labels"),
    ],
));

/// `x-canary`
pub const CANARY: ValueKind = ValueKind::Object(&shape(
    "x-canary",
    &[
        field("steps", &ValueKind::OneOrMore(&WORD)).to("Labels"),
        field("blue_green", &BOOL).to("Labels").keep_empty(),
        field("interval", &DURATION).to("Labels").keep_empty(),
        field("header", &TEXT).to("Labels"),
        field("error_margin", &WORD).to("Labels").keep_empty(),
        field("latency_margin", &WORD).to("Labels").keep_empty(),
        field("min_requests", &COUNT).to("Labels").keep_empty(),
        field("manual", &BOOL).to("Labels").keep_empty(),
    ],
));

/// `x-alerts`
pub const ALERTS: ValueKind = ValueKind::Object(&shape(
    "x-alerts",
    &[
        field("error_rate", &WORD).to("Labels").keep_empty(),
        field("error_duration", &DURATION).to("Labels").keep_empty(),
        field("crashes", &WORD).to("Labels").keep_empty(),
    ],
));

/// `x-disruption-budget`
pub const DISRUPTION_BUDGET: ValueKind = ValueKind::Object(&shape(
    "x-disruption-budget",
    &[
        field("group", &TEXT).to("Labels").keep_empty(),
        field("max_unavailable", &COUNT).to("Labels").keep_empty(),
        field("min_available", &COUNT).to("Labels").keep_empty(),
    ],
));
