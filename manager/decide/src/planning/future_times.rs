//! Corrects the stored times that a wrong clock has left, before a leader begins to act on them.
//!
//! Times that cannot be rewritten, or that identify something as those of backups do, stay. Their readers use
//! [`Timestamp::or_long_ago`].

use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::verdict::{Judgment, Verdict};
use cluster_types::{
    Certificate, Change, Cluster, JobStatus, Named, NamedContent, NamedKind, Node, NodeStep, Object, Service, ServiceStep, Timestamp,
    UpdateStatus,
};

use crate::base::cron::CronSchedule;

/// No retry is postponed for longer than this.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(86_400);

/// Returns independent changes. There are none unless the cluster's time has jumped, or it had no leader for long.
#[must_use]
pub fn correct(view: &View, now: Timestamp) -> Vec<Change> {
    let mut changes = Vec::from_iter(view.cluster().and_then(|cluster| overlay(cluster, now)));
    changes.extend(view.nodes().filter_map(|node| node_status(node, now)));
    for service in view.services() {
        let steps = job(service, now).map(ServiceStep::Job).into_iter().chain(update(service, now).map(ServiceStep::Update));
        let steps = steps.chain(judgment(service, now).map(ServiceStep::Judged));
        changes.extend(steps.map(|step| Change::Service(service.id, step)));
    }
    let kinds = [NamedKind::Alert, NamedKind::Silence, NamedKind::Certificate, NamedKind::Standby];
    changes.extend(kinds.into_iter().flat_map(|kind| view.named_of(kind, "")).filter_map(|named| named_object(named, now)));
    changes
}

/// Moves the times of past events back to `now` if they are in the future.
fn clamp<'t>(times: impl IntoIterator<Item = &'t mut Timestamp>, now: Timestamp) {
    times.into_iter().filter(|time| time.is_ahead_of(now)).for_each(|time| *time = now);
}

fn clamp_retry(at: Option<&mut Timestamp>, now: Timestamp) {
    clamp(at.filter(|at| at.is_ahead_of(now.plus(MAX_RETRY_DELAY))), now);
}

fn overlay(stored: &Cluster, now: Timestamp) -> Option<Change> {
    let mut cluster = stored.clone();
    let overlay = cluster.overlay.as_mut()?;
    clamp([&mut overlay.since, &mut overlay.switched], now);
    (cluster != *stored).then(|| Change::Update { object: Object::Cluster(Arc::new(cluster)), expect: stored.meta.version })
}

fn node_status(node: &Node, now: Timestamp) -> Option<Change> {
    let mut status = node.status.clone();
    clamp([&mut status.since], now);
    (status != node.status).then_some(Change::Node(node.id, NodeStep::Status(status)))
}

fn job(service: &Service, now: Timestamp) -> Option<JobStatus> {
    let mut status = service.job.clone()?;
    clamp([&mut status.started].into_iter().chain(&mut status.ended), now);
    // The margin keeps a leader whose clock is slightly behind from repeating a run.
    let soon = now.plus(cluster_types::ClockOffset::TOLERANCE);
    if let Some(next) = service.spec.schedule.as_ref().and_then(|schedule| CronSchedule::next(schedule, soon)) {
        status.next = status.next.map(|stored| stored.min(next));
    }
    (service.job.as_ref() != Some(&status)).then_some(status)
}

fn update(service: &Service, now: Timestamp) -> Option<UpdateStatus> {
    let mut status = service.update.clone()?;
    if status.progressed.is_ahead_of(now) {
        status.not_before = None;
    }
    clamp([&mut status.started, &mut status.progressed].into_iter().chain(&mut status.completed), now);
    // No leader has seen this deadline pass, so it says nothing about the update.
    let deadline = status.progressed.plus(service.spec.update.progress_deadline);
    if !status.state.is_completed() && now.is_ahead_of(deadline) {
        status.progressed = now;
    }
    (service.update.as_ref() != Some(&status)).then_some(status)
}

/// A probation that a wrong clock has timed begins again.
fn judgment(service: &Service, now: Timestamp) -> Option<Box<Judgment>> {
    let mut judgment = service.judgment.clone()?;
    clamp([&mut judgment.began], now);
    if let Verdict::Observing { since, until } = &mut judgment.verdict
        && since.is_ahead_of(now)
    {
        (*since, *until) = (now, until.shifted(*since, now));
    }
    judgment.comparison.take_if(|comparison| comparison.since.is_ahead_of(now));
    (service.judgment.as_ref() != Some(&judgment)).then_some(judgment)
}

fn named_object(stored: &Named, now: Timestamp) -> Option<Change> {
    let (mut named, written) = (stored.clone(), stored.meta.updated);
    match &mut named.content {
        NamedContent::Alert(alert) => clamp([&mut alert.opened, &mut alert.announced].into_iter().chain(&mut alert.resolved), now),
        NamedContent::Silence(silence) if written.is_ahead_of(now) => silence.until = silence.until.shifted(written, now),
        NamedContent::Certificate(stored) => certificate(stored, now),
        NamedContent::Standby(set) => {
            clamp(set.retry_at.as_mut().filter(|_| written.is_ahead_of(now)), now);
            clamp_retry(set.retry_at.as_mut(), now);
            clamp([&mut set.since], now);
        }
        _ => {}
    }
    (named != *stored).then(|| Change::Update { object: Object::Named(Arc::new(named)), expect: stored.meta.version })
}

/// The validity and the time of the renewal come from the issuer's clock.
fn certificate(certificate: &mut Certificate, now: Timestamp) {
    clamp(certificate.order.as_mut().map(|order| &mut order.placed), now);
    clamp_retry(certificate.issued.as_mut().and_then(|issued| issued.renewal.as_mut()?.ask_at.as_mut()), now);
    if let Some(backoff) = &mut certificate.backoff {
        if backoff.since.is_ahead_of(now) {
            (backoff.since, backoff.retry_at) = (now, now);
        }
        clamp_retry(Some(&mut backoff.retry_at), now);
    }
}

#[cfg(test)]
mod tests;
