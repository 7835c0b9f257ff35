//! Implements the agent's data path on top of this host's container network, DNS server and HTTP
//! router.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use cluster_agent::DataPath;
use cluster_api::pb;
use cluster_network::{HostNetwork, PathKind, PeerPath};
use cluster_requests::RequestHistory;
use cluster_router::{AccessLogQuery, Routers};
use cluster_runtime::{LogLine, LogOptions, LogStream};
use cluster_types::evidence::{Answer, ProbeRequest, TrafficQuery, TrafficReport};
use cluster_types::route::RouteTraffic;
use cluster_types::scaling::RouterLoad;
use cluster_types::{Demands, FileContent, NetworkPart, NetworkProblems, NodeNetwork, SyncUpdate, Version, ViewItems};
use futures::StreamExt as _;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::demand;
use crate::dns::DnsService;

/// The number of paths that certainly fit in a message to the managers.
const MAX_REPORTED_PATHS: usize = 2_000;

/// This host's data path.
pub(crate) struct HostDataPath {
    network: HostNetwork,
    report: watch::Receiver<NodeNetwork>,
    sources: ProblemSources,
    routers: Arc<Routers>,
    requests: Arc<RequestHistory>,
    demands: watch::Receiver<Demands>,
    _measuring: AbortOnDropHandle<()>,
    _archiving: AbortOnDropHandle<()>,
    _following: AbortOnDropHandle<()>,
    _checking: AbortOnDropHandle<()>,
    _names: DnsService,
    _reporting: AbortOnDropHandle<()>,
}

impl HostDataPath {
    /// Starts the DNS server and the background tasks that check the network, report its status and
    /// update the router.
    pub(crate) fn start(network: HostNetwork, routers: Routers, archive: PathBuf) -> Self {
        let names = DnsService::start(network.clone());
        let (told, report) = watch::channel(NodeNetwork::default());
        let routers = Arc::new(routers);
        let (found, failures) = watch::channel(None);
        let checking = AbortOnDropHandle::new(cluster_async::spawn(network.clone().watch_health(found)));
        let sources = ProblemSources { dns: names.last_error(), checks: failures, router: routers.problems() };
        let reporting = AbortOnDropHandle::new(cluster_async::spawn(merge_reports(network.report(), sources.clone(), told)));
        let following = AbortOnDropHandle::new(cluster_async::spawn(sync_router(network.clone(), Arc::clone(&routers))));
        let requests = Arc::new(RequestHistory::new(archive, Arc::clone(&routers)));
        let archiving = AbortOnDropHandle::new(cluster_async::spawn(Arc::clone(&requests).run()));
        let (measured, demands) = watch::channel(demand::initial(&network.view()));
        let measuring = AbortOnDropHandle::new(cluster_async::spawn(demand::measure(network.clone(), Arc::clone(&routers), measured)));
        Self {
            demands,
            sources,
            _measuring: measuring,
            network,
            report,
            routers,
            requests,
            _archiving: archiving,
            _following: following,
            _checking: checking,
            _names: names,
            _reporting: reporting,
        }
    }
}

#[tonic::async_trait]
impl DataPath for HostDataPath {
    async fn apply(&self, items: &Arc<ViewItems>, version: Version) -> Result<(), String> {
        let (network, items) = (self.network.clone(), Arc::clone(items));
        let routers = Arc::clone(&self.routers);
        // Apply the view in a separate task, so that stopping the agent does not leave it partially
        // applied.
        let apply = async move {
            let applied = network.apply(&items, version).await;
            routers.apply(|| network.balancing_view()).await;
            applied
        };
        let applied = cluster_async::spawn(apply).await;
        applied.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    fn problems(&self) -> NetworkProblems {
        self.sources.clone().read()
    }

    fn report(&self) -> watch::Receiver<NodeNetwork> {
        self.report.clone()
    }

    fn draining(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.routers.draining()
    }

    fn update_certificates(&self, certificates: &SyncUpdate<FileContent>) {
        self.routers.update_certificates(certificates);
    }

    async fn traffic(&self, services: Vec<String>) -> Vec<RouteTraffic> {
        self.routers.traffic(services).await
    }

    async fn report_traffic(&self, queries: Vec<TrafficQuery>) -> Vec<TrafficReport> {
        self.routers.report_traffic(queries).await
    }

    async fn probe(&self, address: std::net::SocketAddr, request: &ProbeRequest) -> Option<Answer> {
        Some(cluster_router::probe(address, request).await)
    }

    async fn loads(&self, services: Vec<String>) -> BTreeMap<String, RouterLoad> {
        self.routers.loads(services).await
    }

    fn awaited_services(&self) -> watch::Receiver<Vec<String>> {
        self.routers.awaited_services()
    }

    fn demands(&self) -> watch::Receiver<Demands> {
        self.demands.clone()
    }

    async fn paths(&self) -> Vec<pb::PeerPath> {
        self.network.paths().await.into_iter().take(MAX_REPORTED_PATHS).map(path_message).collect()
    }

    async fn search_requests(&self, search: pb::RequestSearch) -> pb::RequestReport {
        self.requests.search(search).await
    }

    fn access_log(&self, service: String, LogOptions { follow, tail, since_ns }: LogOptions) -> LogStream {
        let lines = Arc::clone(&self.routers).access_log(AccessLogQuery { service, tail, since_ns }, follow);
        lines.map(|line| Ok(LogLine { at_ns: line.at_ns, stderr: false, text: line.text.into(), partial: false })).boxed()
    }
}

pub(crate) fn path_message(path: PeerPath) -> pb::PeerPath {
    let (endpoint, relay) = match path.kind {
        Some(PathKind::Direct(endpoint)) => (endpoint.to_string(), String::new()),
        Some(PathKind::Relayed(relay)) => (String::new(), relay),
        None => Default::default(),
    };
    let round_trip_us = u64::try_from(path.round_trip.as_micros()).unwrap_or(u64::MAX);
    pb::PeerPath { node: path.node.to_string(), hostname: path.hostname, endpoint, relay, mtu: path.mtu.into(), round_trip_us }
}

/// Supervises the router and sends it the view changes that originate on this host: the cached view
/// at startup, and the removal of unreachable hosts.
async fn sync_router(network: HostNetwork, routers: Arc<Routers>) {
    let mut views = network.views();
    views.mark_changed();
    let following = async {
        while views.changed().await.is_ok() {
            routers.apply_cached(|| network.balancing_view()).await;
        }
    };
    tokio::join!(following, routers.supervise());
}

/// The components other than the network itself that can have a problem.
#[derive(Clone)]
struct ProblemSources {
    dns: watch::Receiver<Option<String>>,
    checks: watch::Receiver<Option<String>>,
    router: watch::Receiver<NetworkProblems>,
}

impl ProblemSources {
    /// Returns their problems. Those of the router come last, because they affect no container.
    fn read(&mut self) -> NetworkProblems {
        let dns = self.dns.borrow_and_update().clone().map(|text| (NetworkPart::Dns, text));
        let checks = self.checks.borrow_and_update().clone().map(|text| (NetworkPart::DataPath, text));
        dns.into_iter().chain(checks).chain(self.router.borrow_and_update().clone()).collect()
    }
}

/// Publishes the network status, combined with the problems of the other components.
async fn merge_reports(mut network: watch::Receiver<NodeNetwork>, mut others: ProblemSources, told: watch::Sender<NodeNetwork>) {
    loop {
        let mut now = network.borrow_and_update().clone();
        let own = now.last_error.take().map(|text| (NetworkPart::DataPath, text));
        let (parts, texts): (Vec<NetworkPart>, Vec<String>) = own.into_iter().chain(others.read()).unzip();
        now.failing_part = parts.first().copied().unwrap_or_default();
        now.last_error = (!texts.is_empty()).then(|| texts.join("; "));
        told.send_if_modified(|before| std::mem::replace(before, now.clone()) != now);
        tokio::select! {
            Ok(()) = network.changed() => {}
            Ok(()) = others.dns.changed() => {}
            Ok(()) = others.checks.changed() => {}
            Ok(()) = others.router.changed() => {}
            else => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_report_combines_the_errors_of_all_sources() {
        let (network, network_said) = watch::channel(NodeNetwork { repairs: 1, ..NodeNetwork::default() });
        let (names, names_said) = watch::channel(None);
        let (routers, router_said) = watch::channel(Vec::new());
        let sources = ProblemSources { dns: names_said, checks: watch::channel(None).1, router: router_said };
        let (told, mut report) = watch::channel(NodeNetwork::default());
        let merging = AbortOnDropHandle::new(tokio::spawn(merge_reports(network_said, sources, told)));
        assert_eq!(report.wait_for(|report| report.repairs == 1).await.unwrap().last_error, None);
        names.send_replace(Some("no names".to_owned()));
        assert!(
            report
                .wait_for(|report| report.last_error.as_deref() == Some("no names") && report.failing_part == NetworkPart::Dns)
                .await
                .is_ok()
        );
        network.send_modify(|report| report.last_error = Some("no way".to_owned()));
        assert!(report.wait_for(|report| report.last_error.as_deref() == Some("no way; no names")).await.is_ok());
        names.send_replace(None);
        assert!(report.wait_for(|report| report.last_error.as_deref() == Some("no way")).await.is_ok());
        drop((network, names, routers));
        merging.await.unwrap();
    }
}
