//! Derives a *trial* from a service: a copy of its container that runs on scratch volumes, and that
//! can reach neither the network nor any real data. Restore tests and dumps are run in a trial.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::backup::{FailureReason, SCRATCH_LABEL};
use cluster_types::privileges::service_host_access;
use cluster_types::{
    HealthState, Isolation, Logging, Mount, MountKind, Named, NetworkMode, NodeId, NodeLossPolicy, Placement, RequestId, Reservation,
    RestartCondition, RestartPolicy, Service, ServiceId, ServiceMode, ServiceSpec, TaskId, TaskState, Timestamp, VolumeMount,
};

use super::restore::scratch_volume;
use crate::base::node_loss::is_lost;
use crate::queries::users::may_expand_to;

/// How long a trial may wait for its node to accept it.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of the first scratch volume that a trial adds to those with restored data.
const FIRST_EMPTY_VOLUME: u64 = 1_000;

/// A trial's service, and the empty scratch volumes that it needs besides the restored ones.
#[derive(Debug, Clone)]
pub struct Trial {
    /// The spec of the service.
    pub spec: ServiceSpec,
    /// The volumes to create with it.
    pub empty_volumes: Vec<Arc<Named>>,
}

/// Returns a trial of `service` on a node, for the operation `owner`. `scratch` has the name of the
/// scratch volume for each real volume that was restored.
///
/// # Errors
/// Describes why the container cannot be isolated.
pub fn trial(view: &View, service: &Service, owner: RequestId, node: NodeId, scratch: &BTreeMap<String, String>) -> Result<Trial, String> {
    let mut task = service.spec.task.clone();
    let constraint = format!("node.id=={node}").parse().map_err(|_| "the node's ID is not valid")?;
    task.placement = Placement { constraints: vec![constraint], ..Placement::default() };
    task.restart = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    (task.network, task.networks, task.on_node_lost) = (NetworkMode::None, Vec::new(), NodeLossPolicy::Keep);
    (task.reservation, task.generic) = (Reservation::default(), Default::default());
    let (name, container) = (format!("restore-{}", owner.short()), &mut task.container);
    if container.isolation != (Isolation { confinement: container.isolation.confinement.clone(), ..Isolation::default() }) {
        return Err(format!("service {} has access to the host, so a copy of it cannot be isolated", service.spec.name));
    }
    // With this label, the node shows the host's directories in a way that reaches no socket in them.
    let labels = BTreeMap::from([(SCRATCH_LABEL.to_owned(), owner.to_string())]);
    (container.labels, container.logging, container.readiness) = (labels.clone(), Logging::default(), None);
    // A health check may use the service's own name. No other name leads anywhere.
    let aliases = service.spec.task.networks.iter().flat_map(|attachment| &attachment.aliases);
    container.hosts = aliases.chain([&service.spec.name]).map(|own| format!("{own}:127.0.0.1")).collect();
    container.mounts.retain(is_harmless);
    let mut empty_volumes = Vec::new();
    for mount in &mut container.mounts {
        mount.sharing = Default::default();
        let MountKind::Volume(volume) = &mut mount.kind else { continue };
        let has_options =
            view.volumes_named(&volume.name).filter_map(|named| named.content.volume()).any(|known| !known.options.is_empty());
        let name = match scratch.iter().find(|(real, _)| !has_options && may_expand_to(view, &service.spec, &volume.name, real)) {
            Some((_, name)) => name.clone(),
            None => {
                let empty = scratch_volume(owner, FIRST_EMPTY_VOLUME + empty_volumes.len() as u64, node);
                empty_volumes.push_mut(empty).name.clone()
            }
        };
        *volume = VolumeMount { name, no_copy: volume.no_copy, ..VolumeMount::default() };
    }
    if let Some(compose) = &mut container.compose {
        compose
            .mounts
            .retain(|target, _| container.mounts.iter().any(|mount| mount.target == *target) || compose.uploads.contains_key(target));
        (compose.container_prefix, compose.fixed_name, compose.joins) = (name.clone(), String::new(), None);
        (compose.network_names, compose.links, compose.traffic_ports) = Default::default();
        (compose.post_start, compose.pre_stop) = (Vec::new(), Vec::new());
    }
    let spec = ServiceSpec { name, labels, task, mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
    // The node isolates bind mounts by itself.
    let mut without_binds = spec.clone();
    without_binds.task.container.mounts.retain(|mount| !matches!(mount.kind, MountKind::Bind { .. }));
    match service_host_access(&without_binds).first() {
        Some(access) => Err(format!("service {} has {access}, so a copy of it cannot be isolated", service.spec.name)),
        None => Ok(Trial { spec, empty_volumes }),
    }
}

/// The progress of a trial's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrialState {
    /// It is not ready yet.
    Starting,
    /// It is running, and is healthy if it has a health check.
    Ready {
        /// Its task.
        task: TaskId,
        /// Whether it has a health check.
        has_health_check: bool,
    },
    /// It will never be ready, for this reason.
    Failed(FailureReason),
}

/// Returns the progress of the trial with this service.
#[must_use]
pub fn trial_state(view: &View, service: ServiceId, now: Timestamp) -> TrialState {
    let Some(created) = view.service(service).map(|service| service.meta.created) else {
        return TrialState::Failed("its service was removed".into());
    };
    let Some(task) = view.tasks_of_service(service).min_by_key(|task| task.meta.created) else { return TrialState::Starting };
    let health = task.status.health.as_ref();
    if let Some(health) = health.filter(|health| health.state == HealthState::Unhealthy) {
        return TrialState::Failed(FailureReason {
            text: "unhealthy".to_owned(),
            output: health.last_line().unwrap_or_default().to_owned(),
        });
    }
    if task.status.state.is_terminal() {
        let (reason, in_full) = (task.status.reason_without_output(), task.status.reason());
        let output = if in_full == reason { String::new() } else { in_full };
        return TrialState::Failed(FailureReason { text: format!("its container ended ({reason})"), output });
    }
    if task.node.is_some_and(|node| is_lost(view.node(node))) {
        return TrialState::Failed("its node is down".into());
    }
    if let Some(reason) = task.unschedulable_reason().filter(|_| now.since(created) > SCHEDULING_TIMEOUT) {
        return TrialState::Failed(reason.into());
    }
    let is_ready = task.status.state == TaskState::Running && health.is_none_or(|health| health.state == HealthState::Healthy);
    if is_ready { TrialState::Ready { task: task.id, has_health_check: health.is_some() } } else { TrialState::Starting }
}

/// Returns whether a mount gives no way to change the host. A socket can be used even through a
/// read-only mount, and older nodes do not hide sockets.
fn is_harmless(mount: &Mount) -> bool {
    match &mount.kind {
        MountKind::Bind { source } => {
            mount.read_only
                && !source.ends_with(".sock")
                && !["/run", "/var/run"].iter().any(|run| source.starts_with(run) || run.starts_with(source))
        }
        MountKind::Tmpfs { .. } | MountKind::Volume(_) => true,
    }
}
