//! The keys of `x-probes`. Their values are checked as the labels that they become.

use super::{DURATION, Field, INT, Shape, TEXT, ValueKind, WORD, field, shape};

/// The probes of a service.
pub const PROBES: ValueKind = ValueKind::Object(&strict(
    "x-probes",
    &[key("startup", &PROBE), key("readiness", &PROBE), key("liveness", &PROBE)],
));

const PROBE: ValueKind = ValueKind::Object(&strict(
    "a probe",
    &[
        key("http", &WORD),
        key("tcp", &WORD),
        key("grpc", &WORD),
        key("host", &TEXT),
        key("interval", &DURATION),
        key("timeout", &DURATION),
        key("retries", &INT),
        key("successes", &INT),
        key("start_period", &DURATION),
    ],
));

pub(super) const fn key(name: &'static str, kind: &'static ValueKind) -> Field {
    field(name, kind).to("Labels").keep_empty()
}

pub(super) const fn strict(name: &'static str, fields: &'static [Field]) -> Shape {
    Shape { extensions: false, ..shape(name, fields) }
}
