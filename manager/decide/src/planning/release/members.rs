//! What the verdicts of a release's services mean for the release, on its way forward or back.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::release::{ChangedService, Release};
use cluster_types::verdict::{Fault, FaultKind, Verdict};
use cluster_types::{Cause, NodeId, NodeState, ONE_OFF_LABEL, Service, Version};

/// What the result of a release says if circumstances have interrupted it.
pub(crate) const NOT_TO_BLAME: &str =
    "The earlier release would do no better, so this one stays. It continues when it can, or when you deploy again.";

/// The state of one service of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Member {
    Serving,
    Waiting,
    /// It has failed, and stays as it is.
    Failed(Fault),
    /// A user has removed it, or has given it other containers.
    Replaced(String),
    /// A user has given it an earlier spec.
    RolledBack(String),
}

impl Member {
    /// Describes what has taken the service out of its release, if anything has.
    pub(crate) fn replacement(&self) -> Option<&str> {
        match self {
            Self::Replaced(reason) | Self::RolledBack(reason) => Some(reason),
            Self::Serving | Self::Waiting | Self::Failed(_) => None,
        }
    }
}

/// Returns the services that a release has changed, and that no later release in effect has changed again.
pub(super) fn of<'r>(view: &View, release: &'r Release) -> Vec<(&'r String, &'r ChangedService)> {
    let all = view.releases_of(&release.stack).map(|(_, other)| other);
    let later = Vec::from_iter(all.filter(|other| other.number > release.number && !other.result.state.has_returned()));
    release.changed.iter().filter(|(name, _)| later.iter().all(|other| !other.changed.contains_key(*name))).collect()
}

/// Returns the states of those services. `find` returns the service with a name.
pub(crate) fn forward(view: &View, release: &Release, find: impl Fn(&str) -> Option<Arc<Service>>) -> Vec<(String, Member)> {
    let state = |name: &String, since: Version| match (release.services.get(name), find(name)) {
        (None, _) => Member::Serving,
        (Some(_), None) => Member::Replaced(format!("{name} was removed")),
        (Some(wanted), Some(service)) if wanted.is_other_release(&service.spec) => {
            match service.history.last().is_some_and(|revision| revision.restores.is_some()) {
                true => Member::RolledBack(format!("{name} was rolled back by {}", service.author.by)),
                false => Member::Replaced(format!("{name} was changed by {}", service.author.by)),
            }
        }
        (Some(_), Some(service)) => of_verdict(&service, since),
    };
    of(view, release).into_iter().map(|(name, changed)| (name.clone(), state(name, changed.since))).collect()
}

/// Returns the states of the services that the undoing of a release has returned.
pub(crate) fn backward(release: &Release, find: impl Fn(&str) -> Option<Arc<Service>>) -> Vec<(String, Member)> {
    let state = |name: &String| {
        let Some(service) = find(name) else { return Member::Serving };
        let left = service.judgment.as_ref().and_then(|judgment| judgment.left.as_ref());
        // The judge has gone forward again if the version that it has left last is the one that it had returned to.
        match left.filter(|left| left.version > release.result.returned.1).and_then(|left| left.fault.clone()) {
            Some(fault) => Member::Failed(fault),
            None => of_verdict(&service, Version::default()),
        }
    };
    release.result.returned.0.iter().map(|name| (name.clone(), state(name))).collect()
}

fn of_verdict(service: &Service, since: Version) -> Member {
    if service.spec.is_internal() || service.spec.labels.contains_key(ONE_OFF_LABEL) {
        return Member::Serving;
    }
    let Some(judgment) = service.current_judgment().filter(|judgment| judgment.target >= since) else { return Member::Waiting };
    match &judgment.verdict {
        Verdict::Observing { .. } | Verdict::Proven => Member::Serving,
        Verdict::Failed(fault) if judgment.stays => Member::Failed(fault.clone()),
        Verdict::Waiting | Verdict::Failed(_) => Member::Waiting,
    }
}

/// Returns the services of a release that wait for a host which is down, if nothing else has failed.
pub(crate) fn held_up<'v>(view: &'v View, members: &[(String, Member)]) -> Vec<&'v Arc<Service>> {
    let is_blameless = |member: &Member| match member {
        Member::Serving | Member::Waiting => true,
        Member::Failed(fault) => fault.kind == FaultKind::Interruption,
        Member::Replaced(_) | Member::RolledBack(_) => false,
    };
    if !members.iter().all(|(_, member)| is_blameless(member)) {
        return Vec::new();
    }
    let unfinished = members.iter().filter(|(_, member)| *member != Member::Serving).filter_map(|(name, _)| view.service_by_name(name));
    unfinished.filter(|service| waits_for_host(view, service)).collect()
}

fn waits_for_host(view: &View, service: &Service) -> bool {
    let is_down = |node: NodeId| view.node(node).is_some_and(|node| node.status.state == NodeState::Down);
    let has_lost_volume = |name: &str| view.volumes_named(name).filter_map(|named| named.content.volume()?.node).any(is_down);
    view.tasks_of_service(service.id).filter(|task| task.should_run()).any(|task| match view.with_pending_reason(task).status.cause() {
        Some(Cause::Volume(name)) => has_lost_volume(&name),
        Some(Cause::NodeDown) => true,
        _ => false,
    })
}
