//! Diagnoses the way from a client to a service's containers: the nodes' networks, the published
//! ports, and the routes and their certificates.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::NetworkPart;
use cluster_types::alert::Rule;
use cluster_types::route::MaintenanceScope;
use cluster_types::route::RouteObstacle;
use cluster_types::{Node, NodeState, Protocol, PublishMode, PublishedPort, Route, Service, Task};

use crate::phrases::list;
use crate::{Attention, Finding, FindingKind, Focus, Origin, ServiceFacts, Severity, Snapshot};

/// The number of ejected replicas that a finding lists.
const MAX_EJECTIONS: usize = 10;

/// A route or a published port.
#[derive(Clone, Copy)]
pub(crate) enum Entrance<'a> {
    Route(&'a Route),
    Port(&'a PublishedPort),
}

impl Entrance<'_> {
    pub(crate) fn target(self) -> (u16, Protocol) {
        match self {
            Self::Route(route) => (route.port, Protocol::Tcp),
            Self::Port(port) => (port.target, port.protocol),
        }
    }

    pub(crate) fn name(self) -> String {
        match self {
            Self::Route(route) => format!("The route {}", route.name()),
            Self::Port(port) if port.published == 0 => "An automatically published port".to_owned(),
            Self::Port(port) => format!("The published port {}", port_name((port.published, port.protocol))),
        }
    }
}

pub(crate) fn port_name((number, protocol): (u16, Protocol)) -> String {
    if protocol == Protocol::Tcp { number.to_string() } else { format!("{number}/{}", protocol.as_str()) }
}

/// Returns a service's published ports, with the numbers that were assigned to its ingress ports.
pub fn published_ports(service: &Service) -> impl Iterator<Item = &PublishedPort> {
    service.endpoint.ports.iter().filter(|port| port.mode == PublishMode::Ingress).chain(service.spec.host_ports())
}

pub(crate) fn entrances<'a>(service: &'a ServiceFacts, focus: &'a Focus) -> Vec<Entrance<'a>> {
    match focus {
        Focus::Route(route) => vec![Entrance::Route(route)],
        Focus::Port(port) => vec![Entrance::Port(port)],
        Focus::Service | Focus::Task(_) => {
            service.spec().routes.iter().map(Entrance::Route).chain(published_ports(&service.service).map(Entrance::Port)).collect()
        }
    }
}

pub(crate) fn findings(snapshot: &Snapshot, service: &ServiceFacts, focus: &Focus) -> Vec<Finding> {
    let (name, entrances) = (service.name(), entrances(service, focus));
    let mut findings = node_problems(snapshot, service, focus, &entrances);
    if matches!(focus, Focus::Task(_)) {
        return findings;
    }
    findings.extend(service.service.endpoint.error.iter().map(|error| {
        let summary = format!("{name} is missing an address or a port: {}.", snapshot.quote(error));
        Finding::new(FindingKind::PortConflict, Severity::Failing, name, summary).with_step("check the ports in use", "cluster service ls")
    }));
    findings.extend(entrances.iter().filter_map(|entrance| match entrance {
        Entrance::Route(_) => None,
        Entrance::Port(port) => Some(port_conflict(snapshot, service, port)?.with_attention(Attention::Problem)),
    }));
    let is_in_focus = |finding: &&Finding| match (focus, &finding.route) {
        (Focus::Route(route), Some(affected)) => route.name() == *affected,
        (Focus::Port(_), Some(_)) => false,
        _ => true,
    };
    findings.extend(service.observed.iter().filter(is_in_focus).cloned());
    findings
}

/// Reports network failures on the nodes that run the tasks, and any problem on the nodes that serve
/// the routes. Nodes with the same problem share a finding.
fn node_problems(snapshot: &Snapshot, service: &ServiceFacts, focus: &Focus, entrances: &[Entrance<'_>]) -> Vec<Finding> {
    let only_task = if let Focus::Task(id) = focus { Some(*id) } else { None };
    let is_placed = |task: &&Task| task.should_run() && task.holds_resources() && only_task.is_none_or(|id| id == task.id);
    let has_routes = only_task.is_none() && entrances.iter().any(|entrance| matches!(entrance, Entrance::Route(_)));
    let mut problems: BTreeMap<((FindingKind, &str), bool), Vec<&str>> = BTreeMap::new();
    for node in live_nodes(snapshot) {
        let problem = match (node.network_fault(), node.network.last_error.as_deref()) {
            (Some(fault), _) if service.tasks().filter(is_placed).any(|task| task.node == Some(node.id)) => {
                (FindingKind::NetworkFailure, fault)
            }
            (_, Some(last_error)) if has_routes && node.spec.serves_routes() => (
                if node.network.failing_part == NetworkPart::RouterPort { FindingKind::PortConflict } else { FindingKind::RouteBlocked },
                last_error,
            ),
            _ => continue,
        };
        problems.entry((problem, node.network.failing_part.is_router())).or_default().push(&node.description.hostname);
    }
    let describe = |(((kind, problem), is_of_router), hosts): (((FindingKind, &str), bool), Vec<&str>)| {
        let (name, problem, first) = (service.name(), snapshot.quote(problem), hosts[0]);
        let summary = match kind {
            FindingKind::NetworkFailure => format!("{name} runs on {}, where the network is failing: {problem}.", list(&hosts)),
            _ => format!("The routes of {name} have a problem on {}: {problem}.", list(&hosts)),
        };
        let finding = Finding::new(kind, Severity::Failing, name, summary).with_step("check the node", format!("cluster doctor {first}"));
        // The node's own problem has the alert.
        let finding = Finding { origin: Some(Origin::NodeNetwork(first.to_owned())), attention: Attention::Problem, ..finding };
        match kind {
            FindingKind::NetworkFailure => {
                finding.with_step("or move its tasks", format!("cluster node update --availability drain {first}"))
            }
            _ if is_of_router => finding,
            // Another failure of a routing node need not affect requests. If it does, they are measured.
            _ => Finding { severity: Severity::Waiting, attention: Attention::None, ..finding },
        }
    };
    problems.into_iter().map(describe).collect()
}

/// Returns the nodes whose reports are current.
fn live_nodes(snapshot: &Snapshot) -> impl Iterator<Item = &Node> {
    snapshot.nodes.values().map(AsRef::as_ref).filter(|node| node.status.state != NodeState::Down)
}

fn port_conflict(snapshot: &Snapshot, service: &ServiceFacts, port: &PublishedPort) -> Option<Finding> {
    let has_conflict =
        |node: &&Node| port.mode == PublishMode::Ingress && node.network.conflicts.contains(&(port.published, port.protocol));
    if let Some((node, held)) =
        live_nodes(snapshot).filter(has_conflict).find_map(|node| Some((node, node.description.standalone.conflict(port)?)))
    {
        let (name, host, container) = (service.name(), &node.description.hostname, &held.container);
        let summary =
            format!("{} of {name} is not open on {host}: the standalone container {container} publishes it.", Entrance::Port(port).name());
        let finding = Finding::new(FindingKind::PortConflict, Severity::Failing, name, summary);
        return Some(finding.with_guided_step(format!("stop that container on {host}"), format!("docker stop {container}")));
    }
    let hosts: Vec<&str> = live_nodes(snapshot).filter(has_conflict).map(|node| node.description.hostname.as_str()).collect();
    let (first, name) = (hosts.first()?, service.name());
    let summary = format!("{} of {name} is not open on {}: another program is using it.", Entrance::Port(port).name(), list(&hosts));
    let finding = Finding::new(FindingKind::PortConflict, Severity::Failing, name, summary)
        .with_evidence(["The port is published there once it has been free for one minute.".to_owned()]);
    Some(finding.with_guided_step(format!("find that program on {first}, and stop it"), format!("ss -lnp 'sport = :{}'", port.published)))
}

/// Describes an obstacle of a service's route.
#[must_use]
pub fn blocked_route(service: &str, route: &Route, obstacle: RouteObstacle, description: &str) -> Finding {
    let summary = format!("The route {} of {service} has a problem: {description}.", route.name());
    let report = |kind, severity| Finding { route: Some(route.name()), ..Finding::new(kind, severity, service, summary.clone()) };
    let certificate = |severity| report(FindingKind::Certificate, severity).with_step("check the certificates", "cluster certificate ls");
    match obstacle {
        RouteObstacle::CertificateOrder => certificate(Severity::Waiting),
        RouteObstacle::Certificate => certificate(Severity::Failing).with_attention(Attention::Problem),
        RouteObstacle::Configuration => report(FindingKind::RouteBlocked, Severity::Failing)
            .with_attention(Attention::Problem)
            .with_rule(Rule::RouteBlocked, format!("the route {} is not served", route.name()))
            .with_step("check the routes", "cluster route ls"),
    }
}

/// Describes the Traefik labels of a service that did not result in a route.
pub fn unapplied_labels(service: &str, mut reasons: impl Iterator<Item = String>) -> Option<Finding> {
    let summary = format!("A label of {service} cannot be applied: {}.", reasons.next()?);
    let finding = Finding::new(FindingKind::RouteBlocked, Severity::Failing, service, summary)
        .with_rule(Rule::RouteBlocked, format!("a label of service {service} cannot be applied"));
    // The route that the labels describe does not exist, so the finding applies to none of the others.
    let finding = Finding { route: Some(String::new()), attention: Attention::Problem, ..finding };
    Some(finding.with_evidence(reasons).with_step("check the routes", "cluster route ls"))
}

/// Describes the replicas that routers avoid because their requests fail, as pairs of a host and a replica.
#[must_use]
pub fn ejected_replicas(service: &str, ejections: &BTreeSet<(String, String)>) -> Option<Finding> {
    let describe = |(host, replica): &(String, String)| format!("The router on {host} avoids {replica}, which fails or does not respond.");
    (!ejections.is_empty()).then(|| {
        Finding::new(FindingKind::RequestsFailing, Severity::Failing, service, format!("Recent requests to {service} have failed."))
            .with_rule(Rule::RouteErrors, format!("requests to some replicas of service {service} fail"))
            .with_evidence(ejections.iter().take(MAX_EJECTIONS).map(describe))
            .with_step("list the failed requests", format!("cluster requests --status 5xx --group-by replica {service}"))
            .with_step("replace the containers", format!("cluster service restart {service}"))
            .with_logs_step()
    })
}

/// Describes a route whose maintenance page is on. A user has asked for that, so nobody is notified.
#[must_use]
pub fn in_maintenance(service: &str, route: &Route, scope: &MaintenanceScope) -> Finding {
    let headline = format!("the route {} shows its maintenance page", route.name());
    let summary = format!("The route {} shows its maintenance page instead of {service}.", route.name());
    let scope = if scope.host.contains('*') { format!("'{scope}'") } else { scope.to_string() };
    let finding = Finding::new(FindingKind::Maintenance, Severity::Waiting, service, summary)
        .with_attention(Attention::Problem)
        .with_rule(Rule::RouteBlocked, headline)
        .with_step("turn it off", format!("cluster route maintenance --off {scope}"));
    Finding { route: Some(route.name()), ..finding }
}
