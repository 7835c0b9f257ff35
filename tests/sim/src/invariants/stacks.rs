//! Invariant: client requests are atomic. An applied deployment leaves the stack exactly as
//! specified, even with concurrent deployments, and a rejected entry changes nothing.

use std::collections::BTreeMap;

use cluster_decide::stack::{Wish, is_of};
use cluster_state::{Applied, View};
use cluster_types::{Entry, EntryMode, RequestId};

use super::Found;
use super::events::Events;
use crate::client::RELEASE;

/// The desired stack of each proposed deployment.
#[derive(Default)]
pub(super) struct Stacks(BTreeMap<RequestId, Wish>);

impl Stacks {
    /// Records that a leader proposed a deployment.
    pub(super) fn proposed(&mut self, request: RequestId, wish: &Wish) {
        self.0.insert(request, wish.clone());
    }

    pub(super) fn follow(&mut self, entry: &Entry, applied: &Applied, view: &View, events: &Events) -> Found {
        if entry.mode == EntryMode::Atomic && applied.outcomes.iter().any(Result::is_err) {
            let changed = entry.changes.iter().map(|change| change.key()).find(|key| !events.knows(view, *key));
            return changed.map_or(Ok(()), |key| Err(format!("a rejected request changed {key}")));
        }
        match self.0.remove(&entry.request) {
            Some(wish) if !applied.events.is_empty() => is_whole(&wish, view),
            Some(_) | None => Ok(()),
        }
    }
}

fn is_whole(wish: &Wish, view: &View) -> Found {
    for wanted in &wish.services {
        let (name, release) = (&wanted.spec.name, wanted.spec.labels.get(RELEASE));
        let found = view.service_by_name(name).and_then(|service| service.spec.labels.get(RELEASE));
        if found != release {
            return Err(format!("stack {} was deployed with {name} at release {release:?}, but has {found:?}", wish.name));
        }
    }
    let is_wanted = |name: &str| wish.services.iter().any(|wanted| wanted.spec.name == name);
    let mut services = view.services().filter(|service| !wish.keeps_others && is_of(service, &wish.name));
    match services.find(|service| !is_wanted(&service.spec.name)) {
        Some(other) => Err(format!("stack {} was deployed without {}, which still exists", wish.name, other.spec.name)),
        None => Ok(()),
    }
}
