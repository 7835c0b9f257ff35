//! What the services of a preview may not share with other stacks, for every user and every request.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::Preview;
use cluster_types::{Change, MountKind, NetworkMode, Object, ServiceSpec, TokenLimits};

use crate::planning::release::Refusal;
use crate::planning::scope::Scope;
use crate::queries::ownership::stack_of_spec;
use crate::queries::releases::{preview, previews_recorded_by};
use crate::storage::writers::stores_data;

/// Describes what a service of the preview `stack` would share with other stacks or with the hosts.
pub(super) fn shared(view: &View, stack: &str, project: &str, spec: &ServiceSpec) -> Vec<String> {
    let stacks = vec![stack.to_owned(), Preview::variables_of(project)];
    let domains = spec.routes.iter().map(|route| route.host.clone()).collect();
    let mut found = Scope::new(view, Some(Arc::new(TokenLimits { stacks, domains, ..TokenLimits::default() }))).outside(spec);
    for mount in &spec.task.container.mounts {
        match &mount.kind {
            MountKind::Bind { source } if stores_data(mount) => found.push(format!("the host's directory {source}")),
            MountKind::Volume(volume) if !volume.options.is_empty() => found.push(format!("the driver options of volume {}", volume.name)),
            MountKind::Bind { .. } | MountKind::Volume(_) | MountKind::Tmpfs { .. } => {}
        }
    }
    found.extend((spec.task.network == NetworkMode::Host).then(|| "the host's network".to_owned()));
    found
}

/// Describes the ports and host names that a deploy would have removed or renamed.
fn foreign_addresses(stack: &str, spec: &ServiceSpec) -> Vec<String> {
    let is_own = |host: &str| host.trim_start_matches("*.").strip_prefix(stack).is_some_and(|rest| rest.starts_with(['.', '-']));
    let hosts = spec.routes.iter().flat_map(|route| route.certificates.iter().chain([&route.host])).filter(|host| !is_own(host));
    let ports = spec.ports.iter().map(|port| format!("a published port for its port {}", port.target));
    hosts.map(|host| format!("the host name {host}, which does not begin with {stack}")).chain(ports).collect()
}

/// Checks a service that is created in a preview or updated there, other than by the preview's deploy.
///
/// # Errors
/// The service would begin to share something with other stacks.
pub fn check_service(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    let Some((named, record)) = stack_of_spec(spec).and_then(|stack| preview(view, stack)) else { return Ok(()) };
    let (stack, project) = (named.name.as_str(), record.project.as_str());
    let violations = |spec: &ServiceSpec| [shared(view, stack, project, spec), foreign_addresses(stack, spec)].concat();
    // Another stack may have come to use the same object since, and that must not prevent every update.
    let stored = view.service_by_name(&spec.name).filter(|old| stack_of_spec(&old.spec) == Some(stack));
    let known = stored.map(|old| violations(&old.spec)).unwrap_or_default();
    let Some(what) = violations(spec).into_iter().find(|what| !known.contains(what)) else { return Ok(()) };
    Err(Refusal::new(
        format!("service {} is in the preview {stack}, which shares nothing with other stacks, so it may not use {what}", spec.name),
        format!("give it the preview's own objects: cluster deploy -p {project} --preview {stack}, or cluster run -p {stack} SERVICE"),
    ))
}

/// Applies [`check_service`] to all services that changes write. [`super::record`] has checked those of a deploy.
///
/// # Errors
/// A service would begin to share something with other stacks.
pub fn check_changes(view: &View, changes: &[Change]) -> Result<(), Refusal> {
    if previews_recorded_by(changes).next().is_some() {
        return Ok(());
    }
    changes.iter().try_for_each(|change| match change {
        Change::Create(Object::Service(service)) | Change::Update { object: Object::Service(service), .. } => {
            check_service(view, &service.spec)
        }
        _ => Ok(()),
    })
}
