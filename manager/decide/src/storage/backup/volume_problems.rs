//! Finds what a user must know about the data of volumes: data that is out of reach, and data that
//! waits for a decision because it was found or set aside.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_diagnosis::NextStep;
use cluster_state::View;
use cluster_types::backup::{REPLACED_LABEL, SCRATCH_LABEL, Subject};
use cluster_types::compose::upload::COPY_LABEL;
use cluster_types::volume::FOUND_LABEL;
use cluster_types::{Availability, Named, NamedKind, Node, NodeId, NodeState, ServiceMode, Task, Timestamp, Volume, bug};

use super::standby_problems::{has_known_copy, older_copy_advice, takeover_problem};
use super::swap::blocking_service;
use super::{
    BackupChoice, BackupProblem, Concern, Coverage, RestoreOptions, is_given_up, is_on_lost_node, plan_restore, reverts, select_backup,
};
use crate::base::constraint::is_eligible;
use crate::base::node_loss::is_lost;
use crate::queries::backups::{has_survived, recovery_time, repositories_of};
use crate::queries::file_copies;
use crate::queries::standbys::set_of;
use crate::queries::users::{awaited_by, leftover_copies, may_write_volume, services_using};
use crate::queries::volumes::{hostname, node_of};
use crate::storage::volume::generations::{has_inventory, is_unused};
use crate::storage::volume::inventory::awaiting_found_data;
use crate::storage::volume::renames::awaits_rename;

/// How many nodes an advice names.
const MAX_NAMED_NODES: usize = 5;

/// Returns the volumes of users.
pub(super) fn volumes(view: &View) -> impl Iterator<Item = &Arc<Named>> {
    view.named_of(NamedKind::Volume, "").filter(|named| !named.labels.contains_key(SCRATCH_LABEL))
}

/// Returns the problems of data that is within reach, the most urgent first.
pub(super) fn problems(view: &View, coverage: &Coverage) -> Vec<BackupProblem> {
    let volumes = || volumes(view);
    let mut all =
        Vec::from_iter(view.nodes().filter(|node| node.status.state != NodeState::Down).flat_map(|node| found_problems(view, node)));
    all.extend(volumes().filter_map(|named| set_aside_problem(view, named)));
    all.extend(volumes().flat_map(|named| reverts::problems(view, named)));
    all.extend(volumes().filter_map(|named| drained_problem(view, named)));
    all.extend(volumes().filter_map(|named| leftover_problem(view, named)));
    all.extend(volumes().filter_map(|named| unused_change_problem(view, named)));
    all.extend(volumes().filter_map(|named| orphan_problem(view, named)));
    let waiting = view.tasks().filter(|task| task.node.is_none() && task.should_run());
    all.extend(waiting.filter_map(|task| split_problem(view, task, coverage)));
    all
}

/// Returns whether a volume's node is lost, or lacks the data.
pub(crate) fn is_unreachable(view: &View, named: &Named) -> bool {
    is_on_lost_node(view, named) || named.content.volume().is_some_and(|volume| volume.is_missing)
}

/// Returns the name by which commands refer to a volume.
pub(super) fn reference(view: &View, named: &Named) -> String {
    match named.content.volume() {
        Some(Volume { each_node: true, node: Some(node), .. }) if view.node(*node).is_some() => {
            format!("{}@{}", named.name, hostname(view, *node))
        }
        _ => named.key(),
    }
}

/// Describes a volume whose data is out of reach.
pub(super) fn unreachable_problem(view: &View, named: &Named, coverage: &Coverage) -> Option<BackupProblem> {
    let volume = named.content.volume().filter(|volume| volume.options.is_empty() && is_unreachable(view, named))?;
    match takeover_problem(view, named) {
        Some((problem, Some(_))) if !has_known_copy(view, named) => {
            let other = loss_problem(view, named, volume, coverage).map(|it| format!("; if it has no copy: {}", it.fix));
            Some(BackupProblem { fix: format!("{}{}", problem.fix, other.unwrap_or_default()), ..problem })
        }
        Some((problem, _)) => Some(problem),
        None => loss_problem(view, named, volume, coverage),
    }
}

/// Describes how to continue without the data of a volume, and without a standby.
fn loss_problem(view: &View, named: &Named, volume: &Volume, coverage: &Coverage) -> Option<BackupProblem> {
    let (node, is_lost) = (view.node(volume.node?), is_on_lost_node(view, named));
    // A global service needs no volume on a lost node, but the changed copy of a file is the only one.
    if named.labels.contains_key(REPLACED_LABEL) || (is_lost && volume.each_node && !file_copies::is_changed(named)) {
        return None;
    }
    let name = reference(view, named);
    let standby = set_of(view, named.id).and_then(|(_, set)| view.node(set.pair.standby?)).map(|node| &node.description.hostname);
    let (what, condition) = match node.map(|node| &node.description.hostname) {
        None => {
            let other = standby.map(|standby| format!(", and its standby on {standby} is gone for good")).unwrap_or_default();
            (format!("volume {name} is on a node that was removed"), format!("if that host will not join again{other}"))
        }
        Some(host) if is_lost => {
            let nodes = standby.map_or_else(|| "that node is".to_owned(), |standby| format!("that node and its standby on {standby} are"));
            (format!("volume {name} is on {host}, which is down"), format!("if {nodes} gone for good"))
        }
        Some(host) => (
            format!("the data of volume {name} is missing on {host}, so no task can start on it"),
            format!("if a disk of {host} is not mounted, mount it; if the data is lost"),
        ),
    };
    let fix = match (found_data(view, named), restore_command(view, named, &name)) {
        _ if bug!(AdviceUseless) => condition,
        _ if let Some(advice) = older_copy_advice(view, named) => advice,
        (Some(found), _) => rival_copies(view, named, found) + &found_data_advice(view, found, volume, &name),
        (None, Some(restore)) if repositories_of(view, &Subject::Volume(named.key())).all(|stored| is_given_up(view, stored)) => format!(
            "{condition}, and the removed hosts with its backups are lost too: cluster volume rm --force {name}; \
             if one of those has joined again: {restore}"
        ),
        (None, Some(restore)) => match restore_obstacle(view, named) {
            Some(obstacle) => format!("{condition}, a restore is needed, but {obstacle}; change that, then run: {restore}"),
            None => format!("{condition}: {restore}"),
        },
        (None, None) if coverage.includes(named) || volume.each_node => {
            format!("{condition}, there is no backup to restore; to start with an empty volume: cluster volume rm --force {name}")
        }
        (None, None) => format!("it has opted out of backups; to start with an empty one: cluster volume rm --force {name}"),
    };
    // The alert for a lost node covers its volumes.
    Some(BackupProblem { what, fix, concern: (!is_lost).then(|| Concern::MissingData(named.key())) })
}

/// Returns how to get back the data of a volume that is out of reach, if there is another copy. Where that
/// takes several steps or a decision, it refers to [`unreachable_problem`].
pub(crate) fn remedy(view: &View, named: &Named) -> Option<NextStep> {
    let step = |description: &str, command, stands_alone| NextStep { description: description.to_owned(), command, stands_alone };
    if let Some((_, command)) = takeover_problem(view, named) {
        let waiting = || step("see whether its standby is taking over", "cluster status".to_owned(), false);
        return Some(
            command.map_or_else(waiting, |command| step("have its standby take over, and lose the latest writes", command, false)),
        );
    }
    if older_copy_advice(view, named).is_some() {
        return Some(step("follow the advice for the volume", "cluster status".to_owned(), false));
    }
    let is_readable = repositories_of(view, &Subject::Volume(named.key())).any(|stored| !is_given_up(view, stored));
    Some(match (found_data(view, named), restore_command(view, named, &reference(view, named))) {
        (None, None) => return None,
        (None, Some(restore)) if is_readable => match restore_obstacle(view, named) {
            Some(obstacle) => step(&format!("restore a backup, after you have removed this obstacle: {obstacle}"), restore, false),
            None => step("restore a backup", restore, is_on_lost_node(view, named)),
        },
        _ => step("follow the advice for the volume", "cluster status".to_owned(), false),
    })
}

/// Returns how to give a volume the data in `found`. A volume cannot move to a node that takes no tasks.
fn found_data_advice(view: &View, found: &Named, volume: &Volume, name: &str) -> String {
    let (node, restore) = (node_of(found), format!("cluster volume restore --from {} {name}", found.name));
    let host = node.map(|node| hostname(view, node)).unwrap_or_default();
    let is_closed = node.and_then(|node| view.node(node)).is_some_and(|node| node.spec.availability != Availability::Active);
    if is_closed && node != volume.node {
        format!(
            "to use the data that was found on {host}, first run: cluster node update --availability active {host}; then run: {restore}"
        )
    } else if let Some(stop) = blocking_service(view, found).map(|service| service.spec.stop_command()) {
        format!(
            "to use the data that was found on {host}, first stop the service that runs on the directory that it hides: \
             {stop}; then run: {restore}; then start the service again"
        )
    } else {
        format!("to use the data that was found on {host}: {restore}")
    }
}

/// Returns the command that restores the best backup of a volume, if it has any.
fn restore_command(view: &View, named: &Named, name: &str) -> Option<String> {
    let select = |choice| select_backup(view, &Subject::Volume(named.key()), None, &choice).ok();
    let is_restorable = !is_on_lost_node(view, named) || file_copies::can_change_node(view, named);
    let newest = select(BackupChoice::Newest)?;
    if !is_restorable {
        return Some(format!("cluster volume restore --as NEW-NAME {name}"));
    }
    let better = select(BackupChoice::Best).filter(|best| best.backup.id != newest.backup.id);
    Some(format!("cluster volume restore {}{name}", better.map(|best| format!("--at {} ", best.backup.short_id())).unwrap_or_default()))
}

/// Returns why the restore of a volume from a lost node would be refused.
fn restore_obstacle(view: &View, named: &Named) -> Option<String> {
    let selected = select_backup(view, &Subject::Volume(named.key()), None, &BackupChoice::Best).ok()?;
    let is_replaceable = is_on_lost_node(view, named) && file_copies::can_change_node(view, named);
    is_replaceable.then(|| plan_restore(view, view.time(), &selected, &RestoreOptions::default()).err())?
}

/// Returns the volume with found data that is most likely to be the unreachable data of `named`. Another
/// directory does not count if the volume has been backed up since it was found.
pub(crate) fn found_data<'v>(view: &'v View, named: &Named) -> Option<&'v Arc<Named>> {
    let own = named.content.volume()?.generation;
    let subject = Subject::Volume(named.key());
    let readable = repositories_of(view, &subject).filter(|stored| !is_given_up(view, stored));
    let last_backup = readable.filter_map(|stored| Some(stored.backups.last()?.at)).max();
    let is_own = |other: &Named| other.content.volume().is_some_and(|it| it.generation == own);
    let best = found_copies(view, named).into_iter().max_by_key(|other| (is_own(other), other.meta.created));
    best.filter(|found| (own.is_some() && is_own(found)) || Some(found.meta.created) > last_backup)
}

/// Returns the volumes within reach whose data was found under the name of `named`.
fn found_copies<'v>(view: &'v View, named: &Named) -> Vec<&'v Arc<Named>> {
    let prefix = Volume::replaced_prefix(&named.name);
    let candidates = view.named_of(NamedKind::Volume, &prefix).take_while(|other| other.name.starts_with(&prefix));
    let is_usable = |other: &&Arc<Named>| {
        other.labels.contains_key(FOUND_LABEL) && other.labels.get(REPLACED_LABEL) == Some(&named.name) && !is_unreachable(view, other)
    };
    candidates.filter(is_usable).collect()
}

/// Returns the start of an advice to use `found`, if that is not the volume's own directory, and other nodes have copies too
/// or have not joined since a recovery. The order in which copies were found says nothing about their age.
fn rival_copies(view: &View, named: &Named, found: &Named) -> String {
    let generation = |named: &Named| named.content.volume().and_then(|volume| volume.generation);
    if generation(found) == generation(named) {
        return String::new();
    }
    let unjoined = view.nodes().filter(|node| has_inventory(node) && !has_survived(node) && recovery_time(view) > Timestamp::default());
    let unjoined = Vec::from_iter(unjoined.take(MAX_NAMED_NODES).map(|node| node.description.hostname.as_str())).join(" or ");
    let others = found_copies(view, named).into_iter().filter(|other| node_of(other) != node_of(found));
    let others = Vec::from_iter(others.filter_map(|other| Some(format!("{} on {}", other.name, hostname(view, node_of(other)?)))));
    let wait = format!("{unjoined} may be writing to a later copy, so first have all old hosts join, or power them off; ");
    let compare = format!("compare the copies first, because {} may be newer; ", others.join(" or "));
    [(!unjoined.is_empty()).then_some(wait), (!others.is_empty()).then_some(compare)].into_iter().flatten().collect()
}

fn found_problems(view: &View, node: &Node) -> Vec<BackupProblem> {
    let host = &node.description.hostname;
    let describe = |name: &String| {
        let what = match view.volumes_named(name).next() {
            None => format!("{host} has the data of a volume {name}, of which the cluster has no record"),
            Some(_) => awaiting_found_data(view, name, node.id).map(|_| format!("{host} has earlier data for the new volume {name}"))?,
        };
        Some(BackupProblem::new(what, format!("to use, back up or remove it, first run: cluster volume create --node {host} {name}")))
    };
    node.found_volumes.iter().filter_map(describe).collect()
}

/// Describes a volume that keeps the earlier or the found data of another, until a user removes or uses it.
fn set_aside_problem(view: &View, named: &Named) -> Option<BackupProblem> {
    let (name, origin, id) = (&named.name, named.labels.get(REPLACED_LABEL)?, node_of(named)?);
    let is_offered = |own: &Arc<Named>| {
        let has_problem = is_unreachable(view, own) && !own.labels.contains_key(REPLACED_LABEL);
        has_problem && found_data(view, own).is_some_and(|found| found.id == named.id)
    };
    if bug!(ReplacedDataUnreported) || view.volumes_named(origin).any(is_offered) || services_using(view, name).next().is_some() {
        return None;
    }
    let (node, host) = (view.node(id), hostname(view, id));
    let kind = if named.labels.contains_key(FOUND_LABEL) { "other" } else { "the replaced" };
    let writer = if awaits_rename(view, named) { ", and a container there may still write to it" } else { "" };
    let (place, fix) = match node {
        None => ("a node that was removed".to_owned(), format!("if that host will not join again: cluster volume rm {name}")),
        Some(_) if is_lost(node) => {
            (format!("{host}, which is down"), format!("if that node is gone for good: cluster node rm --force {id}"))
        }
        Some(_) if is_unreachable(view, named) => {
            (format!("{host}, where it is missing"), format!("if it is lost: cluster volume rm {name}"))
        }
        Some(_) if view.volumes_named(origin).next().is_none() => (
            host.to_string(),
            format!("check it with `cluster volume export -o FILE {name}`; if it is not needed: cluster volume rm {name}"),
        ),
        Some(_) => (
            format!("{host}; it may have newer writes than the data in use{writer}"),
            format!(
                "check it with `cluster volume export -o FILE {name}`; if it is not needed: cluster volume rm {name}; \
                 to use it instead: cluster volume restore --from {name} {origin}"
            ),
        ),
    };
    Some(BackupProblem::new(format!("volume {name} keeps {kind} data of volume {origin}, on {place}"), fix))
}

/// Reports the volume of a service that cannot start again, because its node is drained.
fn drained_problem(view: &View, named: &Named) -> Option<BackupProblem> {
    let volume =
        named.content.volume().filter(|it| file_copies::can_change_node(view, named) && it.options.is_empty() && it.moving.is_none())?;
    let node = view.node(volume.node?).filter(|node| node.spec.availability == Availability::Drain && !is_unreachable(view, named))?;
    let (name, host, service) = (&named.name, &node.description.hostname, services_using(view, &named.name).next()?);
    // The volumes of a task can only move together.
    let is_companion = |other: &&Arc<Named>| {
        let is_movable = other.content.volume().is_some_and(|it| it.node == volume.node && !it.each_node && it.options.is_empty());
        other.id == named.id || is_movable && !volume.each_node
    };
    let mounted = service.spec.task.container.volumes().flat_map(|mount| view.volumes_named(&mount.name));
    let all = Vec::from_iter(BTreeSet::from_iter(mounted.filter(is_companion).map(|it| it.name.as_str()).chain([name.as_str()]))).join(" ");
    let relocate = if volume.each_node {
        "stop the service, back the volume up, and run: cluster volume restore --node"
    } else {
        "run: cluster volume move --to"
    };
    Some(BackupProblem::new(
        format!("volume {name} is on {host}, which is drained, so service {} cannot start a task", service.spec.name),
        format!("end the drain: cluster node update --availability active {host}; or {relocate} NODE {all}"),
    ))
}

/// Reports a service that has fewer replicas than its volume has copies, so that it can start on one
/// that lacks its writes. Only the first copy is reported.
fn leftover_problem(view: &View, named: &Named) -> Option<BackupProblem> {
    named.content.volume().filter(|volume| volume.each_node)?;
    let is_file = file_copies::is_changed(named);
    let copies = if is_file { file_copies::forks(view, &named.name) } else { leftover_copies(view, &named.name) };
    let copies = Some(copies).filter(|copies| copies.first().is_some_and(|first| first.id == named.id))?;
    let has_fewer = |mode: &ServiceMode| matches!(mode, ServiceMode::Replicated { replicas } if *replicas < copies.len() as u64);
    let service = services_using(view, &named.name)
        .find(|it| has_fewer(&it.spec.mode) && (is_file || may_write_volume(view, &it.spec, &named.name)))?;
    let (name, all) = (&named.name, Vec::from_iter(copies.iter().map(|copy| reference(view, copy))).join(", "));
    Some(BackupProblem::new(
        format!("service {} can start on any of the separate copies of volume {name}: {all}", service.spec.name),
        format!("compare them with `cluster volume export -o FILE {name}@HOST`, and remove those that you do not need"),
    ))
}

/// Reports a service that runs on an uploaded file, while another node has what it has written to that file.
fn unused_change_problem(view: &View, named: &Named) -> Option<BackupProblem> {
    let service = &file_copies::writer_without_data(view, named).filter(|_| !is_unreachable(view, named))?.spec.name;
    let (name, unused) = (&named.name, reference(view, named));
    let fix = if file_copies::would_be_followed(view, named) {
        format!("to continue with that volume: cluster service restart {service}")
    } else if file_copies::forks(view, name).is_empty() {
        format!(
            "compare the copies with `cluster volume export -o FILE {name}@HOST`; if this one is not needed: cluster volume rm {unused}"
        )
    } else {
        // `leftover_problem` lists all the copies.
        return None;
    };
    Some(BackupProblem::new(format!("service {service} runs on an uploaded file that lacks the writes in volume {unused}"), fix))
}

/// Reports the volume of a global service whose node was removed. The service starts empty on a host
/// that replaces it, and nothing restores the backups.
fn orphan_problem(view: &View, named: &Named) -> Option<BackupProblem> {
    let volume = named.content.volume().filter(|volume| volume.each_node && !named.labels.contains_key(COPY_LABEL))?;
    let key = view.node(volume.node?).is_none().then(|| named.key())?;
    select_backup(view, &Subject::Volume(key.clone()), None, &BackupChoice::Best).ok()?;
    Some(BackupProblem::new(
        format!("volume {key} is on a node that was removed, and no other node has its data"),
        format!(
            "if that host will not join again: cluster volume rm --force {key}; \
             its backups are kept, and to read them: cluster volume restore --as NEW-NAME {key}"
        ),
    ))
}

/// Reports a task that no node can run, because its volumes are on different nodes.
fn split_problem(view: &View, task: &Task, coverage: &Coverage) -> Option<BackupProblem> {
    let (spec, mut volumes) = (view.spec_of(task)?, awaited_by(view, task));
    volumes.retain(|named| named.content.volume().is_some_and(|it| it.node.is_some() && it.options.is_empty()));
    volumes.retain(|named| file_copies::can_change_node(view, named));
    let is_busy = |named: &Named| named.content.volume().is_some_and(|it| it.moving.is_some() || it.pending.is_some());
    let first = node_of(volumes.first()?);
    if volumes.iter().all(|named| node_of(named) == first) || volumes.iter().any(|named| is_busy(named) || is_unreachable(view, named)) {
        return None;
    }
    // The copy of a file cannot be moved, and moving a cache is cheaper than moving a database.
    volumes.sort_by_key(|named| (!file_copies::is_changed(named), !coverage.includes(named)));
    let suits = |id: &NodeId| view.node(*id).is_some_and(|node| node.is_schedulable() && is_eligible(node, &spec.task.placement));
    let to = volumes.iter().filter_map(|named| node_of(named)).find(suits);
    let place = |named: &&Arc<Named>| Some(format!("{} on {}", named.name, hostname(view, node_of(named)?)));
    let places = Vec::from_iter(volumes.iter().filter_map(place)).join(", ");
    let others = Vec::from_iter(volumes.iter().filter(|named| node_of(named) != to).map(|named| named.name.as_str())).join(" ");
    let fix = match volumes.iter().find(|named| node_of(named) != to && is_unused(view, named)) {
        Some(unused) => format!("remove the one that has no data yet: cluster volume rm --force {}", unused.name),
        None => format!("bring them together: cluster volume move --to {} {others}", to.map_or("NODE".to_owned(), |it| hostname(view, it))),
    };
    Some(BackupProblem::new(format!("{} cannot start, because its volumes are on different nodes: {places}", task.name(&spec.name)), fix))
}
