//! The trait that an object kind must implement to be stored in a [`Table`](crate::table::Table).
//!
//! A new kind needs one `impl Record` here and one index in [`crate::index`].

use std::fmt::Debug;
use std::sync::Arc;

use cluster_types::{
    Cluster, ClusterId, Meta, Named, NamedId, Network, NetworkId, Node, NodeId, Object, ObjectKey, Service, ServiceId, Task, TaskId,
};

use crate::index::{ByName, Index, NoIndex, NodeIndex, ServiceIndex, TaskIndex};

/// An object that a table can hold.
pub(crate) trait Record: Clone + PartialEq + Debug {
    /// The id type.
    type Id: Copy + Ord + Debug;
    /// The secondary index.
    type Index: Index<Self>;

    fn id(&self) -> Self::Id;
    fn key(id: Self::Id) -> ObjectKey;
    fn meta(&self) -> Meta;
    fn meta_mut(&mut self) -> &mut Meta;
    fn object(shared: Arc<Self>) -> Object;
}

macro_rules! record {
    ($kind:ident, $id:ty, $index:ty) => {
        impl Record for $kind {
            type Id = $id;
            type Index = $index;

            fn id(&self) -> $id {
                self.id
            }

            fn key(id: $id) -> ObjectKey {
                ObjectKey::$kind(id)
            }

            fn meta(&self) -> Meta {
                self.meta
            }

            fn meta_mut(&mut self) -> &mut Meta {
                &mut self.meta
            }

            fn object(shared: Arc<Self>) -> Object {
                Object::$kind(shared)
            }
        }
    };
}

record!(Cluster, ClusterId, NoIndex);
record!(Node, NodeId, NodeIndex);
record!(Service, ServiceId, ServiceIndex);
record!(Task, TaskId, TaskIndex);
record!(Network, NetworkId, ByName<Network>);
record!(Named, NamedId, ByName<Named>);
