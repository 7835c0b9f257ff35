//! Plans restore tests: on which node they run, and which service they start.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::Subject;
use cluster_types::bytes::format_bytes;
use cluster_types::{Named, NodeId, RequestId, Service, Timestamp};

use super::placement::{Placement, SpareBytes};
use super::restore::BackupChoice;
use super::restore_plan::{SelectedBackup, select_backup};
use super::trial::trial;
use crate::queries::backup_policy::Policies;
use crate::queries::companions::mounted_together;
use crate::queries::users::{may_write_volume, services_using};
use crate::queries::volumes::{hostname, node_of};

/// How to test a backup.
#[derive(Debug, Clone)]
pub struct TestPlan {
    /// The node that runs the test.
    pub node: NodeId,
    /// The backup, and those of the volumes that its service needs with it.
    pub backups: Vec<SelectedBackup>,
    /// The service to start, or the reason why none is started.
    pub service: Result<Arc<Service>, String>,
    /// The command that must succeed in the service's container, or the reason why it is not run.
    pub command: Option<Result<Vec<String>, String>>,
}

/// Plans a restore test. It runs on another node than the volume's if the service can run there.
///
/// # Errors
/// No node is available.
pub fn plan_test(view: &View, now: Timestamp, selected: &SelectedBackup, spare: &SpareBytes) -> Result<TestPlan, String> {
    let volume = selected.volume(view);
    let policies = Policies::of(view);
    let policy = volume.map(|named| policies.volume(named)).unwrap_or_default();
    let defaults = view.named(selected.target).and_then(|target| target.content.backup_target()).map(|target| target.defaults.clone());
    let settings = policy.settings.or(defaults.unwrap_or_default());
    let group = volume.map(|named| mounted_together(view, named)).unwrap_or_default();
    let others = group.iter().filter(|other| other.key() != selected.key());
    let companion = |other: &Arc<Named>| {
        select_backup(view, &Subject::Volume(other.key()), Some(selected.target), &BackupChoice::At(selected.backup.at)).ok()
    };
    let mut backups = vec![selected.clone()];
    backups.extend(others.filter_map(companion).filter(|other| !other.backup.method.is_dump()));
    let node = choose_node(view, now, &group, &backups, spare).map_err(|reason| format!("no node can run the test: {reason}"))?;
    let users = services_using(view, selected.name()).filter(|service| !service.spec.mode.is_job());
    // A command runs only in a copy of the service whose label holds it.
    let command_of = |service: &Service| {
        policies.of_users(selected.name()).find(|(owner, _)| owner.id == service.id).and_then(|(_, policy)| policy.verify_command.clone())
    };
    // Only a service that writes the data can tell whether it is usable.
    let is_reader = |service: &Service| !may_write_volume(view, &service.spec, selected.name());
    let user = users.min_by_key(|it| (command_of(it).is_none(), is_reader(it), policy.service != Some(it.id), &it.spec.name));
    let unused = settings.verify_command.as_ref().map(|_| Err("only a job has that command".to_owned()));
    let command = user.and_then(|service| command_of(service)).map(Ok).or(unused);
    let service = match user.filter(|_| settings.verify_start != Some(false)) {
        Some(service) => trial(view, service, RequestId::from_bits(1), node, &[].into()).map(|_| Arc::clone(service)),
        None if user.is_some() => Err("`verify_start` is false".to_owned()),
        None => Err("no long-running service uses the volume".to_owned()),
    };
    backups.truncate(if service.is_ok() { usize::MAX } else { 1 });
    Ok(TestPlan { node, backups, service, command })
}

/// Returns the node for a test of `backups`, whose first is that of a volume in `group`.
fn choose_node(
    view: &View,
    now: Timestamp,
    group: &[Arc<Named>],
    backups: &[SelectedBackup],
    spare: &SpareBytes,
) -> Result<NodeId, String> {
    let size = backups.iter().map(|selected| selected.backup.size).sum();
    let anywhere = Placement { avoid: group.first().and_then(|named| node_of(named)), space: Some((size, spare)), ..Placement::default() };
    let suitable =
        Placement { volumes: group, is_test: true, ..anywhere }.choose(view, now).ok().filter(|node| anywhere.shortfall(*node) == 0);
    let node = suitable.map_or_else(|| anywhere.choose(view, now), Ok)?;
    // A container writes the data of a dump, so there is no exact check before each write.
    if backups[0].backup.method.is_dump() && anywhere.shortfall(node) > 0 {
        return Err(format!("{} has the most free space, but not the {} that the dump needs", hostname(view, node), format_bytes(size)));
    }
    Ok(node)
}
