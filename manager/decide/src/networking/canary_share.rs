//! Which replicas of a service are new, and which share of the clients its canaries get.

use cluster_state::View;
use cluster_types::{Canary, Revision, Service};

/// Returns the oldest revision since which the task spec and ports have not changed.
#[must_use]
pub fn first_revision(view: &View, service: &Service) -> u64 {
    service.history.iter().rev().take_while(|revision| is_new(view, service, revision)).last().map_or(0, |revision| revision.number)
}

fn is_new(view: &View, service: &Service, revision: &Revision) -> bool {
    view.spec(service.id, revision.spec_version).is_some_and(|spec| spec.task == service.spec.task && spec.ports == service.spec.ports)
}

/// Returns the share of clients that should currently be routed to the service's canaries.
#[must_use]
pub fn share(view: &View, service: &Service) -> Option<Canary> {
    service
        .spec
        .update
        .canary_share
        .filter(|_| service.holds_canaries())
        .map(|share| Canary { revision: first_revision(view, service), share })
}
