//! Enables encryption at rest on clusters that were created without it. That deletes the unencrypted copy of the
//! managers' data from before the upgrade, so this step waits until one day after a node last connected.
//! Operators can enable encryption earlier with `cluster update`.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Change, Cluster, EncryptionConfig, Object, ObjectKey};

use crate::base::draft::Draft;

/// How long the copy is kept.
const DELAY: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) fn step(draft: &mut Draft<'_>) {
    let Some(cluster) = draft.view.cluster().filter(|cluster| cluster.encryption.is_none()) else { return };
    let Some(last) = draft.nodes().map(|node| node.status.since).max() else { return };
    let due = last.plus(DELAY);
    if draft.now < due {
        return draft.wake_any(due);
    }
    let sealed = Cluster { encryption: Some(EncryptionConfig::default()), ..Cluster::clone(cluster) };
    draft.note(ObjectKey::Cluster(cluster.id), "enabling encryption at rest on the managers".to_owned());
    draft.push(Change::Update { object: Object::Cluster(Arc::new(sealed)), expect: cluster.meta.version });
}

#[cfg(test)]
mod tests;
