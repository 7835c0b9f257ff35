//! Previews: temporary copies of a project that share nothing with it, and that the leader removes with their
//! data when they expire.

mod isolation;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::backup::POLICY_LABEL;
use cluster_types::release::Preview;
use cluster_types::route::{ANY_HOST, Middleware};
use cluster_types::scaling::{AUTOSCALE_LABEL, SLEEP_LABEL};
use cluster_types::{
    Author, Change, FileKind, IdStream, Meta, MountKind, Named, NamedContent, NamedId, NamedKind, NetworkMode, Object, ObjectKey, Protocol,
    Route, STACK_LABEL, Scheme, ServiceMode, ServiceSpec, Timestamp, limits, stack_of,
};

use super::release::Refusal;
use super::stack::{Plan, StackSpec};
use crate::queries::ownership::{stack_of_named, stack_of_spec};
use crate::queries::releases::preview;
use crate::queries::users::services_using;
use crate::storage::writers::stores_data;

pub use isolation::{check_changes, check_service};

/// The most previews that a cluster has at once.
const MAX_PREVIEWS: usize = 200;

/// How a stack is deployed as a preview.
#[derive(Debug, Clone)]
pub struct PreviewOptions {
    /// The project of which it is a preview.
    pub project: String,
    /// How long it stays from now on.
    pub life: Duration,
    /// The domain of its host names, or empty to put them below the hosts of its routes.
    pub domain: String,
    /// The idle time after which its containers sleep.
    pub sleep_after: String,
}

/// Checks that a deploy neither turns a stack into a preview, whose data would then expire, nor the reverse.
///
/// # Errors
/// The name belongs to something else.
pub fn check_name(view: &View, stack: &str, options: Option<&PreviewOptions>) -> Result<(), Refusal> {
    let other_name = || "choose another name for the preview".to_owned();
    match (preview(view, stack).map(|(_, preview)| preview), options) {
        (None, None) => Ok(()),
        (Some(old), _) if old.is_closing => {
            let hint = "try again in a moment; if a node with its data is down, use another name until that node returns".to_owned();
            Err(Refusal::new(format!("the preview {stack} is being removed"), hint))
        }
        (Some(_), None) => Err(Refusal::new(format!("{stack} is a preview"), format!("update it with: cluster deploy --preview {stack}"))),
        (Some(old), Some(new)) if old.project == new.project => Ok(()),
        (Some(old), Some(_)) => Err(Refusal::new(format!("{stack} is a preview of another project, {}", old.project), other_name())),
        (None, Some(new)) if stack == new.project || Preview::is_for_variables(stack) || is_in_use(view, stack) => {
            Err(Refusal::new(format!("{stack} is the name of a stack that is no preview, or of its volumes or variables"), other_name()))
        }
        (None, Some(_)) if view.named_of(NamedKind::Preview, "").count() >= MAX_PREVIEWS => Err(Refusal::new(
            format!("the limit of {MAX_PREVIEWS} previews has been reached"),
            "remove one: cluster down --preview NAME".to_owned(),
        )),
        (None, Some(_)) => Ok(()),
    }
}

fn is_in_use(view: &View, stack: &str) -> bool {
    let has_name = |name: &str| name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'));
    view.services().any(|service| stack_of_spec(&service.spec) == Some(stack))
        || view.named_of(NamedKind::Volume, "").any(|named| stack_of_named(named) == Some(stack) || has_name(&named.name))
        || view.nodes().flat_map(|node| &node.found_volumes).any(|name| has_name(name))
        || view.named_of(FileKind::Secret.into(), "").any(|named| named.variable().is_some_and(|(owner, _)| owner == stack))
}

impl StackSpec {
    /// Gives the services their own host names, one replica each and no published ports. Returns warnings.
    ///
    /// # Errors
    /// A route has no host name that the preview's name can be put in front of.
    pub fn make_preview(&mut self, options: &PreviewOptions) -> Result<Vec<String>, Refusal> {
        let is_routed = self.services.iter().any(|service| !service.spec.routes.is_empty());
        if !is_routed && !options.domain.is_empty() {
            self.services.iter_mut().for_each(|service| route_first_port(&mut service.spec));
        }
        let mut hosts = self.host_names(options)?;
        for service in &self.services {
            hosts.extend(
                service.networks.iter().flat_map(|network| &network.aliases).map(|alias| (alias.clone(), service.spec.name.clone())),
            );
        }
        let needed = Vec::from_iter(self.services.iter().flat_map(|service| service.spec.dependencies()).map(str::to_owned));
        for service in &mut self.services {
            let spec = &mut service.spec;
            rename_routes(spec, &hosts);
            spec.ports.clear();
            spec.labels.remove(AUTOSCALE_LABEL);
            if let ServiceMode::Replicated { replicas } = &mut spec.mode {
                *replicas = (*replicas).min(1).max(u64::from(!spec.routes.is_empty()));
            }
            // Nothing would wake a worker, which only opens connections.
            let is_woken = !spec.routes.is_empty() || needed.contains(&spec.name);
            if is_woken && !spec.mode.is_job() && spec.task.network == NetworkMode::Default {
                spec.task.container.labels.entry(SLEEP_LABEL.to_owned()).or_insert_with(|| options.sleep_after.clone());
            }
        }
        let has_url = self.services.iter().flat_map(|service| &service.spec.routes).any(|route| !route.is_internal);
        let warning = "the preview has no URL, because it gets no published ports: give a service a route, or pass --domain";
        Ok(Vec::from_iter((!has_url).then(|| warning.to_owned())))
    }

    /// Returns the preview's host name for each one in the routes. Under a domain, the first gets the shortest.
    fn host_names(&self, options: &PreviewOptions) -> Result<BTreeMap<String, String>, Refusal> {
        let (name, domain) = (&self.name, &options.domain);
        let mut routes = Vec::from_iter(self.services.iter().flat_map(|service| &service.spec.routes));
        routes.sort_by_key(|route| (route.is_internal, route.host.len()));
        let mut hosts = BTreeMap::new();
        for host in routes.into_iter().map(|route| &route.host) {
            let new = match host.strip_prefix("*.") {
                _ if hosts.contains_key(host) => continue,
                _ if !domain.is_empty() && hosts.is_empty() => format!("{name}.{domain}"),
                _ if !domain.is_empty() => {
                    let label = host.trim_start_matches(['*', '.']).split('.').next().unwrap_or_default();
                    let label: String = format!("{name}-{label}").chars().take(limits::MAX_NAME_LENGTH - 3).collect();
                    let mut names = (1..).map(|n| if n == 1 { label.trim_end_matches('-').to_owned() } else { format!("{label}-{n}") });
                    names
                        .find_map(|label| Some(format!("{label}.{domain}")).filter(|new| hosts.values().all(|taken| taken != new)))
                        .unwrap_or_default()
                }
                _ if host == ANY_HOST || host.parse::<IpAddr>().is_ok() => {
                    return Err(Refusal::new(
                        format!("the route for {host} has no domain for a preview"),
                        "pass one with --domain".to_owned(),
                    ));
                }
                Some(rest) => format!("*.{name}.{rest}"),
                None => format!("{name}.{host}"),
            };
            hosts.insert(host.clone(), new);
        }
        Ok(hosts)
    }

    /// Turns the backups of the volumes off, and marks each as the preview's own. Call this after the volumes are named.
    pub fn mark_preview_volumes(&mut self) {
        self.services.iter_mut().for_each(|service| mark_volumes(&mut service.spec, &self.name));
    }
}

/// Does for a single service what a deploy does for the volumes of a preview, if the service is in one.
pub fn mark_volumes_if_preview(view: &View, spec: &mut ServiceSpec) {
    if let Some((named, _)) = stack_of_spec(spec).and_then(|stack| preview(view, stack)) {
        mark_volumes(spec, &named.name);
    }
}

fn mark_volumes(spec: &mut ServiceSpec, preview: &str) {
    spec.settings.backups.clear();
    spec.settings.standbys.clear();
    for mount in &mut spec.task.container.mounts {
        if let MountKind::Volume(volume) = &mut mount.kind
            && !volume.name.is_empty()
        {
            volume.labels.extend([(POLICY_LABEL.to_owned(), "false".to_owned()), (STACK_LABEL.to_owned(), preview.to_owned())]);
        }
    }
}

fn route_first_port(spec: &mut ServiceSpec) {
    let port =
        spec.ports.iter().find(|port| port.protocol == Protocol::Tcp).filter(|_| !spec.task.container.mounts.iter().any(stores_data));
    spec.routes.extend(port.map(|port| Route { port: port.target, ..Route::new(Scheme::Http, &spec.name) }));
}

/// Traefik's labels have been converted, and would bring the original host names back.
fn rename_routes(spec: &mut ServiceSpec, hosts: &BTreeMap<String, String>) {
    let rename = |host: &mut String| *host = hosts.get(host).unwrap_or(host).clone();
    for route in &mut spec.routes {
        rename(&mut route.host);
        (route.certificates, route.label) = (Vec::new(), None);
        for middleware in &mut route.chain.0 {
            if let Middleware::ForwardAuth(target, _) | Middleware::ErrorPage(target, _) = middleware {
                rename(&mut target.host);
            }
        }
    }
    for labels in [&mut spec.labels, &mut spec.task.container.labels] {
        labels.retain(|key, _| !key.to_lowercase().starts_with("traefik."));
    }
}

/// Checks that the services of a preview reach nothing but its own objects and the variables for previews, and
/// adds the change that records the preview or extends its life.
///
/// # Errors
/// A service would share data or a host name with another stack.
pub fn record(
    view: &View,
    stack: &str,
    plan: &mut Plan,
    options: &PreviewOptions,
    author: &Author,
    (now, seed): (Timestamp, u128),
) -> Result<(), Refusal> {
    for spec in plan.services().map(|service| &service.spec) {
        if let Some(what) = isolation::shared(view, stack, &options.project, spec).first() {
            let hint = "a preview shares nothing with other stacks: change that in an override file, and pass it with -f".to_owned();
            return Err(Refusal::new(format!("the preview's service {} may not use {what}", spec.name), hint));
        }
    }
    let old = preview(view, stack).map(|(named, _)| named);
    let content = NamedContent::Preview(Preview { project: options.project.clone(), expires: now.plus(options.life), is_closing: false });
    let id = old.map_or_else(|| IdStream::new(3, seed).next_id(), |old| old.id);
    let object = Object::Named(Arc::new(Named {
        meta: Meta::default(),
        id,
        name: stack.to_owned(),
        labels: [].into(),
        author: author.clone(),
        content,
    }));
    plan.changes.push(match old {
        Some(old) => Change::Update { object, expect: old.meta.version },
        None => Change::Create(object),
    });
    Ok(())
}

/// Returns the changes that begin the removal of a preview, as one atomic log entry.
#[must_use]
pub fn close(view: &View, named: &Named) -> Vec<Change> {
    let Some(preview) = named.content.preview().filter(|preview| !preview.is_closing) else { return Vec::new() };
    let closing = Named { content: NamedContent::Preview(Preview { is_closing: true, ..preview.clone() }), ..named.clone() };
    let update = Change::Update { object: Object::Named(Arc::new(closing)), expect: named.meta.version };
    services_of(view, &named.name).map(remove).chain([update]).collect()
}

/// What is left to do about expired previews.
#[derive(Debug, Default)]
pub struct Expiry {
    /// The atomic log entries that begin removals.
    pub closings: Vec<Vec<Change>>,
    /// Independent removals. One is rejected while a container still needs its object.
    pub removals: Vec<Change>,
    /// The volumes to delete with their data.
    pub volumes: Vec<NamedId>,
    /// Whether a removal is in progress.
    pub is_busy: bool,
    /// The time at which the next preview expires.
    pub wake_at: Option<Timestamp>,
}

/// What a leader knows about the time that has really passed.
#[derive(Debug, Clone, Copy, Default)]
pub struct Elapsed {
    /// The part of the cluster's time that no daemon has counted and no second clock has confirmed.
    pub unproven: std::time::Duration,
    /// The start of the term. The cluster's time has not jumped since.
    pub steady_since: Timestamp,
}

/// Returns the time at which a preview has certainly had its lifetime.
fn removal_time(named: &Named, preview: &Preview, now: Timestamp, elapsed: Elapsed) -> Timestamp {
    let counted = elapsed.steady_since.plus(preview.expires.since(named.meta.updated));
    if named.meta.updated.is_ahead_of(now) { counted } else { preview.expires.plus(elapsed.unproven).min(counted).max(preview.expires) }
}

/// Returns the next steps in the removal of expired previews. Only objects with a preview's label are removed,
/// and a volume that another stack has come to use stays.
#[must_use]
pub fn expire(view: &View, now: Timestamp, elapsed: Elapsed) -> Expiry {
    let mut expiry = Expiry::default();
    for (named, preview) in view.named_of(NamedKind::Preview, "").filter_map(|named| Some((named, named.content.preview()?))) {
        let due = removal_time(named, preview, now, elapsed);
        if !preview.is_closing && due > now {
            expiry.wake_at = expiry.wake_at.into_iter().chain([due]).min();
            continue;
        }
        expiry.is_busy = true;
        if !preview.is_closing {
            expiry.closings.push(close(view, named));
            continue;
        }
        let (keys, volumes) = leftovers(view, &named.name);
        expiry
            .removals
            .extend((keys.is_empty() && volumes.is_empty()).then_some(ObjectKey::Named(named.id)).into_iter().chain(keys).map(remove));
        expiry.volumes.extend(volumes.into_iter().filter(|id| view.volume_user(*id).is_none()));
    }
    expiry
}

/// Returns the objects and the volumes that a preview still has, and that no other service needs.
fn leftovers(view: &View, stack: &str) -> (Vec<ObjectKey>, Vec<NamedId>) {
    let own = |kind: NamedKind| view.named_of(kind, "").filter(|named| stack_of(&named.labels) == Some(stack));
    let is_unused = |key: &ObjectKey| !view.services().any(|service| crate::base::stack_objects::uses(&service.spec, *key));
    let named =
        [FileKind::Secret.into(), FileKind::Config.into(), NamedKind::Tag].into_iter().flat_map(own).map(|it| ObjectKey::Named(it.id));
    let networks = view.networks().filter(|it| stack_of(&it.spec.labels) == Some(stack)).map(|it| ObjectKey::Network(it.id));
    let volumes = own(NamedKind::Volume).filter(|named| services_using(view, &named.name).next().is_none());
    (named.chain(networks).filter(is_unused).chain(services_of(view, stack)).collect(), volumes.map(|named| named.id).collect())
}

fn services_of<'v>(view: &'v View, stack: &'v str) -> impl Iterator<Item = ObjectKey> + 'v {
    view.services().filter(move |service| stack_of_spec(&service.spec) == Some(stack)).map(|service| ObjectKey::Service(service.id))
}

fn remove(key: ObjectKey) -> Change {
    Change::Remove { key, expect: None }
}

#[cfg(test)]
mod tests;
