//! Records a node's description, whose usage by standalone containers changes during a session.

use cluster_api::{FieldError, pb};
use cluster_types::{Change, NodeDescription, NodeStep, StandaloneUsage};

use super::Session;
use crate::node_description;

/// The description of a session's node.
#[derive(Default)]
pub(super) struct HostDescription {
    /// The description as the node reported it.
    reported: Option<NodeDescription>,
    /// The description that was last queued for the log, which may not have reached the state yet.
    queued: Option<NodeDescription>,
}

impl Session {
    /// Handles the description at the start of a session.
    pub(super) fn describe_host(&mut self, mut description: pb::NodeDescription) -> Result<(), FieldError> {
        let usage = description.standalone.take().unwrap_or_default();
        self.host.reported = Some(node_description::parse(description)?);
        self.describe_standalone(usage);
        Ok(())
    }

    /// Handles a report about the node's standalone containers.
    pub(super) fn describe_standalone(&mut self, usage: pb::StandaloneUsage) {
        let Some(reported) = &mut self.host.reported else { return };
        match StandaloneUsage::try_from(usage) {
            Ok(usage) => reported.standalone = usage.bounded(),
            Err(error) => tracing::warn!(node = %self.handle.node, %error, "ignoring an invalid report about standalone containers"),
        }
        self.record_description();
    }

    /// Queues the description if it has changed.
    fn record_description(&mut self) {
        let view = self.core.raft.view();
        let (Some(node), Some(description)) = (view.node(self.handle.node), self.host.reported.clone()) else { return };
        if *self.host.queued.as_ref().unwrap_or(&node.description) != description {
            self.core.reports.push_change(Change::Node(node.id, NodeStep::Describe(description.clone())));
        }
        self.host.queued = Some(description);
    }
}
