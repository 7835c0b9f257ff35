//! What has happened on this host, for those who follow it. The last events stay in memory, once for all: a reader holds his place and nothing else.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::Stream;
use tokio::sync::watch;

/// Events that are kept.
const KEPT: usize = 4096;

/// Something that has happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// When, in nanoseconds since the epoch.
    pub at_ns: u64,
    /// To what kind of thing: `container`, `network`.
    pub kind: &'static str,
    /// What: `start`.
    pub action: String,
    /// To which.
    pub id: String,
    /// What else there is to say.
    pub attributes: BTreeMap<String, String>,
}

/// See the module. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Journal(watch::Sender<Kept>);

#[derive(Debug, Default)]
struct Kept {
    /// How many are no longer kept.
    gone: usize,
    events: VecDeque<Arc<Event>>,
}

impl Journal {
    /// Something happens now.
    pub fn tell(&self, kind: &'static str, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        self.0.send_modify(|kept| {
            kept.events.push_back(Arc::new(Event { at_ns: now_ns(), kind, action: action.to_owned(), id: id.to_owned(), attributes }));
            if kept.events.len() > KEPT {
                kept.events.pop_front();
                kept.gone += 1;
            }
        });
    }

    /// The events from a moment on, or from now. None stands for events that went before this reader came to them, and is his last.
    pub fn follow(&self, since_ns: Option<u64>) -> impl Stream<Item = Option<Arc<Event>>> + use<> {
        let kept = self.0.subscribe();
        let place = {
            let Kept { gone, events } = &*kept.borrow();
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
    async fn a_reader_who_is_too_slow_is_told_so_and_holds_up_nobody() {
        let journal = Journal::default();
        let tell = |action: &str| journal.tell("container", action, "", BTreeMap::new());
        tell("before");
        let (slow, mut past) = (journal.follow(None), Box::pin(journal.follow(Some(0))));
        assert_eq!(past.next().await.unwrap().unwrap().action, "before");
        (0..=KEPT).for_each(|_| tell("more"));
        let mut fresh = Box::pin(journal.follow(None));
        tell("last");
        assert_eq!(fresh.next().await.unwrap().unwrap().action, "last");
        assert_eq!(slow.collect::<Vec<_>>().await, [None]);
    }
}
