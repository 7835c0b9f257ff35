//! Which migrations have completed on data that a takeover has lost. They still count as complete, so a new version of a
//! service would run on the old schema.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::standby::StandbySet;
use cluster_types::{JobRun, Service, ServiceId, ServiceSpec, TemplateId, Timestamp};

use super::replacements::is_migration;
use super::standbys::{active_sets, services_of};

/// Returns the migrations that mount a volume of a set, or depend on a service that does.
pub(crate) fn migrations_of<'v>(view: &'v View, set: &StandbySet) -> Vec<&'v Arc<Service>> {
    let users = with_dependents(view, services_of(view, set).iter().map(|service| service.id).collect());
    users.into_iter().filter_map(|id| view.service(id)).filter(|job| is_migration(view, &job.spec)).collect()
}

/// Returns the templates of the runs of a job that the takeovers of a set have lost. A later run that has completed is
/// taken to include them.
pub(crate) fn lost_runs(set: &StandbySet, job: &Service) -> Vec<Option<TemplateId>> {
    let Some(status) = &job.job else { return Vec::new() };
    let past = status.runs.iter().filter(|run| run.outcome == JobRun::COMPLETED).map(|run| (run.template, run.ended));
    let last = status.ended.filter(|_| status.completed >= status.wanted).map(|ended| (status.template, ended));
    let is_lost = |(_, ended): &(Option<TemplateId>, Timestamp)| set.losses.iter().any(|(from, to)| (from..=to).contains(&ended));
    past.chain(last).rev().take_while(is_lost).map(|(template, _)| template).collect()
}

/// Returns whether the job of an earlier spec must run when that spec is restored, because its run was lost.
pub(crate) fn is_lost(view: &View, earlier: &ServiceSpec) -> bool {
    let Some(job) = view.service_by_name(&earlier.name) else { return false };
    active_sets(view).any(|(_, set)| {
        lost_runs(set, job).contains(&Some(earlier.template().id())) && migrations_of(view, set).iter().any(|it| it.id == job.id)
    })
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
