//! Test fixtures for this crate.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{DesiredState, ServiceId, TaskAssignment, TaskId, TaskSpec};

/// Returns an assignment for a task of the service `web` with the given desired state.
pub(crate) fn assignment(desired: DesiredState) -> TaskAssignment {
    TaskAssignment {
        task: TaskId::from_bits(1),
        service: ServiceId::from_bits(1),
        service_name: "web".to_owned(),
        slot: 1,
        desired,
        spec: Arc::new(TaskSpec::default()),
        ports: Vec::new(),
        addresses: Vec::new(),
        generic: BTreeMap::new(),
        network_parent: None,
        generations: [].into(),
        replicated: Vec::new(),
        is_autoscaled: false,
    }
}
