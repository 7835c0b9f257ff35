//! Reads what a user could read: `status`, and the records in the volumes and backups that commands list.

use cluster_decide::queries::volumes::node_of;
use cluster_decide::storage::backup::problems;
use cluster_decide::storage::volume::renames::awaits_rename;
use cluster_state::View;
use cluster_types::backup::{BackupRecord, SCRATCH_LABEL, Subject};
use cluster_types::{NamedKind, NodeId};

use crate::host::{Host, Records};
use crate::world::World;

/// Returns the text of each problem.
pub(super) fn status(view: &View) -> Vec<String> {
    problems(view).into_iter().map(|problem| problem.what).collect()
}

/// Returns the listed backups, each with the name of its volume.
pub(super) fn backups(view: &View) -> impl Iterator<Item = (&str, &BackupRecord)> {
    let repositories = view.named_of(NamedKind::BackupRepository, "").filter_map(|named| named.content.repository());
    let named = repositories.filter_map(|it| if let Subject::Volume(name) = &it.subject { Some((name.as_str(), it)) } else { None });
    named.flat_map(|(name, repository)| repository.backups.iter().map(move |backup| (name, backup)))
}

/// Returns whether the directory `name` on a host is the one that the cluster lists under that name.
pub(super) fn is_current(view: &View, host: &Host, name: &str) -> bool {
    view.volumes_named(name).any(|named| node_of(named) == Some(host.node) && !awaits_rename(view, named))
}

impl World {
    pub(super) fn host_of(&self, node: Option<NodeId>) -> Option<&Host> {
        self.hosts.iter().find(|host| Some(host.node) == node)
    }

    /// Returns the name and the records of each listed volume whose directory is in place.
    pub(super) fn live_volumes<'w>(&'w self, view: &'w View) -> impl Iterator<Item = (&'w str, &'w Records)> {
        view.named_of(NamedKind::Volume, "").filter(|named| !named.labels.contains_key(SCRATCH_LABEL)).filter_map(|named| {
            let host = self.host_of(named.content.volume().filter(|volume| volume.pending.is_none())?.node)?;
            Some((named.name.as_str(), &host.volumes.content(&named.name)?.records))
        })
    }

    pub(super) fn backed_up_records(&self, view: &View) -> Records {
        backups(view).filter_map(|(_, backup)| self.context.bucket.get(&backup.id)).flatten().copied().collect()
    }

    /// Returns the records in the listed volumes and backups.
    pub(super) fn listed_records(&self, view: &View) -> Records {
        self.live_volumes(view).flat_map(|(_, records)| records).copied().chain(self.backed_up_records(view)).collect()
    }

    /// Returns the records in the listed backups and on all disks, where the cluster can still find them.
    pub(super) fn surviving_records(&self, view: &View) -> Records {
        let disks = self.hosts.iter().flat_map(|host| [&host.volumes].into_iter().chain(&host.unmounted));
        disks.flat_map(|disk| disk.records()).chain(self.backed_up_records(view)).collect()
    }
}
