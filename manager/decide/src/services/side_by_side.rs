//! Whether two versions of a service can run at the same time.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::host_use::{tying_path, written_paths};
use cluster_types::verdict::Judgment;
use cluster_types::{HostNamespace, MountKind, NetworkMode, Node, Service, ServiceMode, ServiceSpec, UpdateOrder, Version};

use crate::base::constraint;
use crate::base::draft::Draft;
use crate::queries::file_copies;
use crate::queries::sharing::{allows_older_image, data_mounts, shares_data};
use crate::storage::writers::is_deployed_database;

/// Returns why a new task must wait until the one that it replaces has stopped.
pub(crate) fn obstacle(draft: &Draft<'_>, spec: &ServiceSpec) -> Option<String> {
    conflict(draft, spec).or_else(|| lack_of_room(draft, spec))
}

/// Returns whether an update to a spec stops each old task first, whatever room the nodes have.
pub(crate) fn runs_alone(draft: &Draft<'_>, spec: &ServiceSpec) -> bool {
    spec.update.order == UpdateOrder::StopFirst || conflict(draft, spec).is_some()
}

/// Returns the version that a return has left, if the service would go back to it should the return fail.
pub(crate) fn left_rival(judgment: &Judgment) -> Option<Version> {
    judgment.left.as_ref().filter(|left| left.has_served && !judgment.verdict.serves()).map(|left| left.version)
}

/// Returns the spec that a service would get if the judged one failed, and with which that one is therefore compared.
pub(crate) fn rival<'v>(view: &'v View, service: &Service, judgment: &Judgment) -> Option<&'v Arc<ServiceSpec>> {
    view.spec(service.id, left_rival(judgment).or(judgment.fallbacks.last().map(|fallback| fallback.version))?)
}

/// Returns the earlier spec if a container of it may run beside the replicas.
pub(crate) fn comparable<'v>(draft: &Draft<'v>, service: &Service, judgment: &Judgment) -> Option<&'v Arc<ServiceSpec>> {
    let (view, spec) = (draft.view, &service.spec);
    let earlier = rival(view, service, judgment)?;
    let is_data_safe = data_mounts(earlier).next().is_none() || allows_older_image(view, spec);
    let can_overlap = |spec: &ServiceSpec| conflict(draft, spec).is_none() && spec.task.parent().is_none();
    let is_allowed = spec.update.order == UpdateOrder::StartFirst && !spec.mode.is_job() && spec.task.generic.is_empty();
    // The earlier spec may have had another number of replicas, or no policy.
    let earlier_now =
        ServiceSpec { mode: spec.mode, settings: spec.settings.clone(), labels: spec.labels.clone(), ..ServiceSpec::clone(earlier) };
    (is_allowed && is_data_safe && can_overlap(spec) && can_overlap(&earlier_now)).then_some(earlier)
}

/// Returns why two containers of a service would harm each other on one host.
pub(crate) fn conflict(draft: &Draft<'_>, spec: &ServiceSpec) -> Option<String> {
    if let Some((port, _)) = spec.fixed_host_ports().next() {
        return Some(format!("only one task per node can use host port {port}"));
    }
    if let Some(other) = spec.task.sidecar_of() {
        return Some(format!("old and new tasks would bind the same ports in the network of service {other}"));
    }
    let is_default_order = spec.release_policy().is_some_and(|policy| !policy.has_own_order);
    sole_writer(draft, spec, is_default_order).or_else(|| use_of_host(spec).filter(|_| is_default_order))
}

/// A user who has chosen `start-first` accepts two writers on host paths and network shares, unless they are a database's.
fn sole_writer(draft: &Draft<'_>, spec: &ServiceSpec, is_default_order: bool) -> Option<String> {
    let of_volume = |name: &str| format!("only one task at a time can write to volume {name}");
    let of_path = |path: &str| format!("only one task at a time can write to {path}");
    if let Some(copy) = file_copies::first_changed(draft, spec) {
        return Some(of_volume(&copy.name));
    }
    if shares_data(draft.view, spec) {
        return None;
    }
    if let Some(volume) = spec.task.container.writable_volumes().next() {
        return Some(of_volume(&volume.name));
    }
    match &data_mounts(spec).next()?.kind {
        MountKind::Volume(volume) if is_default_order => Some(of_volume(&volume.name)),
        MountKind::Bind { source } if is_default_order => Some(of_path(source)),
        _ => written_paths(spec).next().filter(|_| is_deployed_database(draft.view, spec)).map(of_path),
    }
}

fn use_of_host(spec: &ServiceSpec) -> Option<String> {
    let isolation = &spec.task.container.isolation;
    if spec.task.network == NetworkMode::Host {
        return Some("old and new tasks would bind the same ports in the host's network".to_owned());
    }
    let has_host = isolation.privileged || !isolation.devices.is_empty() || isolation.shares.contains(&HostNamespace::Pid);
    has_host.then(|| "it has access to the host's devices or processes".to_owned())
}

fn lack_of_room(draft: &Draft<'_>, spec: &ServiceSpec) -> Option<String> {
    let placement = &spec.task.placement;
    if placement.max_per_node == 0 {
        return None;
    }
    if let Some(path) = tying_path(spec) {
        return Some(format!("the new task must run on the host that has {path}, where the limit of replicas may leave no room"));
    }
    let ServiceMode::Replicated { replicas } = spec.mode else { return None };
    let takes = |node: &&Arc<Node>| node.is_schedulable() && constraint::is_eligible(node, placement);
    let nodes = u64::try_from(draft.nodes().filter(takes).count()).unwrap_or(u64::MAX);
    let is_full = nodes.saturating_mul(placement.max_per_node) <= replicas;
    is_full.then(|| format!("every node has reached the max replicas per node ({})", placement.max_per_node))
}
