//! Says in one line how a planned spec is rolled out, and what a failure of it leads to.

use cluster_state::View;
use cluster_types::host_use::tying_path;
use cluster_types::{FailureAction, Lifecycle, ServiceSpec, UpdateOrder};

use crate::Dirty;
use crate::base::draft::Draft;
use crate::base::stale::needs_restart;
use crate::queries::sharing::{allows_older_image, data_mounts};
use crate::schedule;
use crate::services::side_by_side;

/// Describes the updates of a service with this spec. `is_background` is what the deploy says about a job.
#[must_use]
pub fn describe(view: &View, spec: &ServiceSpec, is_background: bool) -> String {
    let lifecycle = match () {
        () if !spec.mode.is_job() => Lifecycle::Server,
        () if spec.schedule.is_some() => Lifecycle::Scheduled,
        () if is_background => Lifecycle::Background,
        () => Lifecycle::Once,
    };
    let dirty = Dirty::default();
    let draft = Draft::new(view, view.time(), 0, &dirty);
    match lifecycle {
        Lifecycle::Once => "runs once for each version, and is never stopped halfway".to_owned(),
        Lifecycle::Background => "runs once for each version, and nothing waits for it".to_owned(),
        Lifecycle::Scheduled => "runs on its schedule".to_owned(),
        Lifecycle::Server | Lifecycle::MayComplete => {
            let parts = [Some(downtime(&draft, spec)), failure(view, spec), single_host(&draft, spec)];
            Vec::from_iter(parts.into_iter().flatten()).join("; ")
        }
    }
}

fn downtime(draft: &Draft<'_>, spec: &ServiceSpec) -> String {
    let current = draft.view.service_by_name(&spec.name).filter(|current| needs_restart(&current.spec, spec));
    let lacks_room = || current.is_some_and(|current| !schedule::fits_beside(draft, current, spec));
    let reason = match spec.update.order {
        UpdateOrder::StopFirst => Some("its order is stop-first".to_owned()),
        UpdateOrder::StartFirst => {
            side_by_side::obstacle(draft, spec).or_else(|| lacks_room().then(|| "no node has room for one more replica".to_owned()))
        }
    };
    let batch = if spec.update.parallelism == 0 { u64::MAX } else { spec.update.parallelism };
    match reason {
        None => "updates without downtime".to_owned(),
        Some(reason) if spec.mode.tasks().is_none_or(|replicas| replicas > batch) => {
            format!("updates without downtime, but with fewer replicas, because {reason}")
        }
        Some(reason) => format!("is down during an update, because {reason}"),
    }
}

fn failure(view: &View, spec: &ServiceSpec) -> Option<String> {
    let has_data = data_mounts(spec).next().is_some() && spec.release_policy().is_some();
    Some(match spec.update.failure_action {
        FailureAction::Pause => "a failed update is paused, not undone".to_owned(),
        FailureAction::Continue => "a failed update continues, and is not undone".to_owned(),
        FailureAction::Rollback if !has_data => return None,
        FailureAction::Rollback if allows_older_image(view, spec) => "an undoing may start the older image on its data".to_owned(),
        FailureAction::Rollback => "an undoing keeps an image that has written to its data (x-older-image)".to_owned(),
    })
}

fn single_host(draft: &Draft<'_>, spec: &ServiceSpec) -> Option<String> {
    let replicas = spec.mode.tasks().filter(|replicas| *replicas > 1)?;
    let is_common = |name: &str| {
        let is_per_node = draft.view.volumes_named(name).any(|named| named.content.volume().is_some_and(|volume| volume.each_node));
        !name.is_empty() && !name.contains("{{.Task.") && !name.contains("{{.Node.") && !is_per_node
    };
    let volumes = spec.task.container.volumes().filter(|volume| cluster_types::volume::is_node_local(&volume.options) && !volume.is_copy());
    let reason = match volumes.map(|volume| &volume.name).find(|name| is_common(name)) {
        Some(name) => format!(", which has volume {name}"),
        None if schedule::eligible_nodes(draft, spec) == 1 => String::new(),
        None => {
            let node_of = |slot: u64| crate::queries::host_ties::own_node(draft.view, spec, slot);
            let path = tying_path(spec).filter(|_| node_of(1).is_some() && (2..=replicas).all(|slot| node_of(slot) == node_of(1)))?;
            format!(", which has {path}")
        }
    };
    Some(format!("all {replicas} replicas share one host{reason}"))
}
