//! `deploy.x-schedule` and `deploy.x-autoscale`. Each key becomes a label of the service.

use super::{BOOL, COUNT, DURATION, Shape, TEXT, ValueKind, WORD, field, shape};

/// `x-schedule`
pub const SCHEDULE: ValueKind = ValueKind::Object(&SCHEDULE_SHAPE);
const SCHEDULE_SHAPE: Shape = shape(
    "x-schedule",
    &[
        field("cron", &TEXT).to("Labels").keep_empty(),
        field("timezone", &TEXT).to("Labels"),
        field("overlap", &ValueKind::OneOf(&["skip", "queue", "replace"])).to("Labels"),
        field("catch_up", &DURATION).to("Labels").keep_empty(),
        field("history", &COUNT).to("Labels").keep_empty(),
        field("paused", &BOOL).to("Labels").keep_empty(),
    ],
);

/// `x-autoscale`
pub const AUTOSCALE: ValueKind = ValueKind::Object(&AUTOSCALE_SHAPE);
const AUTOSCALE_SHAPE: Shape = shape(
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
        // Known so that they are refused with the reason.
        field("requests", &WORD).to("Labels"),
        field("latency", &WORD).to("Labels"),
    ],
);
