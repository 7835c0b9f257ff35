//! Selects the revision that a service rolls back to. Called by the control API before it proposes
//! the rollback.

use std::sync::Arc;

use cluster_state::View;
use cluster_types::{Dependency, DependencyCondition, Revision, Service, ServiceSpec, UpdateState, Version};

use crate::queries::job_order::{awaited_job, follows_load, reverted_job};

/// Returns the spec version of a revision. Number 0 selects the newest revision that differs from
/// the current spec in more than the task count, and is not a release that only canaries have run. It prefers one
/// that does not wait for a job.
#[must_use]
pub fn find(view: &View, service: &Service, number: u64) -> Option<Version> {
    let differs = |revision: &&Revision| {
        let spec = view.spec(service.id, revision.spec_version);
        spec.is_some_and(|spec| {
            let mut spec = ServiceSpec { mode: service.spec.mode, ..ServiceSpec::clone(spec) };
            // If a failed release was retried, its revisions differ only in `force_update`. Ignore
            // that field, so that the rollback skips all attempts at the release.
            if service.update.as_ref().is_some_and(|update| update.state == UpdateState::Paused) && has_release_before(view, service) {
                spec.task.force_update = service.spec.task.force_update;
            }
            spec != *service.spec
        })
    };
    let waits_for_job =
        |revision: &&Revision| view.spec(service.id, revision.spec_version).is_some_and(|spec| awaited_job(view, service, spec).is_some());
    let mut newest_first = service.history.iter().rev();
    let found = match number {
        0 => newest_first.filter(|revision| !service.is_unpromoted(revision)).filter(differs).min_by_key(waits_for_job),
        number => newest_first.find(|revision| revision.number == number),
    };
    found.map(|revision| revision.spec_version)
}

/// Returns a job without which a rollback must not start. Either it has been rolled back before it completed for that
/// revision, or an autoscaled service would wait for it, and could then neither wake up nor grow.
#[must_use]
pub fn blocking_job<'v>(view: &'v View, service: &Service, to: Version) -> Option<&'v Service> {
    let revision = service.history.iter().find(|revision| revision.spec_version == to && revision.restores.is_none());
    let awaited = || awaited_job(view, service, view.spec(service.id, to).filter(|spec| follows_load(spec))?);
    revision.and_then(|revision| reverted_job(view, service, revision)).or_else(awaited)
}

/// Returns a service whose new release waits for a job. If the job were rolled back, its earlier version would
/// complete and start that release, for example without its migration.
#[must_use]
pub fn waiting_release<'v>(view: &'v View, job: &Service) -> Option<&'v Arc<Service>> {
    let is_gate = |it: &Dependency| it.service == job.spec.name && it.condition == DependencyCondition::Completed;
    view.services().filter(|service| service.spec.depends_on.iter().any(is_gate)).find(|service| {
        let update = service.update.as_ref().filter(|update| !update.state.is_completed() && !update.state.is_rollback());
        let mut pending = view.tasks_of_service(service.id).filter(|task| task.should_run() && task.node.is_none());
        update.is_some_and(|update| pending.any(|task| task.spec_version > update.base))
    })
}

/// Returns whether the paused update changes the container spec, and so is more than a restart.
fn has_release_before(view: &View, service: &Service) -> bool {
    let base = service.update.as_ref().and_then(|update| view.spec(service.id, update.base));
    base.is_some_and(|base| base.task.container != service.spec.task.container)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed::{Testbed, spec};
    use cluster_types::ServiceMode;

    #[test]
    fn the_rollback_target_skips_scale_only_and_identical_revisions() {
        let mut bed = Testbed::new(1);
        let web = bed.create(1, spec("web", 1));
        let back = |bed: &Testbed, number| {
            let view = bed.view();
            let version = find(&view, view.service(web).unwrap(), number)?;
            Some(view.spec(web, version).unwrap().task.container.image.clone())
        };
        assert_eq!(back(&bed, 0), None);
        bed.update(web, |spec| spec.task.container.image = "web:2".to_owned());
        for replicas in 2..15 {
            bed.update(web, |spec| spec.mode = ServiceMode::Replicated { replicas });
        }
        assert_eq!([0, 1, 2, 3].map(|number| back(&bed, number).unwrap_or_default()), ["web:1", "web:1", "web:2", ""]);
        bed.update(web, |spec| spec.task.container.image = "web:1".to_owned());
        assert_eq!(back(&bed, 0).as_deref(), Some("web:2"), "revision 1 equals the current spec");
    }
}
