//! Compares the target ports of a service's routes and published ports with those on which its containers listen.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_types::activity::{ContainerPort, Listeners};
use cluster_types::{PublishMode, PublishedPort, Route, ServiceState, Task};

use crate::exits::with_change_step;
use crate::phrases::list;
use crate::replicas::{Replica, START_GRACE};
use crate::snapshot::changed_at;
use crate::traffic::{Entrance, entrances, port_name};
use crate::{Attention, Finding, FindingKind, Focus, ServiceFacts, Severity, Snapshot};

/// The number of ports that one sentence names.
const MAX_NAMED_PORTS: usize = 10;
/// The number of neighboring ports that make a range.
const MIN_RANGE: usize = 3;
/// How long before an update a port may have been seen open, if the replaced containers are taken to have served it.
const MAX_SERVED_AGE: Duration = Duration::from_secs(60);

/// A serving replica that does not listen on a target port.
pub(crate) struct ClosedPort<'a> {
    entrance: Entrance<'a>,
    listeners: &'a Listeners,
    /// Whether no other target port is open either.
    is_unreachable: bool,
    /// Whether the container may still be starting, or gets no traffic yet.
    pub(crate) is_early: bool,
}

/// An outdated container may keep its own target ports.
fn listeners<'a>(service: &'a ServiceFacts, task: &Task) -> Option<&'a Listeners> {
    let keeps_targets =
        has_probation(service) || service.moved.contains(&task.spec_version) || service.spec().host_ports().next().is_some();
    let has_own_targets = service.outdated.contains(&task.spec_version) && keeps_targets;
    service.activities.get(&task.id).filter(|_| !has_own_targets)?.1.listeners.as_ref()
}

fn has_probation(service: &ServiceFacts) -> bool {
    service.spec().compose().is_some_and(|options| !options.traffic_ports.is_empty())
}

impl<'a> ClosedPort<'a> {
    /// Finds the first closed port of a replica. A program opens the ports of a range, as for FTP, only on demand.
    pub(crate) fn of(snapshot: &Snapshot, service: &'a ServiceFacts, task: &Task, focus: &'a Focus) -> Option<Self> {
        let listeners = listeners(service, task).filter(|_| snapshot.serves(task))?;
        let entrances = entrances(service, focus);
        let targets = BTreeSet::from_iter(entrances.iter().map(|entrance| entrance.target()));
        let is_unreachable = listeners.open.is_disjoint(&targets);
        let is_in_range = |(number, protocol): ContainerPort| {
            (number.saturating_sub(2)..=number.saturating_add(2)).filter(|other| targets.contains(&(*other, protocol))).count() >= MIN_RANGE
        };
        let is_needed =
            |entrance: &Entrance<'_>| is_unreachable || matches!(entrance, Entrance::Route(_)) || !is_in_range(entrance.target());
        let entrance = entrances.into_iter().find(|entrance| !listeners.open.contains(&entrance.target()) && is_needed(entrance))?;
        let is_predecessor = |old: &Task| old.replica() == task.replica() && service.outdated.contains(&old.spec_version);
        let is_on_probation = has_probation(service) && snapshot.serving(service).any(is_predecessor);
        let is_early = is_on_probation || service.activities.get(&task.id)?.0.since(changed_at(task)) < START_GRACE;
        Some(Self { entrance, listeners, is_unreachable, is_early })
    }

    /// Returns whether the replica is of no use now. One that passes a health check and has never offered a port may
    /// have other work than these ports.
    pub(crate) fn disables(&self, service: &ServiceFacts, task: &Task) -> bool {
        let listens = !self.listeners.open.is_empty() || self.listeners.loopback.contains(&self.entrance.target());
        let is_server = listens || !service.served.is_empty();
        self.is_unreachable && (is_server || task.status.health.is_none())
    }

    /// Returns whether the service's clients were served before. An optional port that was open long ago does not count.
    fn was_served(&self, service: &ServiceFacts) -> bool {
        let changed = service.service.update.as_ref().map(|update| update.started).unwrap_or_default();
        let seen = service.served.get(&self.entrance.target());
        let is_essential = self.is_unreachable || matches!(self.entrance, Entrance::Route(_));
        self.is_unreachable && !service.served.is_empty() || seen.is_some_and(|at| is_essential || changed.since(*at) <= MAX_SERVED_AGE)
    }

    /// Returns whether the port was open until the last update, and has not been since its end.
    fn is_closed_by_update(&self, service: &ServiceFacts) -> bool {
        let update = service.service.update.as_ref().filter(|update| !update.state.is_rollback());
        update.zip(service.served.get(&self.entrance.target())).is_some_and(|(update, seen)| {
            update.started.since(*seen) <= MAX_SERVED_AGE && update.completed.is_none_or(|completed| completed > *seen)
        })
    }

    /// A container that listens elsewhere has wrong settings, and no log can explain them. One that does not may
    /// never have been a server, so it keeps a deploy from succeeding only if the port has been open before, or once
    /// the replica counts as down.
    pub(crate) fn describe(&self, replica: &Replica<'_>) -> Finding {
        let finding = self.explain(replica);
        let is_down = !self.is_early && self.disables(replica.service, replica.task);
        Finding { blocks_success: is_down || finding.log_task.is_none() || self.was_served(replica.service), ..finding }
    }

    fn explain(&self, replica: &Replica<'_>) -> Finding {
        let Replica { snapshot, service, task, .. } = *replica;
        let (name, target) = (replica.name(), self.entrance.target());
        let forwards = format!("{} forwards to port {}", self.entrance.name(), port_name(target));
        let report = |summary: String| {
            let finding =
                replica.report(FindingKind::PortClosed, if self.is_early { Severity::Waiting } else { Severity::Failing }, summary);
            let is_minor = !self.is_early && !self.is_unreachable && matches!(self.entrance, Entrance::Port(_));
            let running = format!("{name} has been running on {} for {}.", replica.hostname(), snapshot.since(changed_at(task)));
            if is_minor { finding.with_attention(Attention::Problem) } else { finding }.with_evidence([running])
        };
        if self.listeners.loopback.contains(&target) {
            let summary = format!("{forwards}, but {name} listens on that port only on its loopback address (127.0.0.1).");
            return with_change_step(report(summary), service, "make the program listen on 0.0.0.0", "--args ARGUMENTS");
        }
        let summary = format!("{forwards}, but nothing listens on that port in {name}");
        let of_protocol = |ports: &BTreeSet<ContainerPort>| Vec::from_iter(ports.iter().copied().filter(|port| port.1 == target.1));
        let (open, local) = (of_protocol(&self.listeners.open), of_protocol(&self.listeners.loopback));
        let local = (!local.is_empty()).then(|| format!("It listens on {} only on its loopback address.", port_list(&local)));
        let instead = if open.is_empty() { String::new() } else { format!("; the container listens on {}", port_list(&open)) };
        let finding = report(format!("{summary}{instead}.")).with_evidence(local);
        let with_log = |finding| Finding { log_task: Some(task.id), ..finding }.with_logs_step();
        let working = snapshot.serving(service).filter(|other| listeners(service, other).is_some_and(|it| it.open.contains(&target)));
        let is_outdated = |task: &Task| service.outdated.contains(&task.spec_version);
        let working = BTreeSet::from_iter(working.map(is_outdated));
        match (self.entrance, open.first()) {
            // A restart would give all replicas the same revision, which may be the broken one.
            _ if working.len() == 1 && !working.contains(&is_outdated(task)) => {
                with_revision_steps(if open.is_empty() { with_log(finding) } else { finding }, service, is_outdated(task))
            }
            _ if !working.is_empty() => {
                with_log(finding).with_step("or replace the containers", format!("cluster service restart {}", service.name()))
            }
            _ if self.is_closed_by_update(service) && (open.is_empty() || !self.is_unreachable) => {
                with_revision_steps(with_log(finding), service, false)
            }
            (Entrance::Port(port), _) if !self.is_unreachable => {
                let flags = format!("--publish-rm {}/{}", port.target, port.protocol.as_str());
                with_change_step(with_log(finding), service, "if the port is not needed, stop publishing it", &flags)
            }
            // The program is more likely to be stuck than the port to be wrong.
            (_, None) => with_log(finding),
            (entrance, Some((other, _))) => with_port_step(finding, service, entrance, *other),
        }
    }
}

fn port_list(ports: &[ContainerPort]) -> String {
    let names =
        ports.iter().take(MAX_NAMED_PORTS).copied().map(port_name).chain((ports.len() > MAX_NAMED_PORTS).then(|| "others".to_owned()));
    format!("port{} {}", if ports.len() == 1 { "" } else { "s" }, list(names))
}

/// Adds the steps for a port that is open only in the replicas of the other revision.
fn with_revision_steps(finding: Finding, service: &ServiceFacts, is_outdated: bool) -> Finding {
    let finding = finding.with_step("return to the previous version", service.rollback_command());
    match is_outdated && service.state == ServiceState::Canary {
        true => finding.with_step("or update the other replicas", format!("cluster rollout promote {}", service.name())),
        false => finding,
    }
}

fn with_port_step(finding: Finding, service: &ServiceFacts, entrance: Entrance<'_>, port: u16) -> Finding {
    match entrance {
        Entrance::Route(Route { label: Some(_), .. }) => {
            let flags = format!("--label-add traefik.http.services.NAME.loadbalancer.server.port={port}");
            with_change_step(finding, service, &format!("set the Traefik label loadbalancer.server.port to {port}"), &flags)
        }
        Entrance::Route(route) => {
            // Middleware is left out, because it may hold credentials.
            let plain = Route { port: route.port, path: route.path.clone(), ..Route::new(route.scheme, &route.host) };
            let options = if plain == *route { "" } else { ",OTHER-OPTIONS" };
            let flags = format!("--route-add '{},port={port}{options}'", route.url());
            with_change_step(finding, service, &format!("set `port={port}` on the route"), &flags)
        }
        Entrance::Port(PublishedPort { target, published, protocol, mode, .. }) => {
            let (protocol, mode) = (protocol.as_str(), if *mode == PublishMode::Host { ",mode=host" } else { "" });
            let flags =
                format!("--publish-rm {target}/{protocol} --publish-add published={published},target={port},protocol={protocol}{mode}");
            with_change_step(finding, service, &format!("change the target port to {port}"), &flags)
        }
    }
}

/// States for the first routes and published ports of a healthy service whether their targets are open.
pub(crate) fn describe_targets(snapshot: &Snapshot, service: &ServiceFacts, focus: &Focus) -> Vec<String> {
    let known = snapshot.serving(service).find_map(|task| listeners(service, task));
    let describe = |entrance: Entrance<'_>| {
        let state = match known {
            Some(listeners) if listeners.open.contains(&entrance.target()) => "is open",
            Some(_) => "is part of a range, and is not in use",
            None => "was not checked",
        };
        format!("{} forwards to port {}, which {state}.", entrance.name(), port_name(entrance.target()))
    };
    entrances(service, focus).into_iter().take(MAX_NAMED_PORTS).map(describe).collect()
}
