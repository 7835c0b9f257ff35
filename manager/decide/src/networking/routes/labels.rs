//! Converts Traefik v2 and v3 labels (`traefik.*`) to routes when a service is created or its
//! labels change. Called by the control API.
//!
//! Each label either becomes part of a route or is reported. A label never causes a request to be
//! rejected. If it cannot be applied, and ignoring it could leave the site less protected, its route
//! is closed instead. If a service in the cluster publishes port 80 or 443, the labels are left for
//! that proxy.

mod claims;
mod closing;
mod label_set;
mod middleware;
mod router;
mod service;
mod traefik_v1;

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::{NetworkMode, Route, RoutingConfig, ServiceSpec, stack_of};

use self::label_set::LabelSet;
use self::router::Candidate;
use crate::validate::Problem;

pub(super) use self::service::sets_port;

/// The result of converting one service's labels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelRoutes {
    /// The routes, including the closed ones. [`super::ports`] chooses the ports that the labels do
    /// not set.
    pub routes: Vec<Route>,
    /// Notes for the user.
    pub notes: Vec<String>,
    /// The labels that cannot be applied, and the consequences.
    pub problems: Vec<Problem>,
}

/// Replaces the label-derived routes of a service that is created or updated on its own, if its
/// labels have changed or one of those routes is closed. Returns warnings.
pub fn apply(view: &View, spec: &mut ServiceSpec) -> Vec<String> {
    let (label_set, old) = (LabelSet::of(spec), view.service_by_name(&spec.name));
    let is_closed = |route: &Route| {
        route.label.is_some() && route.chain.uses().any(|name| !crate::queries::routes::routing(view).chains.contains_key(name))
    };
    if old.map_or(label_set.is_empty(), |old| LabelSet::of(&old.spec) == label_set) && !spec.routes.iter().any(is_closed) {
        return Vec::new();
    }
    let is_new_in_stack = || stack_of(&spec.labels).is_some();
    let raw_path = old.map_or_else(is_new_in_stack, |old| old.spec.routes.iter().any(|route| route.label.is_some() && route.raw_path));
    let others: Vec<&ServiceSpec> = view.services().map(|service| &*service.spec).filter(|other| other.name != spec.name).collect();
    apply_all(view, &mut [spec], &others, raw_path)
}

/// Replaces the label-derived routes of specs that are deployed together. `others` are the services
/// that will exist beside them. Returns warnings.
pub(crate) fn apply_all(view: &View, specs: &mut [&mut ServiceSpec], others: &[&ServiceSpec], raw_path: bool) -> Vec<String> {
    specs.iter_mut().for_each(|spec| spec.routes.retain(|route| route.label.is_none()));
    let all: Vec<&ServiceSpec> = specs.iter().map(|spec| &**spec).chain(others.iter().copied()).collect();
    let own = &all[..specs.len()];
    if let Some(proxy) = all.iter().find(|other| crate::queries::routes::conflicting_port(other).is_some()) {
        let note = |spec: &&ServiceSpec| {
            let (name, proxy) = (&spec.name, &proxy.name);
            format!("the traefik labels of {name} were not converted to routes, because service {proxy} publishes port 80 or 443")
        };
        return own.iter().filter(|spec| has_labels(spec)).map(note).collect();
    }
    let labelled: Vec<&ServiceSpec> = all.iter().copied().filter(|spec| has_labels(spec)).collect();
    let mut converted: Vec<LabelRoutes> =
        own.iter().map(|spec| read_among(spec, &labelled, crate::queries::routes::routing(view))).collect();
    claims::settle(view, own, others, &mut converted);
    let mut warnings = stale_middleware_warnings(view, own, others);
    for (spec, LabelRoutes { routes, notes, problems }) in specs.iter_mut().zip(converted) {
        spec.routes.extend(routes.into_iter().map(|route| Route { raw_path, ..route }));
        let problems = problems.iter().map(|problem| format!("{}: {}", problem.field, problem.reason));
        warnings.extend(problems.chain(notes).map(|text| format!("{}: {text}", spec.name)));
    }
    warnings
}

/// Returns whether a spec has Traefik labels.
pub(super) fn has_labels(spec: &ServiceSpec) -> bool {
    !LabelSet::of(spec).is_empty()
}

/// Converts a spec's labels. Middlewares may be defined by the labels of `services`.
pub(super) fn read_among(spec: &ServiceSpec, services: &[&ServiceSpec], routing: &RoutingConfig) -> LabelRoutes {
    if !has_labels(spec) {
        return LabelRoutes::default();
    }
    let is_sibling = |other: &&ServiceSpec| stack_of(&other.labels).is_some_and(|name| Some(name) == stack_of(&spec.labels));
    let (siblings, strangers): (Vec<_>, Vec<_>) = services.iter().copied().filter(|other| other.name != spec.name).partition(is_sibling);
    convert(spec, &siblings, &strangers, routing)
}

/// Converts a spec's labels. Middlewares may be defined by the labels of `siblings`.
#[must_use]
pub fn read(spec: &ServiceSpec, siblings: &[&ServiceSpec], routing: &RoutingConfig) -> LabelRoutes {
    convert(spec, siblings, &[], routing)
}

fn convert(spec: &ServiceSpec, siblings: &[&ServiceSpec], strangers: &[&ServiceSpec], routing: &RoutingConfig) -> LabelRoutes {
    let label_set = LabelSet::of(spec);
    if let Some(word) = label_set.disabling_value() {
        let notes = vec![format!("traefik.enable={word}: no routes are created from its labels")];
        return LabelRoutes { notes, ..LabelRoutes::default() };
    }
    if let Some(problem) = traefik_v1::check(&label_set, &spec.name).or_else(|| network_problem(spec, &label_set)) {
        return LabelRoutes { problems: vec![problem], ..LabelRoutes::default() };
    }
    let [siblings, strangers]: [Vec<LabelSet>; 2] = [siblings, strangers].map(|specs| specs.iter().map(|it| LabelSet::of(it)).collect());
    let (candidates, unplaced, read) = Default::default();
    let mut reader =
        LabelReader { spec, label_set: &label_set, siblings: &siblings, strangers: &strangers, routing, candidates, unplaced, read };
    for name in reader.router_names() {
        reader.router(&name);
    }
    let (mut read, unread) = (reader.finish(), label_set.unread("").join(", "));
    if read.problems.is_empty() && !unread.is_empty() {
        read.notes.push(format!("these labels have no effect on routes: {unread}"));
    }
    if read == LabelRoutes::default() && !label_set.is_empty() {
        read.notes.push(format!("its labels define no rule: add traefik.http.routers.{}.rule=Host(`example.com`)", spec.name));
    }
    let mut seen = BTreeSet::new();
    read.notes.retain(|note| seen.insert(note.clone()));
    read
}

fn network_problem(spec: &ServiceSpec, label_set: &LabelSet) -> Option<Problem> {
    let fix = match &spec.task.network {
        NetworkMode::Default => return None,
        NetworkMode::Service(owner) => format!("move the labels to {owner}, whose network it shares"),
        NetworkMode::Host | NetworkMode::None => "attach it to one".to_owned(),
    };
    let reason = format!("no routes are created, because the service is not attached to a cluster network: {fix}");
    (!label_set.is_empty()).then(|| Problem { field: "traefik labels".to_owned(), reason })
}

/// Warns about other services that use a middleware whose definition `specs` add or change. Their
/// routes hold a copy of the definition that existed when they were deployed.
fn stale_middleware_warnings(view: &View, specs: &[&ServiceSpec], others: &[&ServiceSpec]) -> Vec<String> {
    let mut changed = BTreeMap::new();
    for spec in specs {
        let (new, old) = (LabelSet::of(spec), view.service_by_name(&spec.name).map(|old| LabelSet::of(&old.spec)));
        let is_changed = |name: &String| old.as_ref().is_none_or(|old| old.middleware(name) != new.middleware(name));
        changed.extend(new.names("http.middlewares").into_iter().filter(is_changed).map(|name| (name, &spec.name)));
    }
    let warning = |other: &&ServiceSpec| {
        let label_set = LabelSet::of(other);
        let stack = stack_of(&other.labels);
        let is_own = |name: &String| {
            let mut siblings = others.iter().filter(|it| it.name == other.name || (stack.is_some() && stack_of(&it.labels) == stack));
            crate::queries::routes::routing(view).chains.contains_key(name)
                || siblings.any(|it| !LabelSet::of(it).middleware(name).is_empty())
        };
        let (name, owner) = label_set
            .used_middlewares()
            .iter()
            .filter(|name| changed.contains_key(*name) && !is_own(name))
            .find_map(|name| changed.get_key_value(name))?;
        let user = &other.name;
        let fix = stack.map_or("change one of its traefik labels".to_owned(), |stack| format!("deploy stack {stack} again"));
        Some(format!("{owner} defines middleware {name}, which service {user} uses: to apply this definition there, {fix}"))
    };
    others.iter().filter(|_| !changed.is_empty()).filter_map(warning).collect()
}

struct LabelReader<'a> {
    spec: &'a ServiceSpec,
    label_set: &'a LabelSet,
    /// The labels of the other services of the stack, and of the services outside it.
    siblings: &'a [LabelSet],
    strangers: &'a [LabelSet],
    routing: &'a RoutingConfig,
    candidates: Vec<Candidate>,
    /// The names and rules of the routers that restrict access, but whose rules are invalid.
    unplaced: Vec<(String, String)>,
    read: LabelRoutes,
}

/// Strips the `@provider` suffix from a name.
fn without_provider(name: &str) -> &str {
    name.split_once('@').map_or(name, |(name, _)| name)
}

#[cfg(test)]
mod tests;
