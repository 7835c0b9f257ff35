//! The host's event log, as served by `docker events`. Recent events are kept in one shared buffer,
//! and each subscriber holds only a cursor.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::Stream;
use tokio::sync::watch;

/// The number of events that are kept.
const MAX_EVENTS: usize = 4096;

/// An event on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The time in nanoseconds since the epoch.
    pub at_ns: u64,
    /// The type of the object, such as `container` or `network`.
    pub kind: &'static str,
    /// The action, such as `start`.
    pub action: String,
    /// The ID of the object.
    pub id: String,
    /// Additional attributes.
    pub attributes: BTreeMap<String, String>,
}

/// An in-memory log of recent events. Clones share the same log.
#[derive(Debug, Clone, Default)]
pub struct EventLog(watch::Sender<EventBuffer>);

#[derive(Debug, Default)]
struct EventBuffer {
    /// The number of events evicted so far.
    gone: usize,
    events: VecDeque<Arc<Event>>,
}

impl EventLog {
    /// Appends an event with the current time.
    pub fn emit(&self, kind: &'static str, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        self.0.send_modify(|kept| {
            kept.events.push_back(Arc::new(Event { at_ns: now_ns(), kind, action: action.to_owned(), id: id.to_owned(), attributes }));
            if kept.events.len() > MAX_EVENTS {
                kept.events.pop_front();
                kept.gone += 1;
            }
        });
    }

    /// Yields after each event from now on. Events that occur in quick succession yield only once.
    pub(crate) fn changes(&self) -> impl Stream<Item = ()> + use<> {
        futures::stream::unfold(self.0.subscribe(), |mut events| async move { events.changed().await.is_ok().then_some(((), events)) })
    }

    /// Streams events from `since_ns`, or from now. If the subscriber falls behind and events are
    /// evicted, the stream yields `None` and ends.
    pub fn follow(&self, since_ns: Option<u64>) -> impl Stream<Item = Option<Arc<Event>>> + use<> {
        let kept = self.0.subscribe();
        let place = {
            let EventBuffer { gone, events } = &*kept.borrow();
            gone + events.partition_point(|event| since_ns.is_none_or(|since| event.at_ns < since))
        };
        futures::stream::unfold((kept, Some(place)), async |(mut kept, place)| {
            let place = place?;
            let now = kept.wait_for(|kept| place < kept.gone + kept.events.len()).await.ok()?;
            let event = place.checked_sub(now.gone).and_then(|at| now.events.get(at).cloned());
            drop(now);
            let next = event.as_ref().map(|_| place + 1);
            Some((event, (kept, next)))
        })
    }
}

/// Nanoseconds since the epoch.
#[must_use]
pub fn now_ns() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_slow_subscriber_is_notified_of_lost_events_and_does_not_block_others() {
        let journal = EventLog::default();
        let tell = |action: &str| journal.emit("container", action, "", BTreeMap::new());
        tell("before");
        let (slow, mut past) = (journal.follow(None), Box::pin(journal.follow(Some(0))));
        assert_eq!(past.next().await.unwrap().unwrap().action, "before");
        (0..=MAX_EVENTS).for_each(|_| tell("more"));
        let mut fresh = Box::pin(journal.follow(None));
        tell("last");
        assert_eq!(fresh.next().await.unwrap().unwrap().action, "last");
        assert_eq!(slow.collect::<Vec<_>>().await, [None]);
    }
}
