//! Makes the diagnosis in the client, from what managers that cannot make it are able to list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_diagnosis::{
    Finding, FindingKind, Focus, NextStep, ServiceFacts, Severity, Snapshot, VolumeFacts, blocked_route, diagnose, unapplied_labels,
};
use cluster_types::alert::Rule;
use cluster_types::wording::{is_about_node, route_obstacles};
use cluster_types::{Route, ServiceSpec, Timestamp};

use crate::{Client, Failure, NodeView, ServiceView, TaskView, VolumeView, alerts};

/// Returns what a client knows about a service.
pub(super) fn facts(view: &ServiceView, tasks: &[TaskView]) -> ServiceFacts {
    let service = Arc::new(view.service.clone());
    let versions = tasks.iter().map(|view| view.task.spec_version);
    let outdated: BTreeSet<_> =
        versions.filter(|version| service.revision_of(*version) != service.revision_of(service.spec_version)).collect();
    let tasks = tasks.iter().map(|view| Arc::new(view.task.clone())).collect();
    ServiceFacts {
        service,
        released_with: None,
        tasks,
        counts: view.counts(),
        state: view.state(),
        updated: view.updated,
        outdated,
        moved: BTreeSet::new(),
        observed: Vec::new(),
        served: BTreeMap::new(),
        activities: BTreeMap::new(),
    }
}

/// Diagnoses a service. `status` has the managers' lines about its routes.
pub(super) async fn findings(
    client: &Client,
    now: Timestamp,
    services: &[ServiceView],
    (mut service, focus): (ServiceFacts, &Focus),
    status: &[String],
) -> Result<Vec<Finding>, Failure> {
    let nodes = client.all::<NodeView>().await?.into_iter().map(|view| (view.node.id, Arc::new(view.node))).collect();
    let (spec, mut snapshot) = (Arc::clone(&service.service.spec), Snapshot { now, nodes, ..Snapshot::default() });
    let mut queue = Vec::from_iter(spec.dependencies());
    while let Some(name) = queue.pop() {
        if let Some(view) = services.iter().find(|view| view.name() == name && snapshot.service(name).is_none()) {
            snapshot.services.push(facts(view, &client.tasks_of(view).await?));
            queue.extend(view.spec().dependencies());
        }
    }
    // A manager that predates volumes cannot list them.
    snapshot.volumes = client.all().await.unwrap_or_default().into_iter().map(volume_facts).collect();
    service.observed.extend(of_routes(&spec, status).into_iter().chain(measured(client, &spec.name).await));
    Ok(diagnose(&snapshot, &service, focus).findings)
}

fn volume_facts(VolumeView { named, volume, last_backup, .. }: VolumeView) -> VolumeFacts {
    let (description, command) = ("restore a backup".to_owned(), format!("cluster volume restore {}", named.name));
    let remedy = (last_backup.is_some() && !volume.each_node).then_some(NextStep { description, command, stands_alone: true });
    VolumeFacts { named: Arc::new(named), volume, last_backup, remedy }
}

/// The lines that belong to no route or node describe Traefik labels that did not result in a route.
fn of_routes(spec: &ServiceSpec, status: &[String]) -> Vec<Finding> {
    let of_route = |route: &Route| status.iter().find_map(|line| line.strip_prefix(&route.name())?.strip_prefix(": "));
    let mut all = Vec::new();
    for route in &spec.routes {
        let obstacles = of_route(route).into_iter().flat_map(route_obstacles);
        all.extend(obstacles.map(|(obstacle, description)| blocked_route(&spec.name, route, obstacle, description)));
    }
    let is_reported = |line: &str| spec.routes.iter().filter_map(of_route).any(|known| line.ends_with(known) || known.contains(line));
    all.extend(unapplied_labels(&spec.name, status.iter().filter(|line| !is_about_node(line) && !is_reported(line)).cloned()));
    all
}

/// Returns those problems of a service that come from the leader's measurements.
async fn measured(client: &Client, service: &str) -> impl Iterator<Item = Finding> {
    let problems = alerts::problems(client).await.ok().flatten().unwrap_or_default().problems;
    problems.into_iter().filter(move |problem| problem.name == service).filter_map(|problem| {
        let kind = match problem.rule.parse().ok()? {
            Rule::RouteErrors => FindingKind::RequestsFailing,
            Rule::Latency => FindingKind::Slow,
            Rule::Cpu | Rule::Memory => FindingKind::Overloaded,
            Rule::LogPattern => FindingKind::LogPattern,
            Rule::ScalingStopped => FindingKind::ScalingStopped,
            _ => return None,
        };
        let finding = Finding::new(kind, Severity::Failing, &problem.name, format!("{}.", problem.summary));
        Some(Finding { evidence: problem.details, output: problem.output, ..finding }.with_step("investigate", problem.next))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_obstacles_of_routes_and_labels_are_reported() {
        let spec = ServiceSpec { name: "web".to_owned(), routes: vec!["https://shop.test".parse().unwrap()], ..ServiceSpec::default() };
        for (line, expected) in [
            ("https://shop.test: forwards to port 80", None),
            (
                "https://shop.test: shop.test has no certificate yet: an order is in progress",
                Some((FindingKind::Certificate, Severity::Waiting)),
            ),
            (
                "https://shop.test: shop.test has no certificate yet: it has no DNS record",
                Some((FindingKind::Certificate, Severity::Failing)),
            ),
            ("https://shop.test: middleware `staff` is not defined", Some((FindingKind::RouteBlocked, Severity::Failing))),
            ("traefik.http.routers.a: the rule is invalid", Some((FindingKind::RouteBlocked, Severity::Failing))),
        ] {
            let found = of_routes(&spec, &[line.to_owned()]);
            assert_eq!(Vec::from_iter(found.iter().map(|it| (it.kind, it.severity))), Vec::from_iter(expected), "{line}");
            assert!(found.iter().all(|it| it.summary.contains(line.split_once(": ").unwrap().1)), "{found:?}");
        }
    }
}
