//! Decides the number of replicas of one service. The two windows come from Knative. The tolerance,
//! the step limit and the delay before a decrease come from the Kubernetes HPA.

use std::collections::VecDeque;
use std::time::Duration;

use cluster_types::Timestamp;
use cluster_types::scaling::{Autoscale, Signal};

use super::window::{LONG, Load, SHORT, SURGE, Window};

pub(super) const WAKE_REASON: &str = "a request is waiting";
/// The factor by which a measurement must change to count.
const TOLERANCE: f64 = 1.1;
/// The overload at which two readings are enough. Saturated CPUs exceed it at the default target.
const SURGE_FACTOR: f64 = 1.3;
/// The period in which the count may double, or grow by [`MIN_STEP`].
const STEP_PERIOD: Duration = Duration::from_secs(15);
const MIN_STEP: u64 = 4;
/// How long a count is kept after the long window has called for it. Together they span five minutes.
const DECREASE_DELAY: Duration = Duration::from_secs(240);
/// How long new replicas have to show that they help.
const TRIAL_PERIOD: Duration = Duration::from_secs(30);
const DEFAULT_IDLE_TIME: Duration = Duration::from_secs(300);
/// The number of cores above which a service is working, even without requests. Health checks need less.
const BUSY_CORES: f64 = 0.1;
/// How long a command waits for a stopped service to start.
pub const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of a service.
#[derive(Debug, Clone, Copy)]
pub struct Situation {
    /// The range and the targets.
    pub policy: Autoscale,
    /// The current count, including the replicas that are starting.
    pub replicas: u64,
    /// The replicas that serve.
    pub serving: u64,
    /// Whether a replica cannot be scheduled.
    pub has_no_room: bool,
    /// Whether a rollout is unfinished.
    pub is_updating: bool,
    /// The idle time after which the service stops, if its minimum is 0.
    pub sleep_after: Option<Duration>,
}

/// Why a service has fewer replicas than its load calls for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// The count is at the end of the range.
    Maximum,
    /// The count has just grown.
    StepSize,
    /// The effect of the last step is not known yet.
    Trial,
    /// The last step had no effect.
    NoEffect,
    /// A replica cannot be scheduled.
    NoRoom,
}

impl Limit {
    /// Returns the limit as a clause.
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::Maximum => "the maximum is reached",
            Self::StepSize => "the count can double, or grow by 4, only every 15 s",
            Self::Trial => "the last step has yet to show that more replicas help",
            Self::NoEffect => "more replicas did not help, so the requests probably wait for something else, such as a database",
            Self::NoRoom => "no node has room for another replica",
        }
    }
}

/// The result of one evaluation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Decision {
    /// The number of replicas that the service should have.
    pub replicas: u64,
    /// The reason for that number, as a clause.
    pub reason: String,
    /// What keeps the number from being higher.
    pub limit: Option<Limit>,
    /// A sentence with the readings and the arithmetic for each target.
    pub readings: Vec<String>,
}

/// The measurements before a step that waiting requests have caused. Only this signal can come from a
/// slow dependency, which lowers the other two.
#[derive(Debug, Clone, Copy)]
struct Trial {
    throughput: f64,
    /// When the new replicas began to serve.
    began: Timestamp,
    /// The last time at which the throughput had not improved.
    unimproved: Timestamp,
    /// The last time at which too many requests were waiting.
    overloaded: Timestamp,
}

/// The history of one service.
#[derive(Debug, Default)]
pub struct Scaler {
    window: Window,
    /// The counts of the last [`STEP_PERIOD`].
    counts: VecDeque<(Timestamp, u64)>,
    /// Counts that must be kept until some time, and why.
    floors: Vec<(Timestamp, u64, &'static str)>,
    trial: Option<Trial>,
    /// The last time at which the service was not known to be idle.
    active: Timestamp,
    was_serving: bool,
}

impl Scaler {
    /// Records a reading, and returns the decision that follows from all readings so far.
    pub fn decide(&mut self, service: &Situation, load: Load, now: Timestamp) -> Decision {
        self.record(service, load, now);
        let Situation { policy, replicas, .. } = *service;
        let plain = |replicas, reason: &str| Decision { replicas, reason: reason.to_owned(), ..Decision::default() };
        let is_idle = now.since(self.active) >= service.sleep_after.unwrap_or(DEFAULT_IDLE_TIME);
        let decision = match replicas {
            _ if policy.clamp(replicas) != replicas => plain(policy.clamp(replicas), "the range has changed"),
            0 if load.is_active => plain(1, WAKE_REASON),
            _ if replicas == 0 || policy.min == 0 && is_idle => plain(0, "the service is idle, and sleeps until the next request"),
            _ => self.increase(service, now).unwrap_or_else(|| self.decrease(service)),
        };
        if decision.replicas == 0 {
            // A stop ends the idle period, even if the service is started again before the next reading.
            self.active = now;
        }
        let limit = service.has_no_room.then_some(Limit::NoRoom).or(decision.limit);
        Decision { limit, readings: policy.effective_targets().map(|target| self.describe(target)).collect(), ..decision }
    }

    fn record(&mut self, service: &Situation, load: Load, now: Timestamp) {
        // Requests that wait for the first replica say nothing about its capacity.
        let has_served = std::mem::replace(&mut self.was_serving, service.serving > 0) && self.was_serving;
        self.window.push(now, Load { in_flight: if has_served { load.in_flight } else { 0.0 }, ..load });
        let doubt = match self.counts.back() {
            None => Some((DECREASE_DELAY + LONG, "the load has been measured for less than 5 minutes")),
            Some(_) if load.is_incomplete => Some((LONG, "readings of the last minute are missing")),
            Some(_) if service.is_updating => Some((SHORT, "a rollout is in progress")),
            Some((_, before)) if *before < service.replicas => Some((LONG, "the count has grown in the last minute")),
            Some(_) => None,
        };
        // A service that cannot start is not idle. Stopping it would hide its problem until the next request.
        if load.is_active || !has_served || doubt.is_some() || self.window.mean(SHORT, |load| load.cores) > BUSY_CORES {
            self.active = now;
        }
        let needs =
            service.policy.effective_targets().map(|(signal, target)| needed(self.window.mean(LONG, |load| load.of(signal)), target));
        let need = (now.plus(DECREASE_DELAY), needs.max().unwrap_or(0), "this fits the highest load of the last 5 minutes");
        for floor in doubt.map(|(time, why)| (now.plus(time), u64::MAX, why)).into_iter().chain([need]) {
            self.floors.retain(|(until, count, _)| *until > now && (*until > floor.0 || *count > floor.1));
            self.floors.push(floor);
        }
        self.counts.retain(|(at, _)| now.since(*at) < STEP_PERIOD);
        self.counts.push_back((now, service.replicas));
        self.trial = self.trial.and_then(|trial| self.continue_trial(trial, service, now));
    }

    /// A trial ends when the throughput has improved, or the waiting has ended.
    fn continue_trial(&self, trial: Trial, service: &Situation, now: Timestamp) -> Option<Trial> {
        let now_if = |holds, otherwise| if holds { now } else { otherwise };
        let target = service.policy.targets[Signal::Requests as usize];
        let trial = Trial {
            began: now_if(service.serving < service.replicas, trial.began),
            unimproved: now_if(self.window.mean(SHORT, |load| load.throughput) <= TOLERANCE * trial.throughput, trial.unimproved),
            overloaded: now_if(self.overload((Signal::Requests, target), service.replicas).is_some(), trial.overloaded),
            ..trial
        };
        (target > 0 && now.since(trial.unimproved) <= SHORT && now.since(trial.overloaded) < TRIAL_PERIOD).then_some(trial)
    }

    /// Returns the level of a signal if it is too high for the replicas.
    fn overload(&self, (signal, target): (Signal, u32), replicas: u64) -> Option<f64> {
        let (capacity, sustained) = (f64::from(target) * replicas as f64, self.window.sustained(signal));
        let level =
            if sustained >= SURGE_FACTOR * capacity { sustained } else { sustained.min(self.window.mean(SHORT, |load| load.of(signal))) };
        (level > TOLERANCE * capacity).then_some(level)
    }

    fn increase(&mut self, service: &Situation, now: Timestamp) -> Option<Decision> {
        let overloads = service.policy.effective_targets().filter_map(|target| Some((target, self.overload(target, service.replicas)?)));
        let trial = |signal| self.trial.filter(|_| signal == Signal::Requests);
        let ((signal, target), level) =
            overloads.max_by_key(|((signal, target), level)| (trial(*signal).is_none(), needed(*level, *target)))?;
        let (wanted, base) = (needed(level, target), self.counts.iter().map(|(_, count)| *count).min()?);
        let (most, limit) = match (trial(signal), (2 * base).max(base + MIN_STEP)) {
            _ if service.has_no_room => (service.replicas, Limit::NoRoom),
            (Some(trial), _) if now.since(trial.began) >= TRIAL_PERIOD => (service.replicas, Limit::NoEffect),
            (Some(_), _) => (service.replicas, Limit::Trial),
            (None, step) if step < u64::from(service.policy.max) => (step.max(service.replicas), Limit::StepSize),
            (None, _) => (service.policy.max.into(), Limit::Maximum),
        };
        if signal == Signal::Requests && most > service.replicas {
            let throughput =
                [SURGE, SHORT, LONG].map(|window| self.window.mean(window, |load| load.throughput)).into_iter().fold(0.0, f64::max);
            self.trial = Some(Trial { throughput, began: now, unimproved: now, overloaded: now });
        }
        let reason = format!("{level:.0}{} at {target} per replica call for {wanted}", unit(signal));
        Some(Decision { replicas: wanted.min(most), reason, limit: (most < wanted).then_some(limit), readings: Vec::new() })
    }

    fn decrease(&self, service: &Situation) -> Decision {
        let (_, floor, why) = self.floors.iter().copied().max_by_key(|(_, count, _)| *count).unwrap_or_default();
        let recent =
            service.policy.effective_targets().map(|(signal, target)| needed(self.window.mean(SHORT, |load| load.of(signal)), target));
        let replicas = service.policy.clamp(recent.fold(floor, u64::max).clamp(1, service.replicas));
        let reason = if service.replicas == u64::from(service.policy.min) { "this is the minimum" } else { why };
        Decision { replicas, reason: reason.to_owned(), ..Decision::default() }
    }

    fn describe(&self, (signal, target): (Signal, u32)) -> String {
        let [short, long] = [SHORT, LONG].map(|window| self.window.mean(window, |load| load.of(signal)));
        let [short, long] = [short, long].map(|level| format!("{level:.1}{} / {target} = {}", unit(signal), needed(level, target)));
        format!("Replicas needed over 6 s: {short}; over 60 s: {long}.")
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates, and no load is negative")]
fn needed(level: f64, target: u32) -> u64 {
    (level / f64::from(target)).ceil() as u64
}

fn unit(signal: Signal) -> &'static str {
    ["% CPU", " requests in flight", " requests per second"][signal as usize]
}
