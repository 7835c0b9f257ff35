//! Decides what to send to each channel, and when to try again.
//!
//! Each channel has at most one delivery in progress, so its messages arrive in order and a dead channel
//! delays no other. A delivery is recorded after it has succeeded. If the leader is lost between the
//! two, the next leader repeats the message with the same ID.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::View;
use cluster_types::alert::{Alert, Channel, ChannelKind, DeliveryError, DeliveryFailure, Notification};
use cluster_types::privileges::DASHBOARD_STACK;
use cluster_types::release::{Release, ReleaseState};
use cluster_types::{Change, Named, NamedContent, NamedId, Timestamp, Version};

use super::audience::follows;
use super::condition::minutes;
use super::{all, channels, is_silenced, replace};
use crate::queries::releases::Stored;

const HEARTBEAT_INTERVAL: Duration = minutes(1);
/// The delay after the first failure. It doubles with each further failure.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = minutes(5);
/// The longest delay that a server can ask for.
const MAX_REQUESTED_DELAY: Duration = minutes(60);
/// If more alerts than this are waiting, they are sent as one digest.
const MAX_SEPARATE_MESSAGES: usize = 5;
const MAX_DIGEST_ALERTS: usize = 100;

/// A message and its destination.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The channel's ID.
    pub channel_id: NamedId,
    /// The channel.
    pub channel: Channel,
    /// The message.
    pub notification: Notification,
}

impl Delivery {
    pub(super) fn new(view: &View, (channel_id, channel): (NamedId, &Channel), alerts: Vec<(NamedId, Alert)>) -> Self {
        let mix = |hash: u128, (id, alert): &(NamedId, Alert)| {
            hash.rotate_left(7).wrapping_add(id.bits()).wrapping_add(alert.announcements.into())
        };
        let cluster = view.cluster().map(|cluster| cluster.name.clone()).unwrap_or_default();
        let notification = Notification {
            id: format!("{:032x}", alerts.iter().fold(channel_id.bits(), mix)),
            cluster,
            dashboard: dashboard(view),
            alerts,
            release: None,
        };
        Self { channel_id, channel: channel.clone(), notification }
    }

    fn of_release(view: &View, channel: (NamedId, &Channel), (named, release): Stored<'_>) -> Self {
        let mut delivery = Self::new(view, channel, Vec::new());
        delivery.notification.id = format!("{:032x}", (channel.0.bits() ^ named.id.bits()).wrapping_add(release.decided.0.into()));
        delivery.notification.release = Some(Arc::clone(named));
        delivery
    }
}

/// Returns the address of the published dashboard. Only an operator can give a service the dashboard's secret, so
/// no other user can place a link of their own in notifications.
fn dashboard(view: &View) -> Option<String> {
    let (spec, secret) = (&view.service_by_name(&format!("{DASHBOARD_STACK}-web"))?.spec, format!("{DASHBOARD_STACK}_settings"));
    let route = spec.routes.first().filter(|_| spec.task.container.values.iter().any(|mount| mount.name == secret))?;
    Some(format!("https://{}", route.host))
}

#[derive(Debug, Default)]
struct ChannelState {
    is_busy: bool,
    not_before: Timestamp,
    failures: u32,
    /// The result of the last delivery, until the replicated state has it.
    result: Option<Result<(), String>>,
    /// The last announcement of each alert that was delivered.
    receipts: BTreeMap<NamedId, u32>,
    /// The log index of the last result of a release that was delivered.
    last_release: Version,
}

/// The deliveries of one leader.
#[derive(Debug, Default)]
pub struct Outbox(BTreeMap<NamedId, ChannelState>);

impl Outbox {
    /// Returns the deliveries to start. The caller must report each to [`Outbox::finish`].
    pub fn start(&mut self, view: &View, now: Timestamp) -> Vec<Delivery> {
        let mut deliveries = Vec::new();
        for (named, channel) in channels(view) {
            let state = self.0.entry(named.id).or_default();
            if state.is_busy || now < state.not_before {
                continue;
            }
            let alerts = next_alerts(view, named.id, state, now);
            let delivery = match !alerts.is_empty() || channel.kind == ChannelKind::Heartbeat {
                true => Some(Delivery::new(view, (named.id, channel), alerts)),
                false => next_release(view, channel, state).map(|release| Delivery::of_release(view, (named.id, channel), release)),
            };
            state.is_busy = delivery.is_some();
            deliveries.extend(delivery);
        }
        deliveries
    }

    /// Takes back a delivery that was not attempted.
    pub fn cancel(&mut self, delivery: &Delivery) {
        self.0.entry(delivery.channel_id).or_default().is_busy = false;
    }

    /// Records the result of a delivery.
    pub fn finish(&mut self, delivery: &Delivery, result: Result<(), DeliveryError>, now: Timestamp) {
        let (state, is_heartbeat) = (self.0.entry(delivery.channel_id).or_default(), delivery.channel.kind == ChannelKind::Heartbeat);
        let delay = match &result {
            Ok(()) | Err(DeliveryError { is_partial: true, .. }) => {
                state.receipts.extend(delivery.notification.alerts.iter().map(|(id, alert)| (*id, alert.announcements)));
                let release = delivery.notification.release.as_ref().and_then(|named| named.content.release());
                state.last_release = release.map_or(state.last_release, |release| release.decided);
                state.failures = 0;
                if is_heartbeat { HEARTBEAT_INTERVAL } else { Duration::ZERO }
            }
            Err(error) => {
                let backoff =
                    (FIRST_RETRY_DELAY * (1 << state.failures)).min(if is_heartbeat { HEARTBEAT_INTERVAL } else { MAX_RETRY_DELAY });
                state.failures = (state.failures + 1).min(10);
                backoff.max(error.retry_after.unwrap_or_default().min(MAX_REQUESTED_DELAY))
            }
        };
        (state.is_busy, state.not_before, state.result) = (false, now.plus(delay), Some(result.map_err(|error| error.reason)));
    }

    /// Returns an alert with the deliveries that the replicated state may not have yet.
    pub(super) fn with_receipts(&self, id: NamedId, alert: &Alert) -> Alert {
        let mut alert = alert.clone();
        for (channel, announcement) in self.0.iter().filter_map(|(channel, state)| Some((channel, state.receipts.get(&id)?))) {
            alert.notified.insert(*channel);
            if *announcement == alert.announcements {
                alert.pending.remove(channel);
            }
        }
        alert
    }

    /// Returns the changes that record whether channels work, and forgets what no longer exists.
    pub(super) fn channel_changes(&mut self, view: &View, now: Timestamp) -> Vec<Change> {
        self.0.retain(|id, _| view.named(*id).is_some());
        let change = |(id, state): (&NamedId, &mut ChannelState)| {
            state.receipts.retain(|alert, _| view.named(*alert).is_some());
            let change = record(view.named(*id)?, state.result.clone()?, state.last_release, now);
            state.result.take_if(|_| change.is_none());
            change
        };
        self.0.iter_mut().filter_map(change).collect()
    }
}

/// Returns the alerts for a channel's next message, the oldest first.
fn next_alerts(view: &View, channel: NamedId, state: &ChannelState, now: Timestamp) -> Vec<(NamedId, Alert)> {
    let is_waiting = |id, alert: &Alert| {
        alert.pending.contains(&channel)
            && state.receipts.get(&id) != Some(&alert.announcements)
            && (alert.resolved.is_some() || !is_silenced(view, &alert.problem, now))
    };
    let mut waiting: Vec<_> = all(view).filter(|(named, alert)| is_waiting(named.id, alert)).collect();
    waiting.sort_by_key(|(_, alert)| alert.announced);
    waiting.truncate(if waiting.len() > MAX_SEPARATE_MESSAGES { MAX_DIGEST_ALERTS } else { 1 });
    waiting.into_iter().map(|(named, alert)| (named.id, alert.clone())).collect()
}

/// Returns the release with the oldest result that a channel has yet to receive.
fn next_release<'v>(view: &'v View, channel: &Channel, state: &ChannelState) -> Option<Stored<'v>> {
    let after = channel.releases_after?.max(state.last_release);
    let has_result = |release: &Release| !release.result.state.is_open() && release.result.state != ReleaseState::Superseded;
    let waiting = view.releases().filter(|(_, it)| it.decided > after && has_result(it) && follows(view, channel, &it.stack));
    waiting.min_by_key(|(_, release)| release.decided)
}

/// Returns the change that records the result of a delivery in its channel, unless that is up to date.
#[must_use]
pub fn record_channel_status(named: &Named, result: Result<(), String>, now: Timestamp) -> Option<Change> {
    record(named, result, Version::default(), now)
}

fn record(named: &Named, result: Result<(), String>, last_release: Version, now: Timestamp) -> Option<Change> {
    let channel = named.content.channel()?;
    let failure =
        result.err().map(|reason| DeliveryFailure { since: channel.failure.as_ref().map_or(now, |failure| failure.since), reason });
    let releases_after = channel.releases_after.map(|index| index.max(last_release));
    replace(named, NamedContent::Channel(Box::new(Channel { failure, releases_after, ..channel.clone() })))
}
