//! Warns of the changes to a service that put the data of its volumes at risk.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{MountKind, Service, ServiceMode, ServiceSpec, stack_of};

use super::rollbacks::removal_warnings;
use crate::storage::writers::{is_database, stores_data};

/// Returns the warnings for a service that gets the spec `new`. `old` is the service, unless it is being created.
#[must_use]
pub fn data_warnings(view: &View, old: Option<&Service>, new: &ServiceSpec) -> Vec<String> {
    let mut warnings = removal_warnings(view, old, new);
    warnings.extend(old.and_then(|old| second_writer(view, &old.spec, new)));
    warnings
}

/// Returns a warning if a database gets a second replica on the same volume.
fn second_writer(view: &View, old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let has_several = |spec: &ServiceSpec| matches!(spec.mode, ServiceMode::Replicated { replicas: 2.. });
    if has_several(old) || !has_several(new) {
        return None;
    }
    let volume = new.task.container.mounts.iter().filter(|mount| stores_data(mount)).find_map(|mount| match &mount.kind {
        MountKind::Volume(volume) if !volume.name.contains("{{") => Some(&volume.name),
        _ => None,
    })?;
    let stack = view.services().filter(|service| stack_of(&service.spec.labels) == stack_of(&new.labels));
    let (stack, name) = (stack.map(|service| (service.spec.name.clone(), Arc::clone(&service.spec))).collect(), &new.name);
    is_database(view, new, &stack).then(|| {
        format!(
            "all replicas of {name} write to the volume {volume}; if it is a database, that corrupts it: cluster service scale {name}=1"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed::{Testbed, with_volume};

    fn warnings(volume: &str, from: u64, to: u64, edit: fn(&mut ServiceSpec)) -> Vec<String> {
        let (mut bed, mut spec) = (Testbed::new(1), with_volume("db", volume));
        edit(&mut spec);
        let with = |replicas| ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..spec.clone() };
        let db = bed.create(1, with(from));
        let view = bed.view();
        data_warnings(&view, Some(view.service(db).unwrap()), &with(to))
    }

    #[test]
    fn a_second_replica_on_the_volume_of_a_database_causes_a_warning() {
        assert!(warnings("data", 1, 2, |_| {})[0].starts_with("all replicas of db write to the volume data;"));
        assert_eq!([(0, 2), (0, 1), (2, 3), (2, 1)].map(|(from, to)| warnings("data", from, to, |_| {}).len()), [1, 0, 0, 0]);
        assert!(warnings("data-{{.Task.Slot}}", 1, 2, |_| {}).is_empty());
        assert!(warnings("data", 1, 2, |spec| spec.task.container.mounts[0].read_only = true).is_empty());
    }
}
