//! Relates the services of an adopted stack to what they had on their hosts in Docker. The file that Docker ran does not
//! name those hosts, and its relative paths would be uploaded, so either would give a service other data.

use std::path::Path;

use cluster_state::View;
use cluster_types::adoption::Home;
use cluster_types::compose::dns_label;
use cluster_types::constraint::ConstraintKey;
use cluster_types::host_use::{host_dependency, host_paths, mounts_docker_socket, names_hosts};
use cluster_types::stack::ONE_OFF_STACK_LABEL;
use cluster_types::{Constraint, ONE_OFF_LABEL, ServiceSpec, Upload, UploadStorage, stack_of};

use super::adoptions;

/// Returns the stack of a service, or that from which a one-off container was started.
#[must_use]
pub fn stack_or_origin(spec: &ServiceSpec) -> Option<&str> {
    stack_of(&spec.labels).or(spec.labels.get(ONE_OFF_STACK_LABEL).map(String::as_str))
}

/// Returns the homes of a stack's services, each with whether it is that of `spec`, which comes first.
fn homes<'v>(view: &'v View, stack: &str, spec: &ServiceSpec) -> Vec<(bool, &'v Home)> {
    let Some(adoption) = adoptions::of_stack(view, &dns_label(stack)) else { return Vec::new() };
    let own = dns_label(spec.labels.get(ONE_OFF_LABEL).unwrap_or(&spec.name));
    let mut homes = Vec::from_iter(adoption.homes.iter().map(|(name, home)| (dns_label(name) == own, home)));
    homes.retain(|(_, home)| view.nodes().any(|node| node.description.hostname == home.host));
    homes.sort_by_key(|(is_own, _)| !is_own);
    homes
}

/// Completes a new spec of a service of `stack`. Returns a warning if that has changed it.
///
/// # Errors
/// The service would work on a copy of the stack's data.
pub fn complete(view: &View, stack: &str, spec: &mut ServiceSpec) -> Result<Option<String>, String> {
    copy_error(view, stack, spec).map_or_else(|| Ok(keep(view, stack, spec)), Err)
}

/// Constrains a service to the host that has what it needs, unless it names hosts itself.
fn keep(view: &View, stack: &str, spec: &mut ServiceSpec) -> Option<String> {
    if names_hosts(spec) || spec.mode.is_global() {
        return None;
    }
    let homes = homes(view, stack, spec);
    let needed = || Some((homes.iter().find(|(is_own, home)| *is_own || shares_path(home, spec))?.1, host_dependency(spec)?));
    let observed = || {
        let (_, home) = homes.iter().find(|(_, home)| home.is_observed && has_observer(view, &home.host))?;
        Some((*home, "must stay with the container that finds it through the Docker socket".to_owned()))
    };
    let (Home { host, .. }, reason) = needed().or_else(observed)?;
    spec.task.placement.constraints.push(Constraint { key: ConstraintKey::Hostname, equal: true, value: host.clone() });
    let name = spec.labels.get(ONE_OFF_LABEL).unwrap_or(&spec.name);
    Some(format!(
        "{name} stays on {host}, where Docker ran it, because it {reason}; to choose its hosts, give it a constraint on node.hostname"
    ))
}

fn shares_path(home: &Home, spec: &ServiceSpec) -> bool {
    host_paths(spec)
        .map(Path::new)
        .any(|path| home.paths.keys().map(Path::new).any(|other| path.starts_with(other) || other.starts_with(path)))
}

/// Returns whether an adopted service still watches the containers of a host.
fn has_observer(view: &View, host: &str) -> bool {
    let mut observers = view.services().map(|service| &*service.spec).filter(|spec| mounts_docker_socket(spec));
    let is_here = |(is_own, home): &(bool, &Home)| *is_own && home.is_observed && home.host == host;
    observers.any(|spec| stack_of(&spec.labels).is_some_and(|stack| homes(view, stack, spec).iter().any(is_here)))
}

/// Returns the reason if a service would work on an upload of a path that its stack wrote to in Docker. A deploy with
/// `--overwrite` accepts that for the whole stack.
fn copy_error(view: &View, stack: &str, spec: &ServiceSpec) -> Option<String> {
    let (homes, is_one_off) = (homes(view, stack, spec), spec.labels.contains_key(ONE_OFF_LABEL));
    let siblings = || view.services().filter(|other| stack_of(&other.spec.labels) == Some(stack));
    let is_accepted = |upload: &Upload| {
        upload.overwrite_ms > 0 || siblings().any(|other| other.spec.task.container.uploads().any(|(_, it)| it.source == upload.source))
    };
    spec.task.container.uploads().map(|(_, upload)| upload).filter(|it| is_one_off || it.storage != UploadStorage::Private).find_map(
        |upload| {
            let relative = upload.source.trim_start_matches("./").trim_start_matches("../");
            let (path, host) = homes.iter().find_map(|(is_own, home)| {
                let mut written = home.paths.iter().filter(|(_, is_written)| **is_written).map(|(path, _)| path);
                Some((written.find(|path| *is_own && relative == "." || Path::new(path).ends_with(relative))?, &home.host))
            })?;
            (!is_accepted(upload)).then(|| {
                format!(
                    "the stack has its data in {path} on {host}, and the service would get a copy of {0} instead: mount {path}, \
                 or accept the copy with `cluster deploy --overwrite {0}`",
                    upload.source
                )
            })
        },
    )
}

#[cfg(test)]
mod tests;
