//! The table of object kinds, and the types that name a kind or an object.

use serde::{Deserialize, Serialize};

/// Passes the table to the macro `$generate`.
///
/// A row has the object's type, its id, and the names of its accessors on the state. A plain kind
/// has a unique `spec.name` and `spec.labels`, and is removed at once. Its lookups and writes are
/// generated too; `also` names a method of `Index` that keeps a further index. Attributes go to the
/// kind's list in snapshots.
macro_rules! object_kinds {
    ($generate:ident) => {
        $generate! {
            Node(NodeId): node, nodes, nodes_from;
            Service(ServiceId): service, services, services_from;
            Task(TaskId): task, tasks, tasks_from;
            Network(NetworkId): network, networks, networks_from;
            Secret(SecretId): secret, secrets, secrets_from,
                plain(secret_named, find_secret, put_secret, drop_secret, also ingress_secret);
            Config(ConfigId): config, configs, configs_from,
                plain(config_named, find_config, put_config, drop_config);
        }
    };
}
pub(crate) use object_kinds;

macro_rules! enums {
    ($(
        $(#[$stored:meta])*
        $kind:ident($id:ident): $one:ident, $all:ident, $from:ident $(, plain $plain:tt)?;
    )+) => {
        /// A kind of object.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum ObjectKind {
            Cluster,
            $($kind,)+
        }

        impl ObjectKind {
            pub const ALL: &[ObjectKind] = &[ObjectKind::Cluster, $(ObjectKind::$kind,)+];

            /// The lower-case name.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    ObjectKind::Cluster => "cluster",
                    $(ObjectKind::$kind => stringify!($one),)+
                }
            }
        }

        /// A reference to an object.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum ObjectRef {
            Cluster,
            $($kind(model::id::$id),)+
        }

        impl ObjectRef {
            /// What kind of object it is.
            #[must_use]
            pub fn kind(self) -> ObjectKind {
                match self {
                    ObjectRef::Cluster => ObjectKind::Cluster,
                    $(ObjectRef::$kind(_) => ObjectKind::$kind,)+
                }
            }

            /// The object's id. The reference to the cluster has none.
            #[must_use]
            pub fn id(self) -> Option<model::Id> {
                match self {
                    ObjectRef::Cluster => None,
                    $(ObjectRef::$kind(id) => Some(id.0),)+
                }
            }
        }
    };
}
object_kinds!(enums);

impl std::fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.name())
    }
}
