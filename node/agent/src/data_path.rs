//! What carries a node's traffic, as the agent sees it: something that takes a whole network view, and says how it is.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use async_trait::async_trait;
use cluster_runtime::{LogOptions, LogStream};
use cluster_types::route::RouteTraffic;
use cluster_types::{Delivery, NodeNetwork, NodeValue, Version, ViewItems};
use tokio::sync::watch;

/// The data path of a node.
#[async_trait]
pub trait DataPath: Send + Sync + 'static {
    /// Makes the host carry traffic as the view says, all of it, before it returns. The agent calls it again with the newest view after a
    /// failure. It may be dropped half-way when the agent stops.
    ///
    /// # Errors
    /// Why the host does not do yet what the view says.
    async fn apply(&self, items: &Arc<ViewItems>, version: Version) -> Result<(), String>;

    /// Whether it has any use for what is in a view.
    fn reads_views(&self) -> bool {
        true
    }

    /// How it is, now and from now on. One whose sender is gone has nothing to tell, and the managers hear nothing of it.
    fn report(&self) -> watch::Receiver<NodeNetwork>;

    /// The containers that get no new requests from here and have not answered all old ones. When a view is applied, those are among them that it
    /// takes away. One whose sender is gone never has any.
    fn answering(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        watch::channel(BTreeSet::new()).1
    }

    /// Takes the certificates of routes, with their keys.
    fn certify(&self, _: &Delivery<NodeValue>) {}

    /// What its router has counted for the services with these names, or for all.
    async fn traffic(&self, _services: Vec<String>) -> Vec<RouteTraffic> {
        Vec::new()
    }

    /// A line for each request that its router has had for a service.
    fn requests(&self, _service: String, _: LogOptions) -> LogStream {
        Box::pin(futures::stream::empty())
    }
}

/// A data path of nodes that carry no traffic: every view is fine at once, and nothing is ever told.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoDataPath;

#[async_trait]
impl DataPath for NoDataPath {
    async fn apply(&self, _: &Arc<ViewItems>, _: Version) -> Result<(), String> {
        Ok(())
    }

    fn reads_views(&self) -> bool {
        false
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        watch::channel(NodeNetwork::default()).1
    }
}
