//! `deploy`: how many tasks, where, and how they are replaced.

use super::extensions::{EXTENSIONS, with_deploy_keys};
use super::{
    COUNT, DURATION, Field, INT, PAIRS, Shape, SizeForm, TEXT, TEXT_SET, TEXTS, ValueKind, WORD,
    field, shape,
};

/// `deploy`
pub const DEPLOY: Shape = shape("deploy", ALL_FIELDS.0.split_at(ALL_FIELDS.1).0);
const ALL_FIELDS: &([Field; FIELDS.len() + EXTENSIONS.len()], usize) = &with_deploy_keys(FIELDS);
const FIELDS: &[Field] = &[
    field("mode", &MODE).to("Mode"),
    field("endpoint_mode", &ValueKind::OneOf(&["vip", "dnsrr"])).to("EndpointSpec.Mode"),
    field("replicas", &COUNT).to("Mode.Replicated.Replicas").keep_empty(),
    field("labels", &PAIRS).to("Labels"),
    field("rollback_config", &ValueKind::Object(&UPDATE)).to("RollbackConfig").keep_empty(),
    field("update_config", &ValueKind::Object(&UPDATE)).to("UpdateConfig").keep_empty(),
    field("resources", &ValueKind::Object(&RESOURCES)).to("TaskTemplate.Resources"),
    field("restart_policy", &ValueKind::Object(&RESTART))
        .to("TaskTemplate.RestartPolicy")
        .keep_empty(),
    field("placement", &ValueKind::Object(&PLACEMENT)).to("TaskTemplate.Placement"),
];

const MODE: ValueKind = ValueKind::OneOf(&["replicated", "global", "replicated-job", "global-job"]);

const UPDATE: Shape = shape("update_config", UPDATE_FIELDS);
const UPDATE_FIELDS: &[Field] = &[
    field("parallelism", &COUNT).to("Parallelism").keep_empty(),
    field("delay", &DURATION).to("Delay"),
    field("failure_action", &ValueKind::OneOf(&["pause", "continue", "rollback"]))
        .to("FailureAction"),
    field("monitor", &DURATION).to("Monitor"),
    field("max_failure_ratio", &ValueKind::Number).to("MaxFailureRatio"),
    field("order", &ValueKind::OneOf(&["start-first", "stop-first"])).to("Order"),
];

const RESOURCES: Shape = shape(
    "resources",
    &[
        field("limits", &ValueKind::Object(&LIMITS)).to("Limits").keep_empty(),
        field("reservations", &ValueKind::Object(&RESERVATIONS)).to("Reservations").keep_empty(),
    ],
);

const LIMITS: Shape = shape(
    "limits",
    &[
        field("cpus", &ValueKind::Cpus).to("NanoCPUs"),
        field("memory", &ValueKind::Size(SizeForm::TextOnly)).to("MemoryBytes"),
        field("pids", &INT).to("Pids"),
    ],
);

const RESERVATIONS: Shape = shape(
    "reservations",
    &[
        field("cpus", &ValueKind::Cpus).to("NanoCPUs"),
        field("memory", &ValueKind::Size(SizeForm::TextOnly)).to("MemoryBytes"),
        field("generic_resources", &ValueKind::List(&GENERIC)).to("GenericResources"),
        field("devices", &ValueKind::List(&DEVICE_REQUEST))
            .to("TaskTemplate.ContainerSpec.Engine.DeviceRequests"),
    ],
);

const GENERIC: ValueKind = ValueKind::Object(&shape(
    "generic_resources",
    &[field("discrete_resource_spec", &ValueKind::Object(&DISCRETE)).to("DiscreteResourceSpec")],
));
const DISCRETE: Shape = shape(
    "discrete_resource_spec",
    &[field("kind", &TEXT).to("Kind"), field("value", &INT).to("Value").keep_empty()],
);

/// A request for devices such as GPUs.
pub const DEVICE_REQUEST: ValueKind = ValueKind::Object(&shape(
    "devices",
    &[
        field("capabilities", &TEXT_SET).to("Capabilities"),
        field("count", &WORD).to("Count"),
        field("device_ids", &TEXT_SET).to("DeviceIDs"),
        field("driver", &TEXT).to("Driver"),
        field("options", &PAIRS).to("Options"),
    ],
));

const RESTART: Shape = shape(
    "restart_policy",
    &[
        field("condition", &ValueKind::OneOf(&["none", "on-failure", "any"])).to("Condition"),
        field("delay", &DURATION).to("Delay").keep_empty(),
        field("max_attempts", &COUNT).to("MaxAttempts").keep_empty(),
        field("window", &DURATION).to("Window").keep_empty(),
    ],
);

const PLACEMENT: Shape = shape(
    "placement",
    &[
        field("constraints", &TEXTS).to("Constraints"),
        field("preferences", &ValueKind::List(&PREFERENCE)).to("Preferences"),
        field("max_replicas_per_node", &COUNT).to("MaxReplicas"),
    ],
);
const PREFERENCE: ValueKind = ValueKind::Object(&PREFERENCE_SHAPE);
const PREFERENCE_SHAPE: Shape = shape("preferences", &[field("spread", &TEXT).to("Spread")]);
