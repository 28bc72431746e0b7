//! The top-level keys of a file.

use super::{Shape, Short, TEXT, TEXT_OR_LIST, ValueKind, field, resources, service, shape};

/// A Compose file.
pub const FILE: ValueKind = ValueKind::Object(&FILE_SHAPE);

/// The keys of a Compose file.
pub const FILE_SHAPE: Shape = shape(
    "the file",
    &[
        field("version", &crate::schema::WORD)
            .noted("the version of a Compose file no longer has an effect"),
        field("name", &TEXT).used("the stack's name, when none is given"),
        field("include", &ValueKind::List(&INCLUDE)).used("other files that belong to the stack"),
        field("services", &ValueKind::Named(&service::SERVICE)).to("services"),
        field("networks", &ValueKind::Named(&ValueKind::Nullable(&NETWORK)))
            .to("networks")
            .keep_empty(),
        field("volumes", &ValueKind::Named(&ValueKind::Nullable(&VOLUME)))
            .to("services")
            .keep_empty(),
        field("secrets", &ValueKind::Named(&ValueKind::Object(&resources::SECRET)))
            .to("secrets")
            .keep_empty(),
        field("configs", &ValueKind::Named(&ValueKind::Object(&resources::CONFIG)))
            .to("configs")
            .keep_empty(),
        field("models", &ValueKind::Named(&ValueKind::Object(&resources::MODEL)))
            .noted("models are run by Docker Desktop's model runner, not by a cluster"),
    ],
);

const NETWORK: ValueKind = ValueKind::Object(&resources::NETWORK);
const VOLUME: ValueKind = ValueKind::Object(&resources::VOLUME);

const INCLUDE: ValueKind = ValueKind::Short(Short::Key("path"), &ValueKind::Object(&INCLUDE_SHAPE));
const INCLUDE_SHAPE: Shape = shape(
    "include",
    &[
        field("path", &TEXT_OR_LIST).used("the file, and files that override it"),
        field("env_file", &TEXT_OR_LIST).used("variables for the included file"),
        field("project_directory", &TEXT).used("where its relative paths start"),
    ],
)
.required(&["path"]);
