//! The part of the protocol that runs on the leader. It exists only in memory, and each term starts with a
//! new one.

use std::time::Duration;

use cluster_types::{NodeId, bug};

use crate::{Freshness, Grant, LeaseRequest, Moment, Pair, Phase, Snapshot, StandbyReport, Step, TAKEOVER_DELAY};

/// How long a node counts as reachable after its last message.
const MESSAGE_LIFETIME: Duration = Duration::from_secs(5);

/// The leader's state for a [`Pair`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Arbiter {
    started: Moment,
    /// The latest time at which this or an earlier leader may have granted a lease.
    last_grant: Moment,
    request: Option<(Moment, LeaseRequest)>,
    report: Option<(Moment, StandbyReport)>,
    /// The last copy that the standby has reported, and whether that is older than the one before it.
    copy: Option<(Snapshot, bool)>,
}

impl Arbiter {
    /// Returns the state of a leader that has been elected and has applied all earlier entries.
    #[must_use]
    pub fn new(now: Moment) -> Self {
        let last_grant = if bug!(NewLeaderForgetsGrants) { Moment { uptime: Duration::ZERO, ..now } } else { now };
        Self { started: now, last_grant, request: None, report: None, copy: None }
    }

    /// Handles the request of the node `from`.
    ///
    /// After the request has arrived, the caller must confirm with a majority of the managers that it is still
    /// the leader. Otherwise it could grant a lease that its successor does not wait for.
    pub fn grant_lease(&mut self, pair: &Pair, from: NodeId, request: &LeaseRequest, now: Moment) -> Option<Grant> {
        if from != pair.owner && !bug!(FormerOwnerLeased) {
            return None;
        }
        // The lag in a request that others have overtaken is outdated.
        let is_overtaken = |known: LeaseRequest| known.pairing == request.pairing && known.sent.since(request.sent) > Some(Duration::ZERO);
        if !recent(self.request, now).is_some_and(is_overtaken) {
            self.request = Some((now, *request));
        }
        if pair.is_revoked() && !bug!(LeaderGrantsWhenRevoked) {
            return None;
        }
        if !bug!(LeaderGrantUncounted) {
            self.last_grant = now;
        }
        Some(Grant { requested: request.sent })
    }

    /// Delays a takeover as a lease would, for an owner that is reachable but cannot get one yet.
    pub fn delay_takeover(&mut self, now: Moment) {
        self.last_grant = now;
    }

    /// Handles the report of the node `from`.
    pub fn record_report(&mut self, pair: &Pair, from: NodeId, report: &StandbyReport, now: Moment) {
        if pair.standby == Some(from) {
            self.report = Some((now, *report));
            let order = |copy: &Snapshot| (copy.pairing, copy.number);
            if let Some(copy) = report.copy.filter(|copy| self.copy.is_none_or(|(known, _)| order(&known) != order(copy))) {
                self.copy = Some((copy, self.copy.is_some_and(|(known, _)| order(&copy) < order(&known))));
            }
        }
    }

    /// Returns whether the standby's copy has gone back in time, as it does if its host starts from a disk image. The
    /// reported lag is not that of such a copy.
    #[must_use]
    pub fn has_older_copy(&self, pair: &Pair) -> bool {
        self.copy.is_some_and(|(copy, is_older)| is_older && copy.pairing == pair.pairing)
    }

    /// Returns the step that the leader must propose for the epoch of `pair`.
    #[must_use]
    pub fn decide(&self, pair: &Pair, now: Moment) -> Option<Step> {
        pair.standby?;
        let report = recent(self.report, now).filter(|report| report.epoch == pair.epoch || bug!(OutdatedReportTrusted));
        let copy = report.and_then(|report| report.copy);
        let is_unleased = now.outlasts_leases(self.last_grant) && report.is_some_and(|report| report.has_no_lease) && copy.is_some();
        let is_current = pair.freshness == Freshness::Current;
        let has_failed = self.is_standby_lost(now) || report.is_some_and(|report| report.copy.is_none());
        let resume = Some(Step::Enter(Phase::Serving));
        match pair.phase {
            Phase::Suspended => {
                let has_owner = recent(self.request, now).is_some_and(|request| request.epoch == pair.epoch);
                (has_owner && report.is_some()).then_some(Step::Assign(pair.standby))
            }
            Phase::HandingOver
                if copy.is_some_and(|copy| copy.final_for.is_some_and(|it| it == pair.epoch || bug!(FormerFinalSnapshot))) =>
            {
                Some(Step::Promote)
            }
            Phase::HandingOver if has_failed || pair.freshness == Freshness::Behind => resume,
            Phase::Serving | Phase::HandingOver if is_unleased && is_current => Some(Step::Enter(Phase::Revoked { is_forced: false })),
            Phase::Serving | Phase::HandingOver => self.judge_lag(pair, now).map(Step::Mark),
            Phase::Revoked { is_forced } if is_unleased && (is_current || is_forced) => Some(Step::Promote),
            Phase::Revoked { is_forced: true } => resume.filter(|_| has_failed),
            // The standby has answered and cannot take over, or the owner has returned before the standby answered.
            Phase::Revoked { is_forced: false } => resume.filter(|_| report.is_some() || recent(self.request, now).is_some()),
        }
    }

    /// Returns whether the owner is reachable and the standby is not, so that the standby's copy may be given up.
    #[must_use]
    pub fn may_replace_standby(&self, pair: &Pair, now: Moment) -> bool {
        pair.is_settled() && recent(self.request, now).is_some() && self.is_standby_lost(now)
    }

    /// Returns the lag that the owner has last reported for this pairing, and the age of that report.
    #[must_use]
    pub fn lag(&self, pair: &Pair, now: Moment) -> Option<(Duration, Duration)> {
        let (at, request) = self.request.filter(|(_, request)| request.pairing == pair.pairing)?;
        request.lag.zip(now.since(at))
    }

    /// Returns whether the standby has a copy that it could take over with, if it has reported recently.
    #[must_use]
    pub fn has_copy(&self, pair: &Pair, now: Moment) -> Option<bool> {
        recent(self.report, now).filter(|report| report.epoch >= pair.pairing).map(|report| report.copy.is_some())
    }

    fn is_standby_lost(&self, now: Moment) -> bool {
        now.since(self.report.map_or(self.started, |(at, _)| at)).is_some_and(|silence| silence >= TAKEOVER_DELAY)
    }

    /// Returns the freshness that the owner's last request calls for, if it is another one.
    fn judge_lag(&self, pair: &Pair, now: Moment) -> Option<Freshness> {
        let request = recent(self.request, now).filter(|request| request.epoch == pair.epoch)?;
        let is_within = |limit: Duration| request.lag.is_some_and(|lag| lag <= limit);
        // The last quarter is the time that the owner has to learn of the change before it must stop.
        let (is_low, is_tolerable) = (is_within(pair.max_loss / 2), is_within(pair.max_loss / 4 * 3) || bug!(LagNeverMarked));
        match pair.freshness {
            Freshness::Behind if bug!(CatchUpUnconfirmed) => is_low.then_some(Freshness::Current),
            Freshness::Behind => is_low.then_some(Freshness::CatchingUp),
            _ if !is_tolerable => Some(Freshness::Behind),
            Freshness::CatchingUp => Some(Freshness::Current),
            Freshness::Current => None,
        }
    }
}

fn recent<T>(message: Option<(Moment, T)>, now: Moment) -> Option<T> {
    message.filter(|(at, _)| now.since(*at).is_some_and(|age| age <= MESSAGE_LIFETIME)).map(|(_, message)| message)
}
