//! Fans out cluster events from one shared manager stream to any number of subscribers.
//!
//! Each subscriber only keeps a cursor. It fetches past events from the managers' event history,
//! and does the same for events that it missed by falling behind the shared stream.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cluster_api::pb;
use cluster_api::pb::events_request::Since;
use cluster_client::{Client, Events, Failure, event_json};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{self, Receiver, WeakSender};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::engine::Engine;
use crate::wire::ApiError;

/// The object types for which Docker has swarm events.
const TYPES: [&str; 5] = ["service", "node", "network", "secret", "config"];
/// The number of events that are buffered for the slowest subscriber.
const CHANNEL_CAPACITY: usize = 1_024;
/// How long a new subscriber waits for the managers to open the event stream. After this timeout,
/// the stream is opened in the background, and the subscriber catches up once the managers are
/// reachable again.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The shared stream, which exists while there are subscribers.
#[derive(Default)]
struct EventHub(Mutex<Option<WeakSender<SharedEvent>>>);

#[derive(Clone)]
struct SharedEvent {
    place: Option<pb::EventPlace>,
    at_ms: u64,
    json: Arc<Value>,
}

impl From<pb::Event> for SharedEvent {
    fn from(event: pb::Event) -> Self {
        Self { json: Arc::new(event_json(&event)), place: event.place, at_ms: event.at_ms }
    }
}

/// Streams the events between two times (in nanoseconds since the epoch) as Docker JSON. The stream
/// is empty on a host that is not a manager.
pub(crate) async fn follow(engine: &Engine, since_ns: Option<u64>, until_ns: Option<u64>) -> BoxStream<'static, Arc<Value>> {
    // Allow stale reads, so that a manager without a leader still sends the events that it has. The
    // stream continues once a leader is elected.
    let (client, now_ms) = (engine.client.allow_stale(), now_ms());
    let Some(live) = engine.state::<EventHub>().subscribe(&client, now_ms).await else { return stream::empty().boxed() };
    let is_behind = since_ns.is_some() || until_ns.is_some();
    let since_ms = if is_behind { since_ns.unwrap_or_default() / 1_000_000 } else { now_ms };
    let until_ms = until_ns.map(|until| until / 1_000_000);
    let end = until_ms.and_then(|until| Instant::now().checked_add(Duration::from_millis(until.saturating_sub(now_ms))));
    let follower = Subscriber { client, live, past: None, is_behind, since: Since::SinceMs(since_ms), end };
    let all = stream::unfold(follower, |mut follower| async move { Some((follower.next().await?, follower)) });
    let is_wanted =
        move |told: &SharedEvent| since_ns.is_none_or(|_| told.at_ms >= since_ms) && until_ms.is_none_or(|until| told.at_ms <= until);
    all.map(stream::iter).flatten().filter_map(move |told| std::future::ready(is_wanted(&told).then_some(told.json))).boxed()
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn request(since: Option<Since>, past_only: bool) -> pb::EventsRequest {
    let filter = Some(pb::EventFilter { types: TYPES.map(str::to_owned).into(), ..Default::default() });
    pb::EventsRequest { since, until_ms: None, filter, past_only }
}

impl EventHub {
    async fn subscribe(&self, client: &Client, now_ms: u64) -> Option<Receiver<SharedEvent>> {
        let mut shared = self.0.lock().await;
        if let Some(sender) = shared.as_ref().and_then(WeakSender::upgrade) {
            let follower = sender.subscribe();
            // If there are no other subscribers, the shared stream is about to end, so open a new
            // one.
            if sender.receiver_count() > 1 {
                return Some(follower);
            }
        }
        let opened = match timeout(OPEN_TIMEOUT, Events::open(client, request(None, false))).await {
            Ok(Err(failure)) if is_no_manager(&failure) => return None,
            opened => opened.ok().and_then(Result::ok),
        };
        let (sender, follower) = broadcast::channel(CHANNEL_CAPACITY);
        *shared = Some(sender.downgrade());
        let client = client.clone();
        cluster_async::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                _ = forward_events(&client, opened, now_ms, &sender) => {}
            }
        });
        Some(follower)
    }
}

fn is_no_manager(failure: &Failure) -> bool {
    ApiError::from(failure.clone()).is_swarm_unavailable()
}

/// Forwards events to the subscribers until this host is no longer a manager.
async fn forward_events(
    client: &Client,
    mut opened: Option<Events>,
    since_ms: u64,
    followers: &broadcast::Sender<SharedEvent>,
) -> Option<()> {
    while opened.is_none() {
        sleep(RETRY_INTERVAL).await;
        match Events::open(client, request(Some(Since::SinceMs(since_ms)), false)).await {
            Err(failure) if is_no_manager(&failure) => return None,
            tried => opened = tried.ok(),
        }
    }
    let mut events = opened?;
    loop {
        events.next().await.ok()??.into_iter().for_each(|event| drop(followers.send(event.into())));
    }
}

struct Subscriber {
    client: Client,
    live: Receiver<SharedEvent>,
    /// The subscriber's own stream while it catches up.
    past: Option<Box<Events>>,
    is_behind: bool,
    /// The cursor after the last delivered event.
    since: Since,
    end: Option<Instant>,
}

impl Subscriber {
    /// Returns the next batch of events, which may be empty, or `None` at the end.
    async fn next(&mut self) -> Option<Vec<SharedEvent>> {
        let mut told = if self.is_behind { Box::pin(self.catch_up()).await? } else { self.listen().await? };
        if let Since::After(had) = self.since {
            told.retain(|told| told.place.is_none_or(|place| (place.index, place.event) > (had.index, had.event)));
        }
        self.since = told.iter().rev().find_map(|told| told.place).map_or(self.since, Since::After);
        Some(told)
    }

    async fn catch_up(&mut self) -> Option<Vec<SharedEvent>> {
        let mut past = match self.past.take() {
            Some(past) => past,
            None => Box::new(Events::open(&self.client, request(Some(self.since), true)).await.ok()?),
        };
        let events = past.next().await.ok()?;
        self.is_behind = events.is_some();
        self.past = self.is_behind.then_some(past);
        Some(events.into_iter().flatten().map(SharedEvent::from).collect())
    }

    async fn listen(&mut self) -> Option<Vec<SharedEvent>> {
        let heard = match self.end {
            Some(end) => timeout_at(end, self.live.recv()).await.ok()?,
            None => self.live.recv().await,
        };
        self.is_behind = matches!(heard, Err(RecvError::Lagged(_)));
        (self.is_behind || heard.is_ok()).then(|| heard.into_iter().collect())
    }
}
