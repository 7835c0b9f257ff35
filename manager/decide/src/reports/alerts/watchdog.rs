//! The alert for a cluster that cannot write its state. Such an alert cannot be stored, so one manager
//! keeps it in memory and sends it to the channels that it last knew.

use cluster_state::View;
use cluster_types::alert::{Alert, Problem, Rule};
use cluster_types::{NamedId, Timestamp};

use super::condition::{Condition, merge, minutes};
use super::outbox::Delivery;
use super::{channels, is_silenced};

/// A manager's observation that the state cannot be changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// The manager's host name.
    pub observer: String,
    /// The managers that it cannot reach.
    pub unreachable: Vec<String>,
    /// Whether it has no room for its log.
    pub is_disk_full: bool,
    /// Whether it notifies on behalf of all managers that it can reach.
    pub is_responsible: bool,
}

impl Outage {
    /// Describes the outage.
    #[must_use]
    pub fn problem(&self) -> Problem {
        let Self { observer, unreachable, .. } = self;
        let condition = match self.is_disk_full {
            true => Condition::new(Rule::DiskFull, ("node", observer), format!("the disk of manager {observer} is full"))
                .next(format!("cluster system df {observer}")),
            false => {
                Condition::new(Rule::NoLeader, ("node", observer), format!("manager {observer} has no leader")).next("cluster node ls")
            }
        };
        let unreachable = (!unreachable.is_empty()).then(|| format!("it cannot reach {}", unreachable.join(", ")));
        let effect = "containers keep running, but failed ones are not replaced and no other alerts open".to_owned();
        merge(&[&condition.topic("leader").critical().details(unreachable).details([effect])])
    }
}

/// Tracks outages on one manager.
#[derive(Debug, Default)]
pub struct Watchdog {
    /// The time at which the current outage began.
    since: Option<Timestamp>,
    alert: Option<(NamedId, Alert)>,
}

impl Watchdog {
    /// Returns the deliveries to attempt. `id` is used if an alert opens.
    pub fn step(&mut self, view: &View, outage: Option<&Outage>, now: Timestamp, id: NamedId) -> Vec<Delivery> {
        self.since = outage.map(|_| self.since.unwrap_or(now));
        let lasting = outage.filter(|outage| outage.is_responsible && self.since.is_some_and(|since| now.since(since) >= minutes(1)));
        let problem = lasting.map(Outage::problem).filter(|problem| !is_silenced(view, problem, now));
        let receivers = |alert: &Alert| {
            channels(view).filter(|(_, channel)| channel.receives(alert.problem.severity)).map(|(named, _)| named.id).collect()
        };
        match (self.alert.as_mut().filter(|(_, alert)| alert.resolved.is_none()), problem) {
            (None, Some(problem)) => {
                let alert = Alert::new(problem, now);
                self.alert = Some((id, Alert { pending: receivers(&alert), ..alert }));
            }
            (Some((_, alert)), problem) if outage.is_none() || (problem.is_some() && now.since(alert.announced) >= minutes(240)) => {
                (alert.resolved, alert.pending) = (outage.is_none().then_some(now), receivers(alert));
                (alert.announcements, alert.announced) = (alert.announcements + 1, now);
            }
            _ => {}
        }
        let Some(alert) = self.alert.as_ref().filter(|(_, alert)| now.since(alert.announced) < minutes(240)) else { return Vec::new() };
        let waiting = channels(view).filter(|(named, _)| alert.1.pending.contains(&named.id));
        waiting.map(|(named, channel)| Delivery::new(view, (named.id, channel), vec![alert.clone()])).collect()
    }

    /// Records that the last announcement has reached a channel.
    pub fn delivered(&mut self, channel: NamedId) {
        if let Some((_, alert)) = &mut self.alert {
            alert.pending.remove(&channel);
        }
    }
}
