//! Measures for how long a service has had no working replica. A new task does not end an outage until it
//! works, so an update, a restart or a move cannot hide one.

use std::time::Duration;

use cluster_types::{Cause, DesiredState, NodeState, Task, Timestamp};

use crate::crashes::MIN_STABLE_TIME;
use crate::snapshot::changed_at;
use crate::{ServiceFacts, Snapshot};

/// Returns the length of the outage of a service that has no working replica now. If its ports are closed, it is
/// no evidence that earlier containers have run, because theirs may have been closed too.
pub(crate) fn duration(snapshot: &Snapshot, service: &ServiceFacts, are_ports_closed: bool) -> Duration {
    let tasks = || service.tasks().filter(|task| task.desired != DesiredState::Remove);
    let ran = tasks().filter(|_| !are_ports_closed).filter_map(|task| end_of_work(snapshot, task));
    let wanted = tasks().map(|task| task.meta.created).fold(last_scaled(service), Timestamp::min);
    snapshot.now.since(ran.chain(service.served.values().copied()).fold(wanted, Timestamp::max))
}

/// Returns when a task stopped working. One that exited soon after its start has never worked. After a
/// restart of its host, the time of the report says nothing about that. Otherwise the node's time counts
/// if it is earlier, because the managers learn of an exit late while they have no leader.
fn end_of_work(snapshot: &Snapshot, task: &Task) -> Option<Timestamp> {
    let ran = task.life.ran?;
    let ended = || changed_at(task).min(task.status.at.max(ran));
    match snapshot.node(task.node) {
        _ if task.status.cause() == Some(Cause::HostRestarted) => Some(ran),
        _ if task.status.state.is_terminal() => task.life.ended.is_none_or(|at| at.since(ran) >= MIN_STABLE_TIME).then(ended),
        Some(node) if node.status.state != NodeState::Down => (!task.should_run()).then_some(snapshot.now),
        lost => Some(lost.map_or(changed_at(task), |node| node.status.since)),
    }
}

/// Returns the last time at which the service may have gone from no replicas to some. Tasks cannot tell,
/// because one that never had a node is deleted when it is replaced.
fn last_scaled(service: &ServiceFacts) -> Timestamp {
    let history = &service.service.history;
    let scalings = history.iter().enumerate().filter_map(|(index, revision)| {
        let scaling = revision.scaled.as_ref()?;
        Some(history.get(index + 1).filter(|_| scaling.tasks == 0).map_or(scaling.at, |next| next.at))
    });
    scalings.fold(service.service.meta.created, Timestamp::max)
}
