//! Invariant: client requests are atomic. An applied deployment leaves the stack exactly as
//! specified, even with concurrent deployments, a rejected entry changes nothing, a release
//! is undone as a whole, and expiry removes only what belongs to a preview that is being closed.

use std::collections::{BTreeMap, BTreeSet};

use cluster_decide::base::stack_objects::belongs_to;
use cluster_decide::planning::stack::StackSpec;
use cluster_decide::queries::releases::preview;
use cluster_state::{Applied, View};
use cluster_types::release::{Release, ReleaseState, ReleaseStep};
use cluster_types::{Change, Entry, EntryMode, EventKind, NamedStep, Object, RequestId, obsolete_in, stack_of};

use super::CheckResult;
use super::events::Events;
use crate::client::RELEASE_LABEL;

/// What the proposed entries are for.
#[derive(Default)]
pub(super) struct Stacks {
    /// The desired stack of each deployment.
    deploys: BTreeMap<RequestId, StackSpec>,
    /// The entries that remove expired previews.
    pub(super) expiries: BTreeSet<RequestId>,
}

impl Stacks {
    /// Records that a leader proposed a deployment.
    pub(super) fn proposed(&mut self, request: RequestId, desired: &StackSpec) {
        self.deploys.insert(request, desired.clone());
    }

    pub(super) fn follow(&mut self, entry: &Entry, applied: &Applied, view: &View, events: &Events) -> CheckResult {
        if entry.mode == EntryMode::Atomic && applied.outcomes.iter().any(Result::is_err) {
            let changed = entry.changes.iter().map(|change| change.key()).find(|key| !events.matches_state(view, *key));
            return changed.map_or(Ok(()), |key| Err(format!("a rejected request changed {key}")));
        }
        if self.expiries.remove(&entry.request) {
            applied.events.iter().filter(|event| event.kind == EventKind::Removed).try_for_each(|it| check_expired(&it.object, view))?;
        }
        let mut undone = applied.events.iter().filter_map(|event| event.object.object()?.content.release());
        undone.try_for_each(|release| if is_undoing(entry) { check_undone(release, view) } else { Ok(()) })?;
        match self.deploys.remove(&entry.request) {
            Some(desired) if !applied.events.is_empty() => check_deployed(&desired, view),
            Some(_) | None => Ok(()),
        }
    }
}

fn check_expired(removed: &Object, view: &View) -> CheckResult {
    let is_closing = |labels| stack_of(labels).and_then(|stack| preview(view, stack)).is_some_and(|(_, preview)| preview.is_closing);
    let is_expired = match removed {
        Object::Service(service) => is_closing(&service.spec.labels),
        Object::Network(network) => is_closing(&network.spec.labels),
        Object::Named(named) if named.content.preview().is_some() => view.services().all(|service| !belongs_to(service, &named.name)),
        Object::Named(named) => is_closing(&named.labels),
        _ => true,
    };
    if is_expired { Ok(()) } else { Err(format!("the expiry of a preview removed {}, which is still needed", removed.key())) }
}

fn is_undoing(entry: &Entry) -> bool {
    entry.changes.iter().any(|change| {
        matches!(change, Change::Named(_, NamedStep::Release(ReleaseStep::Decide { result, .. })) if result.state == ReleaseState::Undoing)
    })
}

/// Only a database may keep what the release gave it, and then a note names it.
fn check_undone(release: &Release, view: &View) -> CheckResult {
    let is_held = |name: &str| release.result.notes.iter().any(|note| note.starts_with(name));
    for (name, changed) in release.changed.iter().filter(|(name, _)| !is_held(name)) {
        let specs = [changed.before.as_ref(), view.service_by_name(name).map(|service| &service.spec)];
        let [wanted, found] = specs.map(|spec| spec.map(|spec| (spec.labels.get(RELEASE_LABEL), &spec.task.container.image)));
        if found != wanted {
            return Err(format!(
                "release {} of {} was undone, but {name} has {found:?} instead of {wanted:?}",
                release.number, release.stack
            ));
        }
    }
    Ok(())
}

fn check_deployed(desired: &StackSpec, view: &View) -> CheckResult {
    for wanted in &desired.services {
        let (name, release) = (&wanted.spec.name, wanted.spec.labels.get(RELEASE_LABEL));
        let found = view.service_by_name(name).and_then(|service| service.spec.labels.get(RELEASE_LABEL));
        if found != release {
            return Err(format!("stack {} was deployed with {name} at release {release:?}, but has {found:?}", desired.name));
        }
    }
    for name in desired.networks.iter().map(|network| &network.name) {
        if view.network_by_name(name).is_none_or(|network| obsolete_in(&network.spec.labels).is_some()) {
            return Err(format!("stack {} was deployed with network {name}, which is missing or about to be pruned", desired.name));
        }
    }
    let is_wanted = |name: &str| desired.services.iter().any(|wanted| wanted.spec.name == name);
    let mut services = view.services().filter(|service| !desired.keeps(service) && belongs_to(service, &desired.name));
    match services.find(|service| !is_wanted(&service.spec.name)) {
        Some(other) => Err(format!("stack {} was deployed without {}, which still exists", desired.name, other.spec.name)),
        None => Ok(()),
    }
}
