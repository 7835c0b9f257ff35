//! Enables encryption at rest on clusters that predate it, once a downgrade to a version that
//! cannot read encrypted data is no longer expected.
//!
//! That is one day after the last node was upgraded or reconnected for any other reason. New
//! clusters are encrypted from the start, and operators can enable encryption at any time
//! (`cluster update`). In both cases this step does nothing.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::{Change, Cluster, EncryptionConfig, FormatVersion, NodeState, Object, ObjectKey};

use crate::draft::Draft;

/// How long an upgrade can still be rolled back.
const DOWNGRADE_WINDOW: Duration = Duration::from_secs(24 * 60 * 60);

pub(crate) fn step(draft: &mut Draft<'_>) {
    let Some(cluster) = draft.view.cluster().filter(|cluster| cluster.sealing.is_none()) else { return };
    // A node that has never connected has not reported its version.
    if draft.nodes().any(|node| !node.supports(FormatVersion::ENCRYPTION) || node.status.state == NodeState::Unknown) {
        return;
    }
    let Some(last) = draft.nodes().map(|node| node.status.since).max() else { return };
    let due = last.plus(DOWNGRADE_WINDOW);
    if draft.now < due {
        return draft.wake_any(due);
    }
    let sealed = Cluster { sealing: Some(EncryptionConfig::default()), ..Cluster::clone(cluster) };
    draft.note(ObjectKey::Cluster(cluster.id), "enabling encryption at rest on the managers".to_owned());
    draft.push(Change::Update { object: Object::Cluster(Arc::new(sealed)), expect: cluster.meta.version });
}

#[cfg(test)]
mod tests;
