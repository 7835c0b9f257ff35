//! Autoscaling: turns the nodes' counters into changes of replica counts.
//!
//! The history of the load exists only in the leader's memory. A new leader starts without one, and so
//! can add replicas at once but removes none until it has seen five quiet minutes.

mod meter;
mod scaler;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::View;
use cluster_types::scaling::AUTOSCALER;
use cluster_types::{Author, Change, Object, Service, ServiceId, ServiceMode, ServiceSpec, TaskState, Timestamp};

use self::meter::Meter;

pub use self::meter::{Counters, routers};
pub use self::scaler::{Decision, Limit, START_TIMEOUT, Scaler, Situation};
pub use self::window::Load;

/// The leader's memory of all autoscaled services.
#[derive(Debug, Default)]
pub struct Autoscaler(BTreeMap<ServiceId, (Meter, Scaler)>);

impl Autoscaler {
    /// Takes in one round of counters, and returns the decision for each autoscaled service.
    pub fn step(&mut self, view: &View, counters: &Counters, now: Timestamp) -> BTreeMap<ServiceId, Decision> {
        let needed = needed_dependencies(view);
        let decide = |service: &Arc<Service>| {
            let situation = situation(view, service)?;
            let (meter, scaler) = self.0.entry(service.id).or_default();
            let mut load = meter.measure(view, service, counters, now);
            load.is_active |= needed.contains(service.spec.name.as_str());
            // Stopping a service that refuses its requests would hide the problem.
            load.is_active |= view.tasks_of_service(service.id).any(|task| task.should_run() && counters.unreachable.contains(&task.id));
            Some((service.id, scaler.decide(&situation, load, now)))
        };
        let decisions: BTreeMap<_, _> = view.services().filter_map(decide).collect();
        self.0.retain(|id, _| decisions.contains_key(id));
        decisions
    }
}

/// Returns the services that must be awake for another one: for a task that starts, or for a job or a
/// service that a request has started. No router sees the connections between services.
fn needed_dependencies(view: &View) -> BTreeSet<&str> {
    let is_in_need = |service: &&Arc<Service>| {
        let mut wanted = view.tasks_of_service(service.id).filter(|task| task.should_run());
        let is_transient = service.spec.starts_on_request() || service.spec.mode.is_job();
        wanted.any(|task| task.status.state < TaskState::Running || is_transient && task.holds_resources())
    };
    let dependents = view.services().filter(|service| service.spec.dependencies().next().is_some());
    dependents.filter(is_in_need).flat_map(|service| service.spec.dependencies()).collect()
}

fn situation(view: &View, service: &Service) -> Option<Situation> {
    let (policy, ServiceMode::Replicated { replicas }) = (service.spec.autoscale()?, service.spec.mode) else { return None };
    let wanted = || view.tasks_of_service(service.id).filter(|task| task.should_run());
    let unplaced = wanted().find(|task| service.unschedulable_reason(task).is_some());
    Some(Situation {
        policy,
        replicas,
        serving: wanted().filter(|task| task.status.is_serving()).count() as u64,
        has_no_room: unplaced.is_some_and(|task| view.with_pending_reason(task).status.cause().is_some_and(|cause| !cause.is_wait())),
        is_updating: service.update.as_ref().is_some_and(|update| !update.state.is_completed()),
        sleep_after: service.spec.task.container.sleep_after(),
    })
}

/// Returns the changes that carry out some decisions.
#[must_use]
pub fn changes(view: &View, decisions: &BTreeMap<ServiceId, Decision>) -> Vec<Change> {
    decisions.iter().filter_map(|(id, decision)| scale(view.service(*id)?, decision.replicas, &decision.reason)).collect()
}

/// Returns the change that starts a stopped service for which a request is waiting.
#[must_use]
pub fn wake(view: &View, name: &str) -> Option<Change> {
    let service = view.service_by_name(name).filter(|service| service.spec.starts_on_request() && service.spec.mode.tasks() == Some(0))?;
    scale(service, 1, scaler::WAKE_REASON)
}

/// Returns the change to a number of replicas, unless the service has that number or is global.
pub(crate) fn scale(service: &Service, replicas: u64, reason: &str) -> Option<Change> {
    let mode = service.spec.mode.scaled(replicas).filter(|mode| *mode != service.spec.mode)?;
    let author = Author { by: AUTOSCALER.to_owned(), message: reason.to_owned() };
    let scaled = Service::new(service.id, ServiceSpec { mode, ..ServiceSpec::clone(&service.spec) }, author);
    Some(Change::Update { object: Object::Service(Arc::new(scaled)), expect: service.meta.version })
}

/// Gives a submitted spec the count that the autoscaler has chosen, within the new range. A stopped
/// service gets one replica if its tasks or the ports of its routes change, so that the deploy shows whether they work.
pub fn keep_count(old: Option<&ServiceSpec>, new: &mut ServiceSpec) {
    let (Some(policy), ServiceMode::Replicated { replicas }) = (new.autoscale(), new.mode) else { return };
    let has_new_port = |old: &ServiceSpec| new.routes.iter().any(|route| old.routes.iter().all(|before| before.port != route.port));
    let is_untried = |old: &ServiceSpec| old.task != new.task || has_new_port(old);
    let current = old.filter(|old| old.autoscale().is_some()).and_then(|old| Some(old.mode.tasks()?.max(is_untried(old).into())));
    new.mode = ServiceMode::Replicated { replicas: policy.clamp(current.unwrap_or(replicas)) };
}

/// Explains the scaling of a service in sentences, for `cluster why`.
#[must_use]
pub fn describe(spec: &ServiceSpec, decision: Option<&Decision>) -> Vec<String> {
    let mut lines = Vec::from_iter(spec.autoscale().map(|policy| format!("Autoscaling keeps {} to {} replicas.", policy.min, policy.max)));
    if let Some(decision) = decision {
        lines.extend(decision.readings.iter().cloned());
        lines.push(format!("The count is {}: {}.", decision.replicas, decision.reason));
        lines.extend(decision.limit.map(|limit| format!("It is not higher because {}.", limit.describe())));
    }
    lines.extend(spec.task.container.sleep_after().map(|idle| format!("A replica sleeps after {idle:?} without a connection.")));
    lines
}

#[cfg(test)]
mod tests;
