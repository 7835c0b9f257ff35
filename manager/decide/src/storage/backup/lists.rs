//! Keeps the state's lists of backups in line with the repositories. After a recovery, a list can lack
//! later backups and name expired ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::backup::{BackupRecord, BackupTarget, Repository, Subject};
use cluster_types::{Change, Named, NamedContent, NamedId, NodeId, NodeState, Object};

use crate::queries::backups::{repositories, repositories_of, targets};
use crate::queries::companions::mounted_together;

/// Returns the changes after which the lists in the `outdated` targets are read again.
#[must_use]
pub fn forget_lists(view: &View, outdated: impl Fn(&BackupTarget) -> bool) -> Vec<Change> {
    let is_outdated = |stored: &Repository| targets(view).any(|(named, target)| named.id == stored.target && outdated(target));
    let forget = |(named, stored): (&Arc<Named>, &Repository)| {
        update_content(
            named,
            NamedContent::BackupRepository(Box::new(Repository { key: None, complete: BTreeSet::new(), ..stored.clone() })),
        )
    };
    repositories(view).filter(|(_, stored)| stored.key.is_some() && is_outdated(stored)).map(forget).collect()
}

/// Returns whether the state has ever gone back to an earlier one.
#[must_use]
pub fn was_recovered(view: &View) -> bool {
    view.cluster().is_some_and(|cluster| cluster.incarnation > 0)
}

/// Returns whether a recovery has left lists in a target that have yet to be read.
pub(super) fn has_outdated_lists(view: &View, target: NamedId) -> bool {
    was_recovered(view)
        && repositories(view).any(|(_, stored)| stored.target == target && stored.key.is_none() && !stored.backups.is_empty())
}

/// Returns whether a record lists a snapshot, or has let it expire.
#[must_use]
pub fn is_known(stored: &Repository, id: &str) -> bool {
    stored.expired.contains(id) || stored.backups.iter().any(|backup| backup.id == id)
}

/// Returns the other subjects that a restore of `subject` can include. `volume` is its volume, unless that was removed.
#[must_use]
pub fn restored_with(view: &View, subject: &Subject, volume: Option<NamedId>) -> BTreeSet<Subject> {
    let mounted = volume.and_then(|id| view.named(id)).map(|named| mounted_together(view, named)).unwrap_or_default();
    let instants: BTreeSet<_> = repositories_of(view, subject).flat_map(|stored| &stored.backups).map(|backup| backup.at).collect();
    let captured = repositories(view).filter(|(_, stored)| stored.backups.iter().any(|backup| instants.contains(&backup.at)));
    let all = mounted.iter().map(|named| Subject::Volume(named.key())).chain(captured.map(|(_, stored)| stored.subject.clone()));
    all.filter(|other| other != subject).collect()
}

/// Returns the change that replaces the content of a named object, unless that has changed.
#[must_use]
pub fn update_content(named: &Named, content: NamedContent) -> Change {
    Change::Update { object: Object::Named(Arc::new(Named { content, ..named.clone() })), expect: named.meta.version }
}

/// Returns the nodes that may have a copy of a repository, but are not ready. Until its list has been read,
/// the record may name the wrong nodes.
#[must_use]
pub fn absent_holders(view: &View, stored: &Repository) -> Vec<NodeId> {
    let may_hold = |id: &NodeId| stored.holders.contains(id) || (stored.key.is_none() && !stored.holders.is_empty());
    view.nodes().filter(|node| node.status.state != NodeState::Ready).map(|node| node.id).filter(may_hold).collect()
}

/// Returns the backups to record for a repository whose reachable copies have the `listed` ones. Those
/// copies may have missed the last backups, which stay on record while their host is absent.
#[must_use]
pub fn complete_list(view: &View, stored: &Repository, mut listed: Vec<BackupRecord>) -> Vec<BackupRecord> {
    if stored.key.is_some() && !stored.holders.is_empty() {
        // This list is read only for additions. A host that counts as ready may have failed to respond.
        listed.retain(|backup| !is_known(stored, &backup.id));
        listed.extend(stored.backups.iter().cloned());
    } else if !absent_holders(view, stored).is_empty() {
        let newest = listed.iter().map(|backup| backup.at).max();
        listed.extend(stored.backups.iter().filter(|backup| Some(backup.at) > newest).cloned());
    }
    listed
}
