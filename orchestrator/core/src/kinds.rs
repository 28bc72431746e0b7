//! The tables of object kinds, and the types that name a kind or an object.

use model::NodeId;
use model::object::{IncidentKey, IncidentKind};
use model::storage::VolumeName;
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

/// Passes the table of the kinds that have a name or number in place of an id to `$generate`.
///
/// A row has the type of the key, the kind's name, its map in the state, and the key of an entry of
/// that map. The name is part of digests. Clients see the key, so that of a token is not its digest.
/// Channels are a further kind, which is stored within the cluster.
macro_rules! keyed_kinds {
    ($generate:ident) => {
        $generate! {
            Volume((VolumeName, NodeId)): volume, volumes, |key, _| key.clone();
            Operation(u64): operation, operations, |number, _| *number;
            Repository(String): repository, repositories, |name, _| name.clone();
            Stack(String): stack, stacks, |name, _| name.clone();
            StackData(String): stack_data, stack_data, |name, _| name.clone();
            Lease(String): lease, leases, |service, _| service.clone();
            Incident(IncidentKey): incident, incidents, |key, _| *key;
            Token(String): token, access.tokens, |_, token| token.name.clone();
            Provider(String): provider, access.providers, |name, _| name.clone();
            Grants(String): grants, access.grants, |stack, _| stack.clone();
        }
    };
}
pub(crate) use keyed_kinds;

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

macro_rules! keyed_enums {
    ($($kind:ident($type:ty): $one:ident, $($map:ident).+, $key:expr;)+) => {
        /// A kind of object that has a name or number in place of an id.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum KeyedKind {
            $($kind,)+
            Channel,
        }

        impl KeyedKind {
            pub const ALL: &[KeyedKind] = &[$(KeyedKind::$kind,)+ KeyedKind::Channel];

            /// The lower-case name.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(KeyedKind::$kind => stringify!($one),)+
                    KeyedKind::Channel => "channel",
                }
            }
        }

        /// A reference to an object of a keyed kind.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ObjectKey {
            $($kind($type),)+
            Channel(String),
        }

        impl ObjectKey {
            /// What kind of object it is.
            #[must_use]
            pub fn kind(&self) -> KeyedKind {
                match self {
                    $(ObjectKey::$kind(_) => KeyedKind::$kind,)+
                    ObjectKey::Channel(_) => KeyedKind::Channel,
                }
            }
        }
    };
}
keyed_kinds!(keyed_enums);

/// The `ID` in a watch and in the history.
impl std::fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Volume((name, node)) => write!(f, "{node}:{}", name.0),
            Self::Operation(number) => write!(f, "{number}"),
            Self::Incident((id, IncidentKind::Link(peer))) => write!(f, "{id}:link:{peer}"),
            Self::Incident((id, kind)) => write!(f, "{id}:{}", kind.name()),
            Self::Repository(name)
            | Self::Stack(name)
            | Self::StackData(name)
            | Self::Lease(name)
            | Self::Token(name)
            | Self::Provider(name)
            | Self::Grants(name)
            | Self::Channel(name) => f.write_str(name),
        }
    }
}

impl std::fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.name())
    }
}
