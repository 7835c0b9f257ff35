//! Invariant: the cluster converges within a bounded time after the last fault. It then has one
//! leader, the desired tasks are running, names and ports lead to running tasks, and nothing is
//! left over.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_decide::base::constraint;
use cluster_decide::networking::network_view;
use cluster_decide::nodes::liveness::Presence;
use cluster_decide::{Dirty, pass};
use cluster_state::{AddressHolder, View};
use cluster_types::{
    Availability, Change, Node, NodeId, RestartCondition, Service, ServiceMode, Task, TaskId, TaskState, ViewItem, ViewItems,
};

use super::CheckResult;
use crate::manager::Manager;
use crate::world::World;

/// Runs all convergence checks and returns the first failure.
pub(crate) fn check(world: &World) -> CheckResult {
    one_leader(world)?;
    let leader = world.managers.iter().find(|manager| manager.leader.is_some()).ok_or("there is no leader")?;
    let view = leader.state.view();
    check_idle(world, leader)?;
    nodes(world, &view)?;
    view.services().try_for_each(|service| check_service(&view, service))?;
    view.tasks().try_for_each(|task| has_service(&view, task))?;
    containers(world, &view)?;
    super::sidecars::check_settled(&view)?;
    super::overlay::check_settled(&view)?;
    check_files(world, &view)?;
    super::prefetch::check_settled(&world.hosts, &view)?;
    world.context.watch.check_volumes_settled(&world.hosts, &view)?;
    check_network_views(world, &view)?;
    nothing_to_decide(leader, &view, world)
}

fn one_leader(world: &World) -> CheckResult {
    let leaders: Vec<usize> = world.managers.iter().filter(|manager| manager.leader.is_some()).map(|manager| manager.id).collect();
    if leaders.len() != 1 {
        return Err(format!("the leaders are {leaders:?}"));
    }
    let behind = world.managers.iter().find(|manager| !manager.is_up || manager.applied != world.managers[leaders[0]].applied);
    behind.map_or(Ok(()), |manager| Err(format!("manager {} is down or behind", manager.id)))
}

fn check_idle(world: &World, leader: &Manager) -> CheckResult {
    if leader.leader.as_ref().is_none_or(|lead| !lead.is_idle(&leader.state.view())) {
        return Err("the leader is busy".to_owned());
    }
    if world.awaits_hosts() || world.clients.iter().any(crate::client::Client::is_waiting) {
        return Err("a client is waiting for a reply, or a host is waiting to rejoin".to_owned());
    }
    let does = |host: &crate::host::Host| host.agent.as_ref().map_or(Some("is down".to_owned()), crate::host::Agent::pending_work);
    let busy = world.hosts.iter().find_map(|host| does(host).map(|does| (host.index, does)));
    busy.map_or(Ok(()), |(host, does)| Err(format!("agent {host} {does}")))
}

fn nodes(world: &World, view: &View) -> CheckResult {
    let known: BTreeSet<_> = world.hosts.iter().map(|host| host.node).collect();
    let wrong = view.nodes().find(|node| node.status.state != cluster_types::NodeState::Ready || !known.contains(&node.id));
    wrong.map_or(Ok(()), |node| Err(format!("node {} is {:?}", node.description.hostname, node.status.state)))
}

/// Checks that a service has the desired number of slots, each with a task that is running, has
/// terminated for good, or has a reason for being pending.
fn check_service(view: &View, service: &Service) -> CheckResult {
    let name = &service.spec.name;
    let held = service.update.as_ref().is_some_and(|update| !update.state.is_completed());
    let tasks: Vec<Arc<Task>> = view.tasks_of_service(service.id).map(|task| view.with_pending_reason(task)).collect();
    let wanted: Vec<&Arc<Task>> = tasks.iter().filter(|task| task.should_run()).collect();
    let places: BTreeSet<_> = wanted.iter().map(|task| slot_key(task)).collect();
    let fits = |node: &&Arc<Node>| constraint::unmet(node, &service.spec.task.placement.constraints).is_none();
    let expected = match service.spec.mode {
        ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX)..=usize::try_from(replicas).unwrap_or(0),
        ServiceMode::Global => {
            let open = view.nodes().filter(fits).filter(|node| node.is_schedulable()).count();
            // A paused node keeps its tasks.
            open..=view.nodes().filter(fits).count()
        }
        ServiceMode::ReplicatedJob { max_concurrent, .. } => return job(service, &wanted, max_concurrent),
        ServiceMode::GlobalJob => return job(service, &wanted, u64::MAX),
    };
    if !expected.contains(&places.len()) {
        return Err(format!("service {name} has {} slots instead of {expected:?}", places.len()));
    }
    let moves = wanted.iter().filter(|task| is_blocked_replacement(view, task, &wanted) || is_given_up(task, &wanted)).count();
    if wanted.len() > places.len() + moves && !held {
        let words = wanted.iter().map(|task| describe_task(view, task)).collect::<Vec<_>>().join(", ");
        return Err(format!("service {name} has {} tasks in {} slots: {words}", wanted.len(), places.len()));
    }
    wanted.into_iter().filter(|task| !is_on_unschedulable_node(view, task)).try_for_each(|task| check_task(service, task, held))
}

/// Returns a task's slot, or its node for a global service.
fn slot_key(task: &Task) -> (u64, Option<NodeId>) {
    (task.slot, task.node.filter(|_| task.slot == 0))
}

/// Returns whether a task is unassigned and has a recorded reason.
fn is_unschedulable(task: &Task) -> bool {
    task.status.state < TaskState::Assigned && task.status.error.is_some()
}

fn describe_task(view: &View, task: &Task) -> String {
    let node = task.node.and_then(|node| view.node(node)).map_or("no node", |node| &node.description.hostname);
    let (state, error) = (task.status.state, task.status.error.as_deref().unwrap_or_default());
    let leaves = if task.relocate { ", relocating" } else { "" };
    format!("{}.{} {state} {error} on {node}{leaves}", task.id.short(), task.slot)
}

/// Checks that a job has active tasks exactly while it is running, and no more than its limit.
fn job(service: &Service, wanted: &[&Arc<Task>], most: u64) -> CheckResult {
    let name = &service.spec.name;
    let live = wanted.iter().filter(|task| !task.status.state.is_terminal()).count();
    if live as u64 > most {
        return Err(format!("the job {name} has {live} active tasks, but the limit is {most}"));
    }
    // A global job with no eligible node has no tasks yet.
    let goes_on = service.job.as_ref().is_some_and(|job| job.is_running() && job.wanted > 0);
    if goes_on != (live > 0) { Err(format!("the job {name} has {live} active tasks (running: {goes_on})")) } else { Ok(()) }
}

/// Returns whether a task is a replacement that fits on no node. The task that it replaces stays on
/// its draining node until there is capacity.
fn is_blocked_replacement(view: &View, task: &Task, wanted: &[&Arc<Task>]) -> bool {
    let leaves = |other: &Task| {
        let node = other.node.and_then(|node| view.node(node));
        other.relocate || node.is_some_and(|node| node.spec.availability == Availability::Drain)
    };
    is_unschedulable(task) && wanted.iter().any(|other| other.id != task.id && other.slot == task.slot && leaves(other))
}

/// Returns whether an update skipped the task's slot, for example because its node was paused. The
/// new task stays pending while the old one keeps serving. The same applies to a task that was
/// created later for a canceled drain.
fn is_given_up(task: &Task, wanted: &[&Arc<Task>]) -> bool {
    let serves = |other: &Task| slot_key(other) == slot_key(task) && other.spec_version < task.spec_version && other.status.is_serving();
    is_unschedulable(task) && wanted.iter().any(|other| serves(other))
}

/// Returns whether a global service's task terminated on a node that accepts no tasks. It is not
/// replaced until the node accepts tasks again.
fn is_on_unschedulable_node(view: &View, task: &Task) -> bool {
    let node = task.node.and_then(|node| view.node(node));
    task.slot == 0 && task.status.state.is_terminal() && node.is_some_and(|node| !node.is_schedulable())
}

fn check_task(service: &Service, task: &Task, held: bool) -> CheckResult {
    let state = task.status.state;
    let policy = &service.spec.task.restart;
    let is_over = state.is_terminal() && (policy.condition != RestartCondition::Any || policy.max_attempts > 0 || held);
    let loops = service.spec.task.container.image.starts_with("done") || task.failures > 0;
    let is_coming = loops && (state.is_terminal() || task.not_before.is_some());
    if state == TaskState::Running
        || is_unschedulable(task)
        || is_over
        || is_coming
        || (held && task.desired == cluster_types::DesiredState::Ready)
    {
        return Ok(());
    }
    Err(format!("task {} of {} is {state}, but its desired state is {}", task.id.short(), service.spec.name, task.desired))
}

fn has_service(view: &View, task: &Task) -> CheckResult {
    if view.service(task.service).is_some() { Ok(()) } else { Err(format!("task {} outlived its service", task.id.short())) }
}

/// Checks that the hosts' containers match the state, and that no others are left.
fn containers(world: &World, view: &View) -> CheckResult {
    let mut running: BTreeMap<TaskId, usize> = BTreeMap::new();
    for host in &world.hosts {
        for task in host.runtime.tasks() {
            let known = view.task(task).is_some_and(|task| task.node == Some(host.node));
            if !known {
                return Err(format!("host {} still has a container of task {}", host.index, task.short()));
            }
        }
        running.extend(host.runtime.running().map(|(task, _)| (task, host.index)));
    }
    for task in view.tasks() {
        let runs = running.remove(&task.id).is_some();
        if runs != (task.status.state == TaskState::Running) {
            return Err(format!("task {} is {} (container running: {runs})", task.id.short(), task.status.state));
        }
        if runs && !task.should_run() {
            return Err(format!("task {} is running but should be stopped", task.id.short()));
        }
    }
    Ok(())
}

/// Checks that no host holds a secret or config that it does not need.
fn check_files(world: &World, view: &View) -> CheckResult {
    for host in &world.hosts {
        let held = host.agent.iter().flat_map(|agent| agent.files().keys());
        if let Some(key) = held.into_iter().find(|key| !super::secrets::needs(view, host.node, key)) {
            return Err(format!("host {} still has version {} of {}", host.index, key.number, key.object.short()));
        }
    }
    Ok(())
}

/// Checks that every host has the correct network view.
fn check_network_views(world: &World, view: &View) -> CheckResult {
    for host in &world.hosts {
        if host.view != network_view::build(view, host.node) {
            return Err(format!("host {} has the wrong network view", host.index));
        }
        let dead = endpoints(&host.view).find(|address| !serves(view, *address));
        if let Some(address) = dead {
            return Err(format!("host {} sends traffic to {address}, which has no serving task", host.index));
        }
    }
    Ok(())
}

fn endpoints(view: &ViewItems) -> impl Iterator<Item = Ipv4Addr> + '_ {
    let services = view.values().filter_map(|item| if let ViewItem::Service(service) = &**item { Some(service) } else { None });
    services.flat_map(|service| service.networks.iter()).flat_map(|network| network.endpoints.addresses())
}

fn serves(view: &View, address: Ipv4Addr) -> bool {
    let task = match view.address_holder(address) {
        Some(AddressHolder::Task(task)) => view.task(task),
        Some(AddressHolder::Service(_)) | None => None,
    };
    task.is_some_and(|task| task.status.is_serving() && task.should_run())
}

/// Checks that a full planning pass finds nothing to change.
fn nothing_to_decide(leader: &Manager, view: &View, world: &World) -> CheckResult {
    let now = leader.clock_reading(world.context.now);
    let presence = Presence {
        leader_since: now,
        sessions: view.nodes().map(|node| (node.id, now)).collect(),
        grace: cluster_decide::nodes::liveness::grace(view.node_count()),
        ..Presence::default()
    };
    let plan = pass(view, now, 0, &Dirty::all(), &presence);
    let Some(change) = plan.changes.first() else { return Ok(()) };
    let why = plan.notes.first().map(|note| format!(", because {}", note.text)).unwrap_or_default();
    let task = if let Change::Task(id, _) = change { view.task(*id).map(|task| describe_task(view, task)) } else { None };
    Err(format!("a full pass would still change something: {change:?}{why}; {}", task.unwrap_or_default()))
}
