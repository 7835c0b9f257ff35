//! The receiving end of the notification channel.

use std::collections::BTreeMap;

use cluster_types::NamedId;
use cluster_types::alert::{Alert, Notification};

/// The time in which a leader must have recorded a delivery.
const RECORDING_TIME_MS: u64 = 500;

/// The announcements that have arrived.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    /// Each announcement once, in order, with the virtual time of its arrival.
    pub(crate) received: Vec<(u64, NamedId, Alert)>,
    /// The time at which each message ID last arrived.
    arrivals: BTreeMap<String, u64>,
    /// The times at which a leader was killed.
    kills: Vec<u64>,
    /// The messages that a new leader repeated, because its predecessor could not record them.
    pub(crate) repeats: u64,
    /// The virtual time until which deliveries fail.
    pub(crate) down_until: u64,
}

impl Inbox {
    pub(crate) fn leader_was_killed(&mut self, now: u64) {
        self.kills.push(now);
    }

    /// Records a message. Fails if it is repeated although its sender had time to record the delivery.
    pub(crate) fn receive(&mut self, notification: &Notification, now: u64) -> Result<(), String> {
        match self.arrivals.insert(notification.id.clone(), now) {
            None => self.received.extend(notification.alerts.iter().map(|(id, alert)| (now, *id, alert.clone()))),
            Some(sent) if self.kills.iter().any(|kill| (sent..sent + RECORDING_TIME_MS).contains(kill)) => self.repeats += 1,
            Some(sent) => return Err(format!("the message from {sent} ms was repeated")),
        }
        Ok(())
    }
}
