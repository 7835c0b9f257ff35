//! The commands that an operator types: random ones while faults occur, and repairs afterwards.

use std::collections::{BTreeSet, VecDeque};

use cluster_decide::queries::backups::{repositories, targets};
use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::backup::{REPLACED_LABEL, SCRATCH_LABEL, Subject};
use cluster_types::{Availability, NamedKind, NodeId};

use super::advice;
use super::project::Project;
use super::statistics::Class;
use crate::client::{BackupAction, NodeEdit, Operation, SpecEdit};

/// The fewest nodes that the operator leaves in the cluster.
const MIN_NODES: usize = 2;

#[derive(Default)]
pub(in crate::world) struct Operator {
    pub(super) projects: Vec<Project>,
    /// The requests that come next.
    pub(super) queue: VecDeque<Operation>,
}

impl Operator {
    pub(super) fn new(chance: &mut SeededRng) -> Self {
        Self { projects: ["app", "blog"].map(|name| Project::random(name, chance)).into(), queue: VecDeque::new() }
    }

    /// Returns the project that a volume belongs to.
    pub(super) fn project_of(&self, volume: &str) -> Option<&Project> {
        self.projects.iter().find(|project| volume.starts_with(project.name))
    }

    /// Returns the next request, if the operator does anything now.
    pub(in crate::world) fn next(&mut self, view: &View, chance: &mut SeededRng) -> Option<Operation> {
        if targets(view).next().is_none() {
            return Some(Operation::AddBackupTarget);
        }
        if self.queue.is_empty() && chance.percent(45) {
            let project = chance.index(self.projects.len());
            self.queue.extend(random_command(&mut self.projects[project], view, chance).unwrap_or_default());
        }
        self.queue.pop_front().filter(|next| !matches!(next, Operation::RemoveNode(_)) || view.node_count() > MIN_NODES)
    }

    /// Returns the next step towards running databases and a status without problems.
    pub(super) fn next_repair(&self, view: &View, chance: &mut SeededRng) -> Option<(Operation, Option<Class>)> {
        let start = self.projects.iter().find_map(|project| start(project, view)).map(|operation| (operation, None));
        let advice = advice::follow(view, chance).map(|operation| (operation, Some(Class::Advice)));
        if chance.percent(50) { start.or(advice) } else { advice.or(start) }
    }
}

/// Returns the request that starts a database which the operator or its own policy has stopped.
fn start(project: &Project, view: &View) -> Option<Operation> {
    match view.service_by_name(&project.service()).map(|service| service.spec.mode.tasks()) {
        None => project.deploy(view).into_iter().next(),
        Some(Some(0)) if project.sleeps => Some(Operation::Wake(project.service())),
        Some(Some(0)) => Some(Operation::Update(project.service(), SpecEdit::Replicas(1))),
        Some(_) => None,
    }
}

fn random_command(project: &mut Project, view: &View, chance: &mut SeededRng) -> Option<Vec<Operation>> {
    let (service, node) = (project.service(), chance.pick(&view.nodes().map(|node| node.id).collect::<Vec<_>>())?);
    if let Some(operation) = start(project, view).filter(|_| chance.percent(50)) {
        return Some(if matches!(operation, Operation::CreateVolume(..)) { project.deploy(view) } else { vec![operation] });
    }
    let one = match chance.below(40) {
        0..=3 => {
            project.release += 1;
            project.has_cache ^= chance.percent(20);
            return Some(project.deploy(view));
        }
        4 => return Some(project.down(view, false)),
        5 | 6 => return Some(project.down(view, true)),
        7 => Operation::RollBack(service),
        8 | 9 => Operation::Update(service, SpecEdit::Replicas(chance.below(2 + u64::from(project.can_have_replicas())))),
        10 | 11 => drain_or_activate(view, node),
        12 => Operation::RemoveNode(node),
        13..=17 => Operation::MoveVolumes(Some(project.mounted(view, chance.within(1..=2))).filter(|names| !names.is_empty())?, node),
        18..=24 => advice::follow(view, chance)?,
        25..=29 => volume_command(project, view, chance)?,
        _ => backup_command(project, view, node, chance)?,
    };
    Some(vec![one])
}

/// Drains a node, or ends the drain of the one that is drained.
fn drain_or_activate(view: &View, node: NodeId) -> Operation {
    match view.nodes().find(|node| node.spec.availability == Availability::Drain) {
        Some(drained) => Operation::Node(drained.id, NodeEdit::Availability(Availability::Active)),
        None => Operation::Node(node, NodeEdit::Availability(Availability::Drain)),
    }
}

/// Removes one of the project's volumes, or uses the data that was set aside in it.
fn volume_command(project: &Project, view: &View, chance: &mut SeededRng) -> Option<Operation> {
    let volumes =
        view.named_of(NamedKind::Volume, "").filter(|it| it.name.starts_with(project.name) && !it.labels.contains_key(SCRATCH_LABEL));
    let named = chance.pick(&volumes.collect::<Vec<_>>())?;
    Some(match named.labels.get(REPLACED_LABEL).filter(|_| chance.percent(70)) {
        Some(origin) => Operation::Backups(origin.clone(), BackupAction::RestoreFrom(named.name.clone())),
        None => Operation::RemoveVolume(named.name.clone(), chance.percent(40)),
    })
}

/// Acts on the backups of one of the project's volumes, which may have been removed.
fn backup_command(project: &Project, view: &View, node: NodeId, chance: &mut SeededRng) -> Option<Operation> {
    let own = repositories(view).filter_map(|(_, stored)| match &stored.subject {
        Subject::Volume(name) if name.starts_with(project.name) => Some((name, stored)),
        _ => None,
    });
    let (mut own, mounted): (Vec<_>, BTreeSet<String>) = (own.collect(), project.mounted(view, 1).into_iter().collect());
    if chance.percent(60) {
        own.retain(|(name, _)| mounted.contains(*name));
    }
    let (name, stored) = chance.pick(&own)?;
    let action = match chance.below(10) {
        0..=2 => BackupAction::BackUp,
        3 => BackupAction::Verify,
        4 => BackupAction::Prune,
        5 => BackupAction::RestoreAt(stored.backups.first()?.id.clone()),
        6 => BackupAction::Restore(Some(node)),
        _ => BackupAction::Restore(None),
    };
    Some(Operation::Backups(name.clone(), action))
}
