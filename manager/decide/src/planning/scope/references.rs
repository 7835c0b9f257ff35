//! Checks that a service reaches nothing outside a scope: no network, file, volume, service, image or host name.
//!
//! What the services of its stack refer to already is allowed, because a user with more rights has decided that.

use std::collections::BTreeSet;

use cluster_types::route::{ANY_HOST, Middleware, ServiceUrl, covers};
use cluster_types::{DEFAULT_NETWORK, NamedKind, NetworkMode, ServiceSpec, VolumeMount, stack_of};

use super::Scope;
use crate::queries::ownership::stack_of_spec;
use crate::queries::routes;
use crate::queries::users::may_expand_to;

const MIDDLEWARE_LABEL: &str = "traefik.http.middlewares.";

impl Scope<'_> {
    /// Checks a spec that the caller submits.
    ///
    /// # Errors
    /// Returns what is out of the caller's reach.
    pub fn check_spec(&self, spec: &ServiceSpec) -> Result<(), String> {
        if !self.is_limited() {
            return Ok(());
        }
        let (name, stack) = (&spec.name, stack_of_spec(spec));
        if !self.has_spec(spec) || self.view.service_by_name(name).is_none() && !self.may_name(name, stack) {
            return Err(format!("service {name} is not part of its stacks"));
        }
        let outside = |spec: &ServiceSpec| [self.outside(spec), self.hidden_images(spec)].concat();
        let mut found = outside(spec);
        for sibling in self.view.services().filter(|service| stack_of_spec(&service.spec) == stack) {
            if found.is_empty() {
                break;
            }
            let granted = outside(&sibling.spec);
            found.retain(|what| !granted.contains(what));
        }
        found.first().map_or(Ok(()), |what| Err(format!("service {name} may not use {what}")))
    }

    /// Describes everything but images that a spec refers to outside the scope.
    pub(crate) fn outside(&self, spec: &ServiceSpec) -> Vec<String> {
        let (view, container) = (self.view, &spec.task.container);
        let mut found = Vec::new();
        for id in spec.task.network_ids().filter(|_| spec.task.network == NetworkMode::Default) {
            found.extend(
                view.network(id)
                    .filter(|it| id == DEFAULT_NETWORK || !self.has_network(it))
                    .map(|it| format!("the network {}", it.spec.name)),
            );
        }
        let files = container.values.iter().filter(|mount| view.named(mount.object).is_some_and(|named| !self.has_named(named)));
        found.extend(files.map(|mount| format!("the {} {}", mount.kind.noun(), mount.name)));
        found
            .extend(container.volumes().filter(|volume| !self.may_mount(spec, volume)).map(|volume| format!("the volume {}", volume.name)));
        found.extend(
            container.uploads().filter(|(_, it)| !self.has_stack(&it.project)).map(|(_, it)| format!("the files of {}", it.project)),
        );
        let services =
            spec.dependencies().chain(spec.task.parent()).filter(|name| view.service_by_name(name).is_some() && !self.has_service(name));
        found.extend(services.map(|name| format!("the service {name}")));
        found.extend(routes::conflicting_port(spec).map(|_| "the ports 80 and 443, which all routes share".to_owned()));
        found.extend(
            spec.routes.iter().flat_map(|route| route.certificates.iter().chain([&route.host])).filter_map(|host| self.foreign_host(host)),
        );
        found.extend(self.foreign_middleware(spec));
        found
    }

    /// A template counts as all existing volumes that it fits, and as the text before its first field.
    fn may_mount(&self, spec: &ServiceSpec, volume: &VolumeMount) -> bool {
        let text = volume.name.replace("{{.Service.Name}}", &spec.name);
        let start = text.split("{{").next().unwrap_or_default();
        let mut existing =
            self.view.named_of(NamedKind::Volume, "").filter(|named| may_expand_to(self.view, spec, &volume.name, &named.name)).peekable();
        let is_fixed = existing.peek().is_some() && start == text;
        let is_open_ended = start != text && !start.contains(['-', '_']);
        text.is_empty()
            || existing.all(|named| self.has_named(named)) && (is_fixed || !is_open_ended && self.may_name(start, stack_of(&volume.labels)))
    }

    /// Describes a host name that the caller may not route. A name under another stack's wildcard must be among its domains.
    fn foreign_host(&self, host: &str) -> Option<String> {
        let domains = &self.limits.as_ref()?.domains;
        let is_listed = domains.iter().any(|domain| domain == host || domain.strip_prefix('*').is_some_and(|end| host.ends_with(end)));
        if host == ANY_HOST || !domains.is_empty() && !is_listed {
            return Some(format!("the host name {host}, which is not among its domains"));
        }
        let mut foreign = routes::all(self.view).filter(|(service, _)| !self.has_spec(&service.spec));
        let is_taken = foreign.any(|(_, route)| covers(host, &route.host) || !is_listed && covers(&route.host, host));
        is_taken.then(|| format!("the host name {host}, which another stack routes"))
    }

    /// Describes how a spec would send requests to another stack's service, receive that stack's requests for
    /// authentication or error pages, or define a middleware that it uses.
    fn foreign_middleware(&self, spec: &ServiceSpec) -> Vec<String> {
        let view = self.view;
        let is_foreign = |target: &&ServiceUrl| {
            let mut receivers = routes::receivers(view, target).peekable();
            receivers.peek().is_some() && receivers.all(|service| !self.has_spec(&service.spec))
        };
        let own = spec.routes.iter().flat_map(|route| &route.chain.0).filter_map(Middleware::target);
        let mut found = Vec::from_iter(own.filter(is_foreign).map(|target| format!("the service at {}", target.host)));
        let others = Vec::from_iter(view.services().map(|service| &*service.spec).filter(|other| !self.has_spec(other)));
        let chains = others.iter().flat_map(|other| &other.routes).map(|route| &route.chain).chain(routes::routing(view).chains.values());
        let aliases = || spec.task.networks.iter().flat_map(|network| &network.aliases).chain([&spec.name]);
        let receives = |host: &String| spec.routes.iter().any(|route| covers(&route.host, host) || aliases().any(|alias| alias == host));
        let taken = chains.flat_map(|chain| &chain.0).filter_map(Middleware::target).filter(|target| receives(&target.host));
        found.extend(taken.map(|target| format!("the name {}, to which another stack sends requests", target.host)));
        let borrows = |other: &ServiceSpec, name: &str| {
            let is_local =
                others.iter().any(|it| stack_of(&it.labels) == stack_of(&other.labels) && defined_middlewares(it).contains(name));
            let mut lists = labels(other).filter(|(key, _)| key.ends_with(".middlewares")).flat_map(|(_, list)| list.split(','));
            !is_local && lists.any(|used| used.trim().split('@').next().is_some_and(|used| used.eq_ignore_ascii_case(name)))
        };
        let shared = defined_middlewares(spec).into_iter().filter(|name| others.iter().any(|other| borrows(other, name)));
        found.extend(shared.map(|name| format!("the middleware name {name}, which another stack uses")));
        found
    }
}

fn labels(spec: &ServiceSpec) -> impl Iterator<Item = (&String, &String)> {
    spec.labels.iter().chain(&spec.task.container.labels)
}

fn defined_middlewares(spec: &ServiceSpec) -> BTreeSet<String> {
    labels(spec).filter_map(|(key, _)| Some(key.to_lowercase().strip_prefix(MIDDLEWARE_LABEL)?.split('.').next()?.to_owned())).collect()
}
