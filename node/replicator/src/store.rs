//! The two files with a replicator's state.
//!
//! `record` is synced whenever the record or the pending promotion differs. `leases` is a newer copy that is never
//! synced. It lets a new process continue without freezing the containers, and is ignored if it is damaged or old.

use std::path::PathBuf;
use std::{fs, io};

use cluster_fencing::{Pair, Replica};
use serde::{Deserialize, Serialize};

use crate::durable;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Saved {
    pub(crate) replica: Replica,
    /// The pairing whose newest snapshot must still become the live data. The directories cannot tell, because an
    /// owner that has lost its live data must not silently return to a snapshot.
    pub(crate) promotion: Option<u64>,
}

/// The paths of a replicator's files.
#[derive(Debug, Clone)]
pub struct Store {
    /// A file in an existing directory on a disk.
    pub record: PathBuf,
    /// A file in an existing directory in memory, so that a slow disk does not delay a lease.
    pub leases: PathBuf,
}

impl Store {
    pub(crate) fn load(&self) -> io::Result<Option<Saved>> {
        let mut saved: Saved = match fs::read(&self.record) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => serde_json::from_slice(&text?)?,
        };
        let newer = fs::read(&self.leases).ok().and_then(|text| serde_json::from_slice::<Replica>(&text).ok());
        saved.replica = newer.filter(|newer| newer.pair() == saved.replica.pair()).unwrap_or(saved.replica);
        Ok(Some(saved))
    }

    /// Returns the record that the node has last obeyed.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn pair(&self) -> io::Result<Option<Pair>> {
        Ok(self.load()?.map(|saved| *saved.replica.pair()))
    }

    pub(crate) async fn save(&self, saved: Saved) -> io::Result<()> {
        let (path, text) = (self.record.clone(), serde_json::to_vec(&saved)?);
        cluster_async::spawn_blocking(move || durable::replace(&path, &text)).await?
    }

    pub(crate) fn save_leases(&self, replica: &Replica) {
        let new = self.leases.with_added_extension("new");
        let save = || fs::write(&new, serde_json::to_vec(replica)?).and_then(|()| fs::rename(&new, &self.leases));
        if let Err(error) = save() {
            tracing::debug!(%error, "cannot save a volume's lease");
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_fencing::{Moment, Permit};

    use super::*;

    #[test]
    fn the_record_and_the_order_of_format_27_are_readable() {
        let record = cluster_golden::golden_paths("standby-record.json").remove(0);
        let saved = Store { leases: record.with_extension("absent"), record }.load().unwrap().unwrap();
        let at = |seconds| Moment { boot: 7, uptime: std::time::Duration::from_secs(seconds) };
        assert_eq!(saved.replica.permit(at(101)), Permit::Until(at(110).uptime));
        let order = fs::read(cluster_golden::golden_paths("standby-order.json").remove(0)).unwrap();
        assert_eq!(&serde_json::from_slice::<cluster_types::standby::Order>(&order).unwrap().set.pair, saved.replica.pair());
    }

    #[test]
    fn an_abandoned_order_of_format_27_is_readable() {
        let order = fs::read(cluster_golden::golden_paths("standby-abandoned-order.json").remove(0)).unwrap();
        let order = serde_json::from_slice::<cluster_types::standby::Order>(&order).unwrap();
        assert!(order.is_abandoned && order.set.has_ended());
    }
}
