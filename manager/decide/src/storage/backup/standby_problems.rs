//! Finds what a user must know about standbys: those that could not take over, and takeovers that need a decision.

use cluster_state::View;
use cluster_types::standby::{Direction, Phase, Stage, StandbySet};
use cluster_types::{Named, Node, NodeState};

use super::volume_problems::is_unreachable;
use super::{BackupProblem, Concern};
use crate::base::age::age;
use crate::base::node_loss::is_lost;
use crate::queries::standbys::{awaited_nodes, copy_holders, is_unconfirmed, members, possible_writers, set_of, wanted_limit};
use crate::queries::volumes::{hostname, node_of};
use crate::storage::standby::{Facts, can_take_over, handover_obstacle, join_advice, takeover_obstacle};

const RETRY: &str = "remove the cause; the cluster then continues by itself";

/// Returns the problems of the sets whose owner is up.
pub(super) fn problems(view: &View) -> impl Iterator<Item = BackupProblem> {
    // `takeover_problem` covers a recovered set whose data is missing.
    let is_covered = |set: &StandbySet| is_unconfirmed(view, set) && members(view, set).iter().any(|named| is_unreachable(view, named));
    view.standby_sets().filter(move |(_, set)| !is_lost(view.node(set.pair.owner)) && !is_covered(set)).filter_map(|(_, set)| {
        let name = name(view, set)?;
        let (what, fix) = if is_unconfirmed(view, set) { unconfirmed(view, set, name) } else { describe(view, set, name) }?;
        let reason = set.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        Some(BackupProblem::new(format!("{what}{reason}"), fix).about(Concern::Standby(name.clone())))
    })
}

/// Returns the volume that stands for a set: one for which a service asks for a standby, if there is any.
fn name<'s>(view: &View, set: &'s StandbySet) -> Option<&'s String> {
    let is_implied = |id| view.named(id).and_then(|named| wanted_limit(view, named)).is_none();
    set.volumes.iter().min_by_key(|(_, member)| is_implied(member.id)).map(|(name, _)| name)
}

fn unconfirmed(view: &View, set: &StandbySet, name: &str) -> Option<(String, String)> {
    let node = *awaited_nodes(view, set).first()?;
    let host = hostname(view, node);
    let reason = if node == set.pair.owner && set.later.is_none() {
        "has not joined since the recovery"
    } else {
        "may have taken it over since the recovered state"
    };
    Some((format!("the tasks of volume {name} may have to wait, because {host} {reason}"), join_advice(view, node)))
}

/// Describes a volume whose data is out of reach, if a node that has yet to join after a recovery may have later data
/// than any that could be offered.
fn awaited_copy(view: &View, set: &StandbySet, name: &str) -> Option<BackupProblem> {
    let is_in_doubt = set.later.is_some() || view.node(set.pair.owner).is_none_or(|node| !is_lost(Some(node)));
    unconfirmed(view, set, name).filter(|_| is_in_doubt).map(|(what, fix)| BackupProblem::new(what, fix))
}

/// Returns advice for a volume whose node is down, if another node may have a copy that cannot take over.
pub(super) fn older_copy_advice(view: &View, named: &Named) -> Option<String> {
    let owner = view.node(node_of(named)?).filter(|node| is_lost(Some(node)))?;
    let (owner, host) = (&owner.description.hostname, hostname(view, *copy_holders(view, named.id).first()?));
    Some(format!(
        "{host} may have a copy that is newer than the backups; if {owner} is powered off for good, have it listed: \
         cluster node rm --force {owner}"
    ))
}

fn all_names(set: &StandbySet) -> String {
    Vec::from_iter(set.volumes.keys().map(String::as_str)).join(" ")
}

fn describe(view: &View, set: &StandbySet, name: &str) -> Option<(String, String)> {
    let (owner, retry) = (hostname(view, set.pair.owner), RETRY.to_owned());
    let wait = || if set.error.is_some() { retry.clone() } else { "wait for the copy; to follow it: cluster volume ls".to_owned() };
    match set.stage {
        Stage::Ready => {}
        Stage::Copying(Direction::IntoPool) => {
            return Some((format!("volume {name} has no standby until {owner} has converted it"), wait()));
        }
        _ if set.error.is_none() => return None,
        Stage::Copying(_) | Stage::Switching(_) => return Some((format!("volume {name} cannot be converted yet"), retry)),
        Stage::Promoting | Stage::Ended { .. } => return Some((format!("no task can start on volume {name} yet"), retry)),
    }
    let Some(standby) = set.pair.standby.and_then(|node| view.node(node)) else {
        let fix = "add or activate a second node that satisfies the placement constraints of its services, and has btrfs-progs";
        return Some((format!("volume {name} has no standby, because no other node can store it"), fix.to_owned()));
    };
    let host = &standby.description.hostname;
    Some(match set.pair.phase {
        Phase::HandingOver | Phase::Revoked { .. } => return None,
        Phase::Suspended => (
            format!("the standby of volume {name} cannot take over, because the daemon on {owner} or {host} was stopped"),
            "unlock that daemon if it is locked, or start it: systemctl start cluster".to_owned(),
        ),
        Phase::Serving if standby.status.state == NodeState::Down => {
            (format!("the standby of volume {name} is on {host}, which is down"), "start that host, or add another node".to_owned())
        }
        Phase::Serving if can_take_over(view, set) && view.is_drained(set.pair.owner) => delayed_handover(view, set, name, standby),
        Phase::Serving if set.is_current() && set.error.is_some() => {
            (format!("the tasks of volume {name} could not start on its standby's node"), retry)
        }
        Phase::Serving if set.is_current() => {
            let what = format!("the standby of volume {name} cannot take over, because {}", takeover_obstacle(view, set, standby)?);
            (what, "change that".to_owned())
        }
        Phase::Serving if set.copied.is_none() => (format!("the standby of volume {name} on {host} has no current copy yet"), wait()),
        Phase::Serving => (
            format!("the standby of volume {name} on {host} is too far behind to take over by itself"),
            format!("check the disks and the network of both hosts; if {owner} is broken: cluster volume takeover {name}"),
        ),
    })
}

/// Describes a set that is still on its drained owner. The state does not have the standalone containers.
fn delayed_handover(view: &View, set: &StandbySet, name: &str, standby: &Node) -> (String, String) {
    let (owner, host) = (hostname(view, set.pair.owner), &standby.description.hostname);
    let command = format!("cluster volume move --to {host} {}", all_names(set));
    match handover_obstacle(view, view.time(), set, &Facts::default(), standby) {
        Some(obstacle) => (format!("volume {name} cannot be handed over to its standby on {host} yet: {obstacle}"), RETRY.to_owned()),
        None if set.retry_at.is_some_and(|at| at > view.time()) => (
            format!("a handover of volume {name} was canceled, so the next one waits for up to five minutes"),
            format!("to try again now: {command}"),
        ),
        None => (
            format!("volume {name} has yet to be handed over to its standby on {host}"),
            format!("stop any standalone container that uses it on {owner}; to see what it waits for: {command}"),
        ),
    }
}

/// Returns whether the state knows that the standby of a volume has a complete copy.
pub(super) fn has_known_copy(view: &View, named: &Named) -> bool {
    set_of(view, named.id).is_some_and(|(_, set)| set.is_current() || set.copied.is_some())
}

/// Describes a volume whose data is out of reach, if it has a standby that may take over. The second value is the
/// command that has it do so, unless it does that by itself.
pub(super) fn takeover_problem(view: &View, named: &Named) -> Option<(BackupProblem, Option<String>)> {
    let (_, set) = set_of(view, named.id)?;
    if let Some(problem) = awaited_copy(view, set, &named.name) {
        return Some((problem, None));
    }
    let standby = view.node(set.pair.standby?).filter(|node| set.stage == Stage::Ready && node.status.state != NodeState::Down)?;
    let (name, owner, host) = (&named.name, hostname(view, set.pair.owner), &standby.description.hostname);
    let is_down = is_lost(view.node(set.pair.owner));
    let start = match view.node(set.pair.owner) {
        None => format!("volume {name} is on a node that was removed"),
        Some(_) if is_down => format!("volume {name} is on {owner}, which is down"),
        Some(_) => format!("the data of volume {name} is missing on {owner}"),
    };
    let (command, obstacle) = (format!("cluster volume takeover {name}"), takeover_obstacle(view, set, standby));
    let (what, fix, command) = match (set.pair.phase, obstacle) {
        (Phase::Suspended, _) => (
            "a daemon was stopped before, so its containers may be running, and its standby cannot take over".to_owned(),
            format!(
                "start the daemon on {owner}; if that host is gone for good, make sure that it is powered off, and have the \
                 standby's older copy listed: cluster node rm --force {owner}"
            ),
            None,
        ),
        (_, Some(obstacle)) => (format!("its standby cannot take over, because {obstacle}"), "change that".to_owned(), None),
        _ if let Some(&other) = possible_writers(view, set).first() => (
            format!("{} has not joined since the recovery, and may have taken it over", hostname(view, other)),
            format!("have {owner} join the cluster; if it is powered off, {}", join_advice(view, other)),
            None,
        ),
        _ if is_unconfirmed(view, set) => (
            format!("after the recovery, nothing is known about the lag of its standby on {host}"),
            format!("have {owner} join the cluster; if it is powered off, accept the loss of its last writes: {command}"),
            Some(command),
        ),
        _ if set.pair.is_revoked() || (set.is_current() && is_down && set.error.is_none()) => {
            (format!("its standby on {host} is taking over"), "wait for up to 30 seconds".to_owned(), None)
        }
        _ if let Some(error) = set.error.as_ref().filter(|_| set.is_current()) => (
            format!("its standby does not take over by itself, because {error}"),
            format!("remove that cause, or take over regardless: {command}"),
            Some(command),
        ),
        _ => {
            let end = view.node(set.pair.owner).filter(|_| is_down).map_or(view.time(), |node| node.status.since);
            let lag = set
                .copied
                .map_or_else(|| "has a copy of unknown age, or none".to_owned(), |at| format!("is up to {} behind", age(at, end)));
            (format!("its standby on {host} {lag}"), format!("to accept the loss of those writes: {command}"), Some(command))
        }
    };
    let concern = (!is_down).then(|| Concern::MissingData(named.key()));
    Some((BackupProblem { what: format!("{start}; {what}"), fix, concern }, command))
}
