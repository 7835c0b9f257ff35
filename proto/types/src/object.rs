//! The kinds of objects in the replicated state.
//!
//! To add a kind, add a row to `kinds!` and a type with `meta` and `id` fields. The compiler then
//! reports every match that must handle it. Code that needs only one kind can use an accessor such
//! as `object.task()`.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Cluster, ClusterId, Named, NamedId, Network, NetworkId, Node, NodeId, Service, ServiceId, Task, TaskId, Timestamp};

/// The log index at which an object last changed. An update specifies the version that it expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Version(pub u64);

/// The metadata of an object. Only the state machine sets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Meta {
    /// Log index of the last change.
    pub version: Version,
    /// The timestamp of the entry that created the object.
    pub created: Timestamp,
    /// The timestamp of the entry that last changed the object.
    pub updated: Timestamp,
}

/// Defines the object enums. Each row has a type, its id type, and a noun that is used both in
/// messages and as the accessor's name.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident($id:ident) $noun:ident;)+) => {
        /// The kind and id of an object.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum ObjectKey {
            $($(#[$doc])* $kind($id),)+
        }

        /// The kinds of objects.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum ObjectKind {
            $($(#[$doc])* $kind,)+
        }

        /// A shared reference to an object of any kind.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Object {
            $($(#[$doc])* $kind(Arc<$kind>),)+
        }

        impl Object {
            /// Returns the object's key.
            #[must_use]
            pub fn key(&self) -> ObjectKey {
                match self {
                    $(Self::$kind(object) => ObjectKey::$kind(object.id),)+
                }
            }

            /// Returns the object's version and timestamps.
            #[must_use]
            pub fn meta(&self) -> Meta {
                match self {
                    $(Self::$kind(object) => object.meta,)+
                }
            }

            $(
                #[doc = concat!("Returns the ", stringify!($noun), ", if this object is of that kind.")]
                #[must_use]
                pub fn $noun(&self) -> Option<&$kind> {
                    if let Self::$kind(object) = self { Some(object) } else { None }
                }
            )+
        }

        impl ObjectKey {
            /// Returns the full id, without the kind.
            #[must_use]
            pub fn id(self) -> String {
                match self {
                    $(Self::$kind(id) => id.to_string(),)+
                }
            }

            /// Returns the kind.
            #[must_use]
            pub fn kind(self) -> ObjectKind {
                match self {
                    $(Self::$kind(_) => ObjectKind::$kind,)+
                }
            }
        }

        impl ObjectKind {
            /// Returns the name of the kind as shown to users.
            #[must_use]
            pub fn noun(self) -> &'static str {
                match self {
                    $(Self::$kind => stringify!($noun),)+
                }
            }
        }

        impl fmt::Display for ObjectKey {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$kind(id) => write!(f, "{} {id}", stringify!($noun)),)+
                }
            }
        }
    };
}

kinds! {
    /// The cluster.
    Cluster(ClusterId) cluster;
    /// A node.
    Node(NodeId) node;
    /// A service.
    Service(ServiceId) service;
    /// A task.
    Task(TaskId) task;
    /// A network.
    Network(NetworkId) network;
    /// A named object, such as a secret or a volume.
    Named(NamedId) object;
}
