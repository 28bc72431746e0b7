//! The schema of volume mounts and of references to secrets and configs.

use super::extensions::extension;
use super::{BOOL, Others, PAIRS, Shape, Short, SizeForm, TEXT, ValueKind, field, shape};

/// One item of a service's `volumes`.
pub const MOUNT: ValueKind = ValueKind::Short(Short::Mount, &ValueKind::Object(&MOUNT_SHAPE));

const MOUNT_SHAPE: Shape = shape(
    "volumes",
    &[
        field("type", &TYPE).to("Type"),
        field("source", &TEXT).to("Source"),
        field("target", &TEXT).to("Target"),
        field("read_only", &BOOL).to("ReadOnly"),
        field("consistency", &TEXT).to("Consistency"),
        field("bind", &ValueKind::Object(&BIND)).to("BindOptions").keep_empty(),
        field("volume", &ValueKind::Object(&VOLUME)).to("VolumeOptions").keep_empty(),
        field("tmpfs", &ValueKind::Object(&TMPFS)).to("TmpfsOptions").keep_empty(),
        field("image", &ValueKind::Object(&IMAGE)).to("ImageOptions").keep_empty(),
        field("cluster", &ValueKind::Map(&super::ANY)).to("ClusterOptions").keep_empty(),
        extension("x-copy"),
        extension("x-exclusive"),
    ],
)
.required(&["type"]);

const TYPE: ValueKind = ValueKind::OneOf(&["volume", "bind", "tmpfs", "image", "npipe", "cluster"]);

const BIND: Shape = shape(
    "bind",
    &[
        field("propagation", &ValueKind::OneOf(&crate::quantity::volume::PROPAGATIONS))
            .to("Propagation"),
        field("create_host_path", &BOOL).to("CreateMountpoint"),
        field("recursive", &ValueKind::OneOf(&["enabled", "disabled", "writable", "readonly"]))
            .to("NonRecursive, ReadOnlyNonRecursive, ReadOnlyForceRecursive"),
        field("selinux", &ValueKind::OneOf(&["z", "Z"]))
            .noted("the engine relabels only what it is given as `-v`; label the directory itself"),
    ],
)
.others(Others::LeftOut);

const VOLUME: Shape = shape(
    "volume",
    &[
        field("nocopy", &BOOL).to("NoCopy"),
        field("subpath", &TEXT).to("Subpath"),
        field("labels", &PAIRS).to("Labels"),
    ],
)
.others(Others::LeftOut);

const TMPFS: Shape = shape(
    "tmpfs",
    &[
        field("size", &ValueKind::Size(SizeForm::Number)).to("SizeBytes"),
        field("mode", &ValueKind::Mode).to("Mode"),
    ],
)
.others(Others::LeftOut);

const IMAGE: Shape = shape("image", &[field("subpath", &TEXT).to("Subpath")]);

/// A service's `secrets` or `configs`.
pub const FILE_USES: ValueKind = ValueKind::List(&FILE_USE);

const FILE_USE: ValueKind =
    ValueKind::Short(Short::Key("source"), &ValueKind::Object(&FILE_USE_SHAPE));
const FILE_USE_SHAPE: Shape = shape(
    "secrets and configs",
    &[
        field("source", &TEXT).to("SecretName"),
        field("target", &TEXT).to("File.Name"),
        field("uid", &TEXT).to("File.UID"),
        field("gid", &TEXT).to("File.GID"),
        field("mode", &ValueKind::Mode).to("File.Mode").keep_empty(),
    ],
)
.others(Others::LeftOut);
