//! Lists the work that backups require, each item with the time at which it is due.
//!
//! Nothing in the state has happened after the last log entry, so work that follows a later date is due at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::backup::{BackupPolicy, BackupTarget, Operation, Recovery, Repository, Subject};
use cluster_types::{Blob, Named, NamedId, NamedKind, NodeId, NodeLossPolicy, NodeState, Timestamp};

use super::capture::is_dumped;
use super::copies::copy_time;
use super::lists::has_outdated_lists;
use super::lost_images;
use super::retries::retry_time;
use super::volume_problems::found_data;
use crate::base::cadence::Cadence;
use crate::base::node_loss::is_lost;
use crate::queries::backup_policy::{Policies, is_eligible};
use crate::queries::backups::{
    has_survived, predates_recovery, recovery, recovery_time, repositories, repositories_of, repository, targets,
};
use crate::queries::companions::mounted_together;
use crate::queries::file_copies::can_change_node;
use crate::queries::standbys::{copy_holders, set_of};
use crate::queries::users::loss_policies;
use crate::queries::volumes::node_of;
use crate::storage::volume::marks::{is_import_misdated, leave_time, predates_import};

/// The delay before the first backup of a new volume, in which its service can initialize it.
const FIRST_BACKUP_DELAY: Duration = Duration::from_secs(60);
/// The shortest time between two backups of the state, or of the images, that changes cause.
const CHANGE_INTERVAL: Duration = Duration::from_secs(60);
/// The shortest time between two prunes of a repository. A prune reads all of its metadata.
const PRUNE_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
/// How long the locks that a lost cluster has left in the bucket prevent a prune.
const LOCK_LIFETIME: Duration = Duration::from_secs(31 * 60);

/// A piece of work. The first ID is that of the target, unless it says otherwise.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// Backs up a subject.
    BackUp(NamedId, Subject),
    /// Tests the newest backup of a volume.
    Verify(NamedId, Subject),
    /// Deletes the data of expired backups.
    Prune(NamedId, Subject),
    /// Copies the backups of a subject to the hosts that lack them.
    Copy(NamedId, Subject),
    /// Records that the backups of a subject are overdue.
    MarkOverdue(NamedId, Subject),
    /// Restores the images, after a recovery or the loss of a layer.
    RestoreImages(NamedId),
    /// Reads the lists of backups in this target, which a recovery has outdated.
    ReadLists(NamedId),
    /// Restores the volume with this ID, whose node is lost.
    Restore(NamedId),
    /// Copies the services' policy to the labels of the volume with this ID.
    Inherit(NamedId),
}

/// A group of jobs of which only one runs at a time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// The backups of the volumes on a node, other than dumps, which may wait for a long time.
    Node(NodeId),
    /// The restore tests, which are expensive.
    Tests,
    /// The prunes, which run on the leader's host.
    Prunes,
    /// The copies between hosts, whose data passes through the leader.
    Copies,
    /// This job, and those that would repeat it.
    Only(Job),
}

/// Returns the lane of a job.
#[must_use]
pub fn lane(view: &View, job: &Job) -> Lane {
    let shared = match job {
        Job::BackUp(_, Subject::Volume(key)) => {
            view.named_by_name(NamedKind::Volume, key).filter(|named| !is_dumped(view, named)).and_then(|it| node_of(it)).map(Lane::Node)
        }
        Job::Verify(..) => Some(Lane::Tests),
        Job::Prune(..) => Some(Lane::Prunes),
        Job::Copy(..) => Some(Lane::Copies),
        Job::Restore(volume) => {
            view.named(*volume).and_then(|named| Some(Lane::Only(Job::Restore(mounted_together(view, named).first()?.id))))
        }
        Job::BackUp(..) | Job::MarkOverdue(..) | Job::RestoreImages(_) | Job::ReadLists(_) | Job::Inherit(_) => None,
    };
    shared.unwrap_or_else(|| Lane::Only(job.clone()))
}

type Agenda = Vec<(Timestamp, Job)>;

/// Returns all work with its due time, earliest first.
#[must_use]
pub fn agenda(view: &View) -> Agenda {
    let mut agenda = Agenda::new();
    if targets(view).next().is_none() {
        return agenda;
    }
    let (policies, recovery) = (Policies::of(view), recovery(view));
    for volume in view.named_of(NamedKind::Volume, "").filter(|named| is_eligible(named)) {
        let policy = policies.volume(volume).settings;
        agenda.extend(policies.labels_to_inherit(volume).map(|_| (Timestamp::default(), Job::Inherit(volume.id))));
        agenda.extend(restore_time(view, volume, &policy, recovery).map(|at| (at, Job::Restore(volume.id))));
        for (target, settings) in targets(view).filter(|_| recovery.is_none()) {
            add_volume_jobs(&mut agenda, view, target, volume, &policy.clone().or(settings.defaults.clone()));
        }
    }
    for (target, settings) in targets(view) {
        let images = repository(view, target.id, &Subject::Images);
        let is_recovering = settings.recovery == Some(Recovery::RestoringImages);
        let due = is_recovering.then(Timestamp::default).or_else(|| lost_images::restore_time(view, images?));
        agenda.extend(due.map(|at| (at.max(retry_time(view, images, Operation::Restore)), Job::RestoreImages(target.id))));
        if recovery.is_none() {
            add_cluster_jobs(&mut agenda, view, target, settings);
        }
        // The hosts that store backups may not have joined yet.
        if recovery.is_none_or(|stage| stage == Recovery::RestoringVolumes && settings.bucket.is_some()) {
            agenda.extend(has_outdated_lists(view, target.id).then(|| (Timestamp::default(), Job::ReadLists(target.id))));
        }
    }
    let past = |at: Timestamp| at.or_long_ago(view.time());
    for (_, stored) in repositories(view).filter(|(_, stored)| recovery.is_none() && !stored.expired.is_empty()) {
        let at = past(stored.pruned).plus(PRUNE_INTERVAL).max(past(recovery_time(view)).plus(LOCK_LIFETIME));
        agenda.push((at.max(retry_time(view, Some(stored), Operation::Prune)), Job::Prune(stored.target, stored.subject.clone())));
    }
    for (_, stored) in repositories(view).filter(|_| recovery.is_none()) {
        agenda.extend(copy_time(view, stored).map(|at| (at, Job::Copy(stored.target, stored.subject.clone()))));
    }
    agenda.sort();
    agenda
}

fn add_volume_jobs(agenda: &mut Agenda, view: &View, target: &Named, named: &Named, policy: &BackupPolicy) {
    let Some(volume) = named.content.volume().filter(|_| policy.enabled != Some(false)) else { return };
    let subject = Subject::Volume(named.key());
    let stored = repository(view, target.id, &subject);
    let cadence = Cadence::of_backups(policy.schedule.as_deref());
    let past = |at: Timestamp| at.or_long_ago(view.time());
    let (newest, earliest) =
        (stored.and_then(|stored| stored.backups_of(named).next_back()), past(named.meta.created).plus(FIRST_BACKUP_DELAY));
    let due = match newest {
        Some(last) if last.at.is_ahead_of(view.time()) => cadence.after(view.time()).map(|_| view.time()),
        // After a restore, the newest backup has the data that the user gave up.
        Some(last) if last.generation.zip(volume.generation).is_some_and(|(stored, current)| stored != current) => {
            cadence.after(last.at).map(|at| at.min(past(named.meta.updated).plus(FIRST_BACKUP_DELAY)))
        }
        // The import has ended once a task uses the volume again.
        Some(last) if predates_import(last, named) && !is_import_misdated(named, view.time()) => {
            let soon = view.volume_user(named.id).map(|task| task.meta.created.max(last.at).plus(FIRST_BACKUP_DELAY));
            cadence.after(last.at).map(|at| soon.map_or(at, |soon| soon.min(at)))
        }
        Some(last) => cadence.after(last.at),
        None => cadence.after(past(named.meta.created)).map(|at| at.min(earliest).max(past(target.meta.created))),
    };
    let is_reachable = volume.node.and_then(|node| view.node(node)).is_some_and(|node| node.status.state == NodeState::Ready);
    if let Some(at) = due.filter(|_| is_reachable && volume.moving.is_none() && volume.pending.is_none() && !volume.is_missing) {
        agenda.push((at.max(retry_time(view, stored, Operation::Backup)), Job::BackUp(target.id, subject.clone())));
    }
    if let Some(at) = due.and_then(|due| cadence.after(due)).filter(|_| stored.is_none_or(|stored| !stored.is_overdue)) {
        agenda.push((at, Job::MarkOverdue(target.id, subject.clone())));
    }
    if let Some(at) = stored.and_then(|stored| test_time(view, stored, named, policy)) {
        agenda.push((at.max(retry_time(view, stored, Operation::Verify)), Job::Verify(target.id, subject)));
    }
}

/// Returns when the newest backup must be tested. The first backup is tested at once.
fn test_time(view: &View, stored: &Repository, volume: &Named, policy: &BackupPolicy) -> Option<Timestamp> {
    let (newest, cadence) = (stored.backups_of(volume).next_back()?, Cadence::of_tests(policy.verify.as_deref()));
    match stored.backups_of(volume).filter_map(|backup| backup.verified.as_ref()).map(|test| test.at.or_long_ago(view.time())).max() {
        Some(last) => cadence.after(last),
        None => cadence.after(newest.at).map(|_| newest.at.or_long_ago(view.time())),
    }
}

fn add_cluster_jobs(agenda: &mut Agenda, view: &View, target: &Named, settings: &BackupTarget) {
    // The registry already keeps copies of the images on several hosts.
    let subjects = [Some(Subject::State), settings.bucket.as_ref().map(|_| Subject::Images)];
    for subject in subjects.into_iter().flatten() {
        let stored = repository(view, target.id, &subject);
        let due = match stored.and_then(|stored| stored.backups.last()).filter(|last| !last.at.is_ahead_of(view.time())) {
            None => Some(Timestamp::default()),
            Some(last) if last.fingerprint != fingerprint(view, &subject) => {
                // A recovery finds only the backups of the volumes that its state knows.
                let is_new = |it: &Repository| {
                    matches!(it.subject, Subject::Volume(_))
                        && it.backups.first().is_some_and(|first| first.at.or_long_ago(view.time()) > last.at)
                };
                let is_urgent = repositories(view).any(|(_, stored)| stored.target == target.id && is_new(stored));
                Some(if is_urgent { last.at } else { last.at.plus(CHANGE_INTERVAL) })
            }
            Some(last) if subject == Subject::State => Cadence::of_backups(settings.defaults.schedule.as_deref()).after(last.at),
            Some(_) => None,
        };
        agenda.extend(due.map(|at| (at.max(retry_time(view, stored, Operation::Backup)), Job::BackUp(target.id, subject))));
    }
}

/// Returns when a volume on a lost node is restored without a user's request, if ever.
fn restore_time(view: &View, named: &Named, policy: &BackupPolicy, recovery: Option<Recovery>) -> Option<Timestamp> {
    let volume = named.content.volume().filter(|volume| volume.moving.is_none() && can_change_node(view, named))?;
    let node = view.node(volume.node?);
    // Found data or a standby's copy may be newer than the backup, so a user must choose.
    if !is_lost(node) || found_data(view, named).is_some() || !copy_holders(view, named.id).is_empty() {
        return None;
    }
    let subject = Subject::Volume(named.key());
    let has_backup = repositories_of(view, &subject).any(|stored| stored.backups_of(named).next().is_some());
    // After a recovery, the target may have backups that are newer than the recovered state.
    let may_have_backup = policy.enabled != Some(false) && repositories_of(view, &subject).all(|stored| stored.key.is_none());
    let is_lost_for_good = recovery.is_some() && is_unseen(view, named);
    let delay = if is_lost_for_good && (has_backup || may_have_backup) {
        Duration::ZERO
    } else {
        let policies = loss_policies(view, &named.name).into_iter().filter(|_| has_backup);
        let delay = |policy| if let NodeLossPolicy::Restore { after } = policy { Some(after) } else { None };
        policies.filter_map(delay).max()?
    };
    let retry = repositories_of(view, &subject).map(|stored| retry_time(view, Some(stored), Operation::Restore)).max().unwrap_or_default();
    let lost = node.map(|node| node.status.since).or_else(|| leave_time(named));
    // A standby that has failed later gets the same time to return.
    let standby = set_of(view, named.id).and_then(|(_, set)| view.node(set.pair.standby?));
    let lost = lost.max(standby.map(|node| node.status.since));
    Some(lost.map(|at| at.plus(delay)).unwrap_or_default().max(retry))
}

/// Returns whether the recovered cluster has had no sign of a volume's data.
fn is_unseen(view: &View, named: &Named) -> bool {
    node_of(named).and_then(|node| view.node(node)).map_or_else(|| predates_recovery(view, named), |node| !has_survived(node))
}

/// Returns what a recovery has yet to restore. A volume whose restore has failed does not count, because
/// that may never succeed, and `status` reports it.
#[must_use]
pub fn unfinished_recovery(view: &View) -> Option<String> {
    if recovery(view)? == Recovery::RestoringImages {
        return Some("the images".to_owned());
    }
    let policies = Policies::of(view);
    let is_awaited = |named: &&Arc<Named>| {
        let stored: Vec<&Repository> = repositories_of(view, &Subject::Volume(named.key())).collect();
        (node_of(named).is_some() && can_change_node(view, named) && is_unseen(view, named))
            && (policies.volume(named).settings.enabled != Some(false) && found_data(view, named).is_none())
            && !copy_holders(view, named.id).into_iter().filter_map(|node| view.node(node)).any(|node| has_survived(node))
            && stored.iter().all(|stored| stored.failure(Operation::Restore).is_none())
            && (stored.iter().all(|stored| stored.key.is_none()) || stored.iter().any(|stored| stored.backups_of(named).next().is_some()))
    };
    view.named_of(NamedKind::Volume, "").filter(|named| is_eligible(named)).find(is_awaited).map(|named| format!("volume {}", named.name))
}

/// Returns a hash of everything in the state or the images that a recovery must not lose. Tasks and
/// the lists of backups are left out, because a recovered cluster derives them again.
#[must_use]
pub fn fingerprint(view: &View, subject: &Subject) -> u64 {
    let mix = |hash: u64, number: u64| (hash ^ number).wrapping_mul(0x0100_0000_01b3).rotate_left(17);
    if *subject == Subject::Images {
        return image_blobs(view).iter().flat_map(|blob| blob.digest.bytes()).map(u64::from).fold(1, mix);
    }
    use NamedKind::{BackupTarget, Certificate, Channel, Credentials, File, Issuer, Manifest, Routing, Tag, Token, Volume};
    let files = [cluster_types::FileKind::Secret, cluster_types::FileKind::Config].map(File);
    let kinds = [BackupTarget, Certificate, Channel, Credentials, Issuer, Manifest, Routing, Tag, Token, Volume].into_iter().chain(files);
    let named = kinds.flat_map(|kind| view.named_of(kind, "")).map(|named| named.meta.version.0);
    let services = view.services().map(|service| service.spec_version.0);
    let created = view.networks().map(|network| network.meta.created.0).chain(view.nodes().map(|node| node.meta.created.0));
    // Only the state says which hosts have a repository.
    let holders = repositories(view).flat_map(|(_, stored)| &stored.holders).flat_map(|node| node.bits().to_le_bytes()).map(u64::from);
    // Nor does a repository say that a backup has failed its test, or that a user has accepted a smaller size.
    let findings = repositories(view)
        .flat_map(|(_, stored)| stored.backups.iter().filter(|it| it.has_failed_test).map(|it| &it.id).chain(&stored.shrunk_from));
    // A node's version also changes with its status, so its labels are hashed instead.
    let labels = view.nodes().flat_map(|node| node.spec.labels.iter().map(|(key, value)| format!("{} {key}={value}", node.id)));
    let labels = labels.flat_map(String::into_bytes).map(u64::from);
    named
        .chain(services)
        .chain(created)
        .chain(holders)
        .chain(findings.flat_map(|id| id.bytes()).map(u64::from))
        .chain(labels)
        .chain(view.cluster().map(|cluster| cluster.meta.version.0))
        .fold(1, mix)
}

/// Returns the blobs of the images that no external registry has, by digest.
#[must_use]
pub fn image_blobs(view: &View) -> Vec<Blob> {
    let mut sizes = BTreeMap::new();
    for named in view.named_of(NamedKind::Manifest, "") {
        let Some(manifest) = named.content.manifest().filter(|manifest| manifest.origin.is_none()) else { continue };
        sizes.extend(named.name.rsplit_once('@').map(|(_, digest)| (digest, manifest.size)));
        sizes.extend(manifest.blobs.iter().map(|blob| (blob.digest.as_str(), blob.size)));
    }
    sizes.into_iter().map(|(digest, size)| Blob { digest: digest.to_owned(), size }).collect()
}
