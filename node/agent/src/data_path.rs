//! The agent's interface to the data path, which carries the node's traffic. The data path applies
//! complete network views and reports its status.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use cluster_runtime::{LogOptions, LogStream};
use cluster_types::evidence::{Answer, ProbeRequest, TrafficQuery, TrafficReport};
use cluster_types::route::RouteTraffic;
use cluster_types::scaling::RouterLoad;
use cluster_types::{Demands, FileContent, NodeNetwork, SyncUpdate, Version, ViewItems};
use tokio::sync::watch;

/// The data path of a node.
#[async_trait]
pub trait DataPath: Send + Sync + 'static {
    /// Configures the host's network to match the view, and returns when the whole view is in
    /// effect. After a failure, the agent calls this again with the latest view. The future may be
    /// dropped before completion when the agent stops.
    ///
    /// # Errors
    /// Returns the reason why the host does not match the view yet.
    async fn apply(&self, items: &Arc<ViewItems>, version: Version) -> Result<(), String>;

    /// Returns a receiver for the data path's status. If its sender has been dropped, no status is
    /// reported to the managers.
    fn report(&self) -> watch::Receiver<NodeNetwork>;

    /// Returns the problems of the DNS server, the health checks and the router, which the report combines.
    fn problems(&self) -> cluster_types::NetworkProblems {
        Vec::new()
    }

    /// Returns a receiver for the addresses of draining containers, which get no new requests from
    /// this node but still have requests in flight. If a view removes a container that has requests
    /// in flight, its address is added to the set before `apply` returns. If the sender has been
    /// dropped, the set stays empty.
    fn draining(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        watch::channel(BTreeSet::new()).1
    }

    /// Updates the routes' certificates and private keys.
    fn update_certificates(&self, _: &SyncUpdate<FileContent>) {}

    /// Returns the router's traffic statistics for the named services, or for all services if the
    /// list is empty.
    async fn traffic(&self, _services: Vec<String>) -> Vec<RouteTraffic> {
        Vec::new()
    }

    /// Returns what the router knows about the failing requests of some services, and applies their diversions.
    async fn report_traffic(&self, _: Vec<TrafficQuery>) -> Vec<TrafficReport> {
        Vec::new()
    }

    /// Sends a request to a container. Returns `None` if the node carries no traffic.
    async fn probe(&self, _: SocketAddr, _: &ProbeRequest) -> Option<Answer> {
        None
    }

    /// Returns the routers' load for the named services. A service whose load is unknown is left out.
    async fn loads(&self, _services: Vec<String>) -> BTreeMap<String, RouterLoad> {
        BTreeMap::new()
    }

    /// Returns a receiver for the names of the sleeping services for which requests have begun to wait.
    fn awaited_services(&self) -> watch::Receiver<Vec<String>> {
        watch::channel(Vec::new()).1
    }

    /// Returns a receiver for the node's use of the services that are divided into groups of endpoints.
    fn demands(&self) -> watch::Receiver<Demands> {
        watch::channel(Demands::new()).1
    }

    /// Returns the current paths to the other nodes, if the overlay is encrypted.
    async fn paths(&self) -> Vec<cluster_api::pb::PeerPath> {
        Vec::new()
    }

    /// Searches the archive of the router's requests.
    async fn search_requests(&self, _: cluster_api::pb::RequestSearch) -> cluster_api::pb::RequestReport {
        Default::default()
    }

    /// Returns the router's access log for a service, with one line per request.
    fn access_log(&self, _service: String, _: LogOptions) -> LogStream {
        Box::pin(futures::stream::empty())
    }
}

/// A data path for nodes that carry no traffic. It accepts every view immediately and never reports
/// a status.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoDataPath;

#[async_trait]
impl DataPath for NoDataPath {
    async fn apply(&self, _: &Arc<ViewItems>, _: Version) -> Result<(), String> {
        Ok(())
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        watch::channel(NodeNetwork::default()).1
    }
}
