//! Examples of the protocol on a perfect network. `tests/sim-standby` has the faults.

use std::time::Duration;

use cluster_types::NodeId;

use super::*;

const OWNER: NodeId = NodeId::from_bits(1);
const STANDBY: NodeId = NodeId::from_bits(2);

/// The participants, which share one clock, and which of them can reach each other.
struct Trio {
    second: u64,
    pair: Pair,
    arbiter: Arbiter,
    owner: Replica,
    standby: Replica,
    copy: Option<Snapshot>,
    reaches_leader: bool,
    reaches_standby: bool,
}

fn at(second: u64) -> Moment {
    Moment { boot: 1, uptime: Duration::from_secs(second) }
}

impl Trio {
    fn current() -> Self {
        let pair = Pair::new(OWNER).after(1, Step::Assign(Some(STANDBY))).unwrap();
        let [owner, standby] = [OWNER, STANDBY].map(|node| Replica::new(node, pair, at(0)));
        let mut trio =
            Self { second: 0, pair, arbiter: Arbiter::new(at(0)), owner, standby, copy: None, reaches_leader: true, reaches_standby: true };
        assert_eq!(trio.run(5).0, [Step::Mark(Freshness::CatchingUp), Step::Mark(Freshness::Current)]);
        trio
    }

    fn apply(&mut self, step: Step) {
        self.pair = self.pair.after(self.pair.epoch, step).unwrap();
    }

    /// Returns the leader's steps, and for how many of the seconds the first owner could write.
    fn run(&mut self, seconds: u64) -> (Vec<Step>, u64) {
        let (mut steps, mut writable) = (Vec::new(), 0);
        for _ in 0..seconds {
            self.second += 1;
            let now = at(self.second);
            self.exchange(now);
            writable += u64::from(self.owner.permit(now).allows(now.uptime) && !self.owner.must_stop());
            if let Some(step) = self.arbiter.decide(&self.pair, now) {
                self.apply(step);
                steps.push(step);
            }
        }
        (steps, writable)
    }

    fn exchange(&mut self, now: Moment) {
        self.standby.follow(self.pair, now);
        if self.reaches_leader {
            self.owner.follow(self.pair, now);
        }
        if let Some(snapshot) = self.owner.describe_snapshot(self.second, !self.owner.must_stop(), now).filter(|_| self.reaches_standby)
            && self.standby.accept_snapshot(OWNER, &snapshot, self.copy.as_ref(), now)
        {
            self.copy = Some(snapshot);
            self.owner.acknowledge(snapshot, now);
        }
        if let Some(request) = self.owner.lease_request(now) {
            let from_leader = self.reaches_leader.then(|| self.arbiter.grant_lease(&self.pair, OWNER, &request, now));
            let from_standby = self.reaches_standby.then(|| self.standby.grant_lease(OWNER, &request, now));
            [from_leader, from_standby].into_iter().flatten().flatten().for_each(|grant| self.owner.accept_lease(grant, now));
        }
        if let Some(report) = self.standby.report(self.copy.as_ref(), now) {
            self.arbiter.record_report(&self.pair, STANDBY, &report, now);
        }
    }
}

#[test]
fn an_isolated_owner_stops_before_the_standby_takes_over() {
    let mut trio = Trio { reaches_leader: false, reaches_standby: false, ..Trio::current() };
    assert_eq!(trio.run(14), (vec![], 9));
    assert_eq!(trio.run(3), (vec![Step::Enter(Phase::Revoked { is_forced: false }), Step::Promote], 0));
    assert_eq!(trio.standby.permit(at(trio.second)), Permit::Unlimited);
    (trio.reaches_leader, trio.reaches_standby) = (true, true);
    assert_eq!(trio.run(60), (vec![], 0));
}

#[test]
fn either_lease_keeps_the_owner_running() {
    assert_eq!(Trio { reaches_leader: false, ..Trio::current() }.run(300), (vec![], 300));
    assert_eq!(Trio { reaches_standby: false, ..Trio::current() }.run(300), (vec![Step::Mark(Freshness::Behind)], 300));
}

#[test]
fn a_standby_that_is_behind_takes_over_only_when_a_user_accepts_the_loss() {
    let mut trio = Trio { reaches_standby: false, ..Trio::current() };
    trio.run(60);
    trio.reaches_leader = false;
    trio.arbiter = Arbiter::new(at(trio.second));
    assert_eq!(trio.run(300).0, []);
    trio.apply(Step::Enter(Phase::Revoked { is_forced: true }));
    assert_eq!(trio.run(1).0, [Step::Promote]);
}

#[test]
fn a_handover_waits_for_no_lease() {
    let mut trio = Trio::current();
    trio.apply(Step::Enter(Phase::HandingOver));
    assert_eq!(trio.run(1), (vec![Step::Promote], 0));
}

#[test]
fn a_handover_whose_snapshot_never_arrives_is_canceled() {
    let mut trio = Trio { reaches_standby: false, ..Trio::current() };
    trio.apply(Step::Enter(Phase::HandingOver));
    assert_eq!(trio.run(60).0, [Step::Mark(Freshness::Behind), Step::Enter(Phase::Serving)]);
    assert_eq!(trio.run(10), (vec![], 10));
}

#[test]
fn a_lease_survives_a_restart_of_the_process_but_not_of_the_host() {
    let Trio { mut owner, second, .. } = Trio::current();
    owner.restart(at(second + 1));
    assert_eq!(owner.permit(at(second + 1)), Permit::Until(at(second).uptime + LEASE));
    let rebooted = Moment { boot: 2, ..at(second + 1) };
    owner.accept_lease(Grant { requested: at(second + 1) }, rebooted);
    assert_eq!(owner.permit(rebooted), Permit::Denied);
}

#[test]
fn a_grant_from_the_future_gives_no_lease() {
    let Trio { mut owner, second, .. } = Trio::current();
    owner.accept_lease(Grant { requested: at(second + 1_000) }, at(second));
    assert_eq!(owner.permit(at(second)), Permit::Until(at(second).uptime + LEASE));
}

#[test]
fn invalid_steps_are_refused() {
    let (alone, paired) = (Pair::new(OWNER), Trio::current().pair);
    let handing_over = Pair { phase: Phase::HandingOver, ..paired };
    let refusal = |pair: Pair, step| pair.after(pair.epoch, step).unwrap_err();
    assert_eq!(paired.after(paired.epoch - 1, Step::Assign(None)), Err(StepError::Outdated));
    assert_eq!(refusal(alone, Step::Assign(Some(OWNER))), StepError::SameNode);
    assert_eq!(refusal(alone, Step::Enter(Phase::HandingOver)), StepError::NoStandby);
    assert_eq!(refusal(paired, Step::Promote), StepError::NotPrepared);
    assert_eq!(refusal(paired, Step::Limit(MIN_MAX_LOSS / 2)), StepError::LimitTooSmall);
    assert_eq!(refusal(handing_over, Step::Assign(None)), StepError::InProgress);
}

#[test]
fn a_delayed_request_does_not_make_a_standby_current() {
    let pair = Pair::new(OWNER).after(1, Step::Assign(Some(STANDBY))).unwrap();
    let request =
        |sent, lag| LeaseRequest { epoch: pair.epoch, pairing: pair.pairing, sent: at(sent), lag: Some(Duration::from_secs(lag)) };
    let mut arbiter = Arbiter::new(at(0));
    arbiter.grant_lease(&pair, OWNER, &request(80, 75), at(80));
    arbiter.grant_lease(&pair, OWNER, &request(10, 5), at(80));
    assert_eq!(arbiter.decide(&pair, at(80)), None);
    arbiter.grant_lease(&pair, OWNER, &request(81, 5), at(81));
    assert_eq!(arbiter.decide(&pair, at(81)), Some(Step::Mark(Freshness::CatchingUp)));
}

#[test]
fn a_copy_that_has_gone_back_in_time_counts_as_older_until_the_next_transfer() {
    let Trio { mut arbiter, pair, copy, .. } = Trio::current();
    let results = [Some(50), Some(50), None, Some(20), Some(20), Some(51)].map(|number| {
        let copy = number.map(|number| Snapshot { number, ..copy.unwrap() });
        arbiter.record_report(&pair, STANDBY, &StandbyReport { epoch: pair.epoch, has_no_lease: true, copy }, at(9));
        arbiter.has_older_copy(&pair)
    });
    assert_eq!(results, [false, false, false, true, true, false]);
}
