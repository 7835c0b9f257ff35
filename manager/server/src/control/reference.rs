//! Resolves a user's reference to an object: an id, a name or an id prefix.
//!
//! As in Docker, a full id takes precedence over a name, and a name over a prefix. An ambiguous
//! reference is an error that lists the candidates. An object outside the caller's scope does not exist for it.

use std::sync::Arc;

use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_state::View;
use cluster_types::{Named, NamedContent, NamedKind, Network, Node, NodeState, Service, Task, TaskId};

use crate::scope;

/// The maximum number of candidates listed for an ambiguous reference.
const MAX_CANDIDATES: usize = 5;
/// The maximum length of a reference that is repeated in an error, in characters.
const MAX_REFERENCE_CHARS: usize = 128;

/// Finds a service by id, name, the name that it would have in Swarm, or unique id prefix.
pub(crate) fn service<'v>(view: &'v View, reference: &str) -> Result<&'v Arc<Service>, ApiError> {
    let reference = Reference { noun: "service", text: reference };
    let whole = reference.text.parse().ok().and_then(|id| view.service(id)).or_else(|| view.service_by_name(reference.text));
    let is_in_swarm = |service: &&Arc<Service>| service.spec.swarm_name().is_some_and(|name| name == reference.text);
    let whole = whole.or_else(|| reference.text.contains('_').then(|| view.services().find(is_in_swarm))?);
    let own = scope::of(view);
    let is_own = |service: &&Arc<Service>| own.has_spec(&service.spec);
    match whole.filter(is_own) {
        Some(service) => Ok(service),
        None => reference.single_match(view.services_by_prefix(reference.prefix()?).filter(is_own), |service| service.id.short()),
    }
}

/// Finds a network by id, name or unique id prefix.
pub(crate) fn network<'v>(view: &'v View, reference: &str) -> Result<&'v Arc<Network>, ApiError> {
    let reference = Reference { noun: "network", text: reference };
    let whole = reference.text.parse().ok().and_then(|id| view.network(id)).or_else(|| view.network_by_name(reference.text));
    let candidate = |network: &Arc<Network>| format!("{} ({})", network.id.short(), network.spec.name);
    let own = scope::of(view);
    match whole.filter(|network| own.has_network(network)) {
        Some(network) => Ok(network),
        None => reference.single_match(view.networks_by_prefix(reference.prefix()?).filter(|it| own.has_network(it)), candidate),
    }
}

/// Finds a named object of a kind by id, name or unique id prefix.
pub(crate) fn named<'v>(view: &'v View, kind: NamedKind, text: &str) -> Result<&'v Arc<Named>, ApiError> {
    let reference = Reference { noun: kind.noun(), text };
    let by_id = || text.parse().ok().and_then(|id| view.named(id)).filter(|named| named.content.kind() == kind);
    let own = scope::of(view);
    let is_visible = |named: &&Arc<Named>| kind == NamedKind::BackupTarget || own.has_named(named);
    match by_id().or_else(|| view.named_by_name(kind, text)).filter(is_visible) {
        Some(named) => Ok(named),
        None => reference.single_match(view.named_by_prefix(kind, reference.prefix()?).filter(is_visible), |named| {
            format!("{} ({})", named.id.short(), named.name)
        }),
    }
}

/// Returns the named objects of a kind that the caller may see, from a page token on.
pub(crate) fn all_named<'v>(view: &'v View, kind: NamedKind, after: &str) -> impl Iterator<Item = &'v Arc<Named>> + use<'v> {
    let own = scope::of(view);
    view.named_of(kind, after).filter(move |named| kind == NamedKind::BackupTarget || own.has_named(named))
}

/// Finds a volume by name, id or unique id prefix. The form `data@w1` selects the volume `data` on
/// node `w1`. For a per-node volume, this picks that node's instance. Any other volume matches only
/// if its data is on that node.
pub(crate) fn volume<'v>(view: &'v View, text: &str) -> Result<&'v Arc<Named>, ApiError> {
    let own = scope::of(view);
    let volumes = |name| view.volumes_named(name).filter(|named| own.has_named(named));
    if let Some((name, host)) = text.split_once('@') {
        let node = node(view, host)?.id;
        let is_there = |named: &&Arc<Named>| matches!(&named.content, NamedContent::Volume(volume) if volume.node == Some(node));
        return volumes(name).find(is_there).ok_or_else(|| ApiError::not_found("volume", text));
    }
    let found: Vec<&Arc<Named>> = volumes(text).take(2).collect();
    match found.as_slice() {
        [] => named(view, NamedKind::Volume, text).map_err(|error| mention_standalone_volume(view, text, error)),
        [one] => Ok(one),
        _ => {
            let error = ApiError::new(ApiErrorKind::Invalid, code::AMBIGUOUS, format!("several nodes have a volume named `{text}`"));
            Err(error.hint(format!("specify the node as {text}@HOSTNAME; `cluster volume ls` lists all volumes")))
        }
    }
}

/// Explains why a volume that `cluster volume ls` lists is not found.
pub(crate) fn mention_standalone_volume(view: &View, name: &str, error: ApiError) -> ApiError {
    if !scope::of(view).has_name(name) {
        return error;
    }
    if let Some(host) = view.nodes().find(|node| node.found_volumes.contains(name)).map(|node| &node.description.hostname) {
        return error.hint(format!("{host} has data under that name; to manage it, first run: cluster volume create --node {host} {name}"));
    }
    let Some(node) = view.nodes().find(|node| node.description.standalone.volumes.contains(name)) else { return error };
    let host = &node.description.hostname;
    let message =
        format!("{}: the volume on {host} belongs to standalone containers, so manage it there with `docker volume`", error.message);
    ApiError { message, ..error }
}

/// Finds a node like [`unambiguous_node`]. A host that has joined again takes precedence over its
/// earlier nodes, which are down.
pub(crate) fn node<'v>(view: &'v View, reference: &str) -> Result<&'v Arc<Node>, ApiError> {
    let mut live = view.nodes_by_hostname(reference).filter(|node| node.status.state == NodeState::Ready);
    let are_others_down =
        |found: &&Arc<Node>| view.nodes_by_hostname(reference).all(|node| node.id == found.id || node.status.state == NodeState::Down);
    unambiguous_node(view, reference).or_else(|error| live.next().filter(are_others_down).ok_or(error))
}

/// Finds a node by id, hostname or unique id prefix.
pub(crate) fn unambiguous_node<'v>(view: &'v View, reference: &str) -> Result<&'v Arc<Node>, ApiError> {
    let reference = Reference { noun: "node", text: reference };
    if let Some(node) = reference.text.parse().ok().and_then(|id| view.node(id)) {
        return Ok(node);
    }
    let candidate = |node: &Arc<Node>| format!("{} ({} at {})", node.id.short(), node.description.hostname, node.address());
    match reference.single_match(view.nodes_by_hostname(reference.text), candidate) {
        Err(error) if error.kind == ApiErrorKind::NotFound => reference.single_match(view.nodes_by_prefix(reference.prefix()?), candidate),
        found => found,
    }
}

/// Finds a task by id, unique id prefix or name: `web.3` (the newest task in that slot),
/// `web.<node>` for a global service, or `web.3.<id>`.
pub(crate) fn task<'v>(view: &'v View, reference: &str) -> Result<&'v Arc<Task>, ApiError> {
    let reference = Reference { noun: "task", text: reference };
    let whole = reference.text.parse().ok().and_then(|id: TaskId| view.task(id)).or_else(|| task_by_name(view, reference.text));
    let own = scope::of(view);
    match whole.filter(|task| own.has_task(task)) {
        Some(task) => Ok(task),
        None => reference.single_match(view.tasks_by_prefix(reference.prefix()?).filter(|task| own.has_task(task)), |task| task.id.short()),
    }
}

/// The result of resolving a reference that may be a service or a task.
pub(crate) enum ServiceOrTask<'v> {
    Service(&'v Arc<Service>),
    Task(&'v Arc<Task>),
}

/// Finds a service (`web`), or else a task (`web.3`).
pub(crate) fn service_or_task<'v>(view: &'v View, reference: &str) -> Result<ServiceOrTask<'v>, ApiError> {
    match service(view, reference) {
        Err(error) if error.kind == ApiErrorKind::NotFound => {}
        found => return found.map(ServiceOrTask::Service),
    }
    match task(view, reference) {
        Err(error) if error.kind == ApiErrorKind::NotFound => Err(ApiError::not_found("service or task", reference)),
        found => found.map(ServiceOrTask::Task),
    }
}

/// Finds a task by name. Service names are DNS labels, so the first dot ends the service name.
fn task_by_name<'v>(view: &'v View, name: &str) -> Option<&'v Arc<Task>> {
    let (name, rest) = name.split_once('.')?;
    let service = view.service_by_name(name)?.id;
    if let Some((_, id)) = rest.split_once('.') {
        return id.parse().ok().and_then(|id| view.task(id)).filter(|task| task.service == service);
    }
    let newest =
        |left: &&Arc<Task>, right: &&Arc<Task>| (left.should_run(), left.meta.created).cmp(&(right.should_run(), right.meta.created));
    if let Some(slot) = rest.parse().ok().filter(|slot| *slot > 0) {
        return view.tasks_of_slot(service, slot).max_by(newest);
    }
    let node = node(view, rest).ok()?.id;
    view.tasks_of_slot(service, 0).filter(|task| task.node == Some(node)).max_by(newest)
}

/// A user's reference and the kind of object that it should refer to.
#[derive(Clone, Copy)]
struct Reference<'a> {
    noun: &'static str,
    text: &'a str,
}

impl<'a> Reference<'a> {
    /// Returns the text as an id prefix. An empty reference matches nothing rather than everything.
    fn prefix(self) -> Result<&'a str, ApiError> {
        if self.text.is_empty() { Err(self.not_found()) } else { Ok(self.text) }
    }

    /// Returns the only match, or an error if there are none or several.
    fn single_match<'v, T>(
        self,
        matches: impl Iterator<Item = &'v Arc<T>>,
        name: impl Fn(&Arc<T>) -> String,
    ) -> Result<&'v Arc<T>, ApiError> {
        let found: Vec<&Arc<T>> = matches.take(MAX_CANDIDATES).collect();
        match found.as_slice() {
            [] => Err(self.not_found()),
            [one] => Ok(one),
            several => {
                let candidates: Vec<String> = several.iter().map(|one| name(one)).collect();
                let message =
                    format!("`{}` is ambiguous because it matches several {}s: {}", self.truncated(), self.noun, candidates.join(", "));
                Err(ApiError::new(ApiErrorKind::Invalid, code::AMBIGUOUS, message).hint("use a longer id prefix"))
            }
        }
    }

    fn not_found(self) -> ApiError {
        ApiError::not_found(self.noun, &self.truncated())
    }

    fn truncated(self) -> String {
        self.text.chars().take(MAX_REFERENCE_CHARS).collect()
    }
}
