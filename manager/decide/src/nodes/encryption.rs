//! Enables encryption at rest on clusters that were created before the feature existed. Older
//! versions cannot read encrypted data, so this step waits until a downgrade is no longer expected.
//!
//! It waits until one day after a node last connected, whether after an upgrade or for another
//! reason. The step does nothing if encryption is already enabled: new clusters are encrypted from
//! the start, and operators can enable encryption at any time with `cluster update`.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Change, Cluster, EncryptionConfig, FormatVersion, NodeState, Object, ObjectKey};

use crate::base::draft::Draft;

/// How long an upgrade can still be rolled back.
const DOWNGRADE_WINDOW: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) fn step(draft: &mut Draft<'_>) {
    let Some(cluster) = draft.view.cluster().filter(|cluster| cluster.encryption.is_none()) else { return };
    // Wait until every node supports encryption. A node that has never connected has not reported
    // its version, so we wait for it too.
    if draft.nodes().any(|node| !node.supports(FormatVersion::ENCRYPTION) || node.status.state == NodeState::Unknown) {
        return;
    }
    let Some(last) = draft.nodes().map(|node| node.status.since).max() else { return };
    let due = last.plus(DOWNGRADE_WINDOW);
    if draft.now < due {
        return draft.wake_any(due);
    }
    let sealed = Cluster { encryption: Some(EncryptionConfig::default()), ..Cluster::clone(cluster) };
    draft.note(ObjectKey::Cluster(cluster.id), "enabling encryption at rest on the managers".to_owned());
    draft.push(Change::Update { object: Object::Cluster(Arc::new(sealed)), expect: cluster.meta.version });
}

#[cfg(test)]
mod tests;
