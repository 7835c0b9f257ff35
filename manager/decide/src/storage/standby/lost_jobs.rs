//! Repeats the migrations whose writes a takeover loses. They would count as complete, and a new version of a service would
//! run on the old schema.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::{Author, Change, JobRun, Object, Service, ServiceId, ServiceSpec, Timestamp};

use super::Case;
use crate::queries::job_order::container_at;
use crate::queries::replacements::is_migration;
use crate::queries::standbys::services_of;
use crate::queries::volumes::hostname;

/// How much older a copy may be than the last report about it says.
const REPORT_DELAY: Duration = Duration::from_secs(1);

impl Case<'_> {
    /// Returns the changes that restart the migrations which have completed after the standby's copy was made.
    pub(super) fn repeat_lost_jobs(&self) -> Vec<Change> {
        let Some(copied) = self.copy_instant() else { return Vec::new() };
        let is_lost = |job: &&Arc<Service>| lacks_run(self.view, job, copied) && is_migration(self.view, &job.spec);
        let users = with_dependents(self.view, services_of(self.view, self.set).iter().map(|service| service.id).collect());
        users.into_iter().filter_map(|id| self.view.service(id)).filter(is_lost).map(|job| self.restart(job)).collect()
    }

    /// Returns a time before which the standby's copy has all writes.
    fn copy_instant(&self) -> Option<Timestamp> {
        let at_standby = self.set.pair.standby.and_then(|node| self.report(node)?.copy_age);
        let age = self.facts.lag.map(|(lag, silence)| lag + silence).into_iter().chain(at_standby).min();
        let millis = age.map(|age| u64::try_from((age + REPORT_DELAY).as_millis()).unwrap_or(u64::MAX));
        millis.map(|millis| Timestamp(self.now.0.saturating_sub(millis))).or(self.set.copied)
    }

    fn restart(&self, job: &Service) -> Change {
        let mut spec = ServiceSpec::clone(&job.spec);
        spec.task.force_update += 1;
        let message = format!("repeated, because its writes on {} may be lost", hostname(self.view, self.set.pair.owner));
        let author = Author { by: "takeover".to_owned(), message };
        Change::Update { object: Object::Service(Service::new(job.id, spec, author).into()), expect: job.meta.version }
    }
}

/// Returns whether a copy of the data lacks a completed run that still matters, while no run is in progress or due. After
/// a rollback, only a run of the restored version matters.
fn lacks_run(view: &View, job: &Service, copied: Timestamp) -> bool {
    let Some(status) = &job.job else { return false };
    let is_idle = status.is_restored || (!status.is_running() && status.cause == job.spec_version.0);
    let past = status.runs.iter().filter(|run| run.outcome == JobRun::COMPLETED).map(|run| (run.started, run.ended));
    let last = status.ended.filter(|_| status.completed >= status.wanted).map(|ended| (status.started, ended));
    let matters = |started| !status.is_restored || container_at(view, job, started) == Some(&job.spec.task.container);
    is_idle && past.chain(last).any(|(started, ended)| ended >= copied && matters(started))
}

/// Adds the services that depend on any of these, directly or through others.
fn with_dependents(view: &View, mut found: BTreeSet<ServiceId>) -> BTreeSet<ServiceId> {
    loop {
        let is_found = |name: &str| view.service_by_name(name).is_some_and(|other| found.contains(&other.id));
        let added = view.services().filter(|service| !found.contains(&service.id) && service.spec.dependencies().any(is_found));
        let added = Vec::from_iter(added.map(|service| service.id));
        if added.is_empty() {
            return found;
        }
        found.extend(added);
    }
}
