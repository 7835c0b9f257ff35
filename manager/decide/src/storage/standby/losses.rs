//! Records the span of writes that a takeover loses, and repeats the migrations that have completed in it.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::standby::{Freshness, StandbySet, TAKEOVER_DELAY};
use cluster_types::{Author, Change, Object, Service, ServiceSpec, Timestamp};

use super::Case;
use crate::queries::lost_runs::{lost_runs, migrations_of};
use crate::queries::volumes::hostname;

/// How much older a copy may be than the last report about it says.
const REPORT_DELAY: Duration = Duration::from_secs(1);
/// The number of takeovers whose spans a record keeps.
const MAX_LOSSES: usize = 8;

impl Case<'_> {
    /// Adds the span of a takeover that happens now to `next`, and returns the changes that restart the lost migrations.
    pub(super) fn record_loss(&self, next: &mut StandbySet) -> Vec<Change> {
        next.losses.extend(self.copy_instant().map(|copied| (copied, self.now)));
        next.losses.drain(..next.losses.len().saturating_sub(MAX_LOSSES));
        let must_repeat = |job: &&Arc<Service>| {
            let lost = lost_runs(next, job);
            // After a rollback, only the restored version matters. A run that is in progress or due replaces the lost ones.
            if job.is_restored_job() {
                return lost.contains(&Some(job.spec.template().id()));
            }
            !lost.is_empty() && job.job.as_ref().is_some_and(|status| !status.is_running() && status.cause == job.spec_version.0)
        };
        migrations_of(self.view, self.set).into_iter().filter(must_repeat).map(|job| self.restart(job)).collect()
    }

    /// Returns how far the copy may have been behind when the owner fell silent.
    pub(super) fn final_lag(&self) -> Option<Duration> {
        let (pair, report) = (self.set.pair, self.set.pair.standby.and_then(|node| self.report(node)));
        if let Some((lag, _)) = self.facts.lag {
            return report.and_then(|report| report.lag).max(Some(lag));
        }
        // An earlier leader may have granted leases for long after the standby has last heard from the owner.
        let longest = report?.copy_age?.saturating_sub(TAKEOVER_DELAY).max(report?.lag.unwrap_or_default());
        Some(if pair.freshness == Freshness::Current { longest.min(pair.max_loss) } else { longest })
    }

    /// Returns a time before which the standby's copy has all writes.
    fn copy_instant(&self) -> Option<Timestamp> {
        let at_standby = self.set.pair.standby.and_then(|node| self.report(node)?.copy_age);
        let age = at_standby.or(self.facts.lag.map(|(lag, silence)| lag + silence));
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
