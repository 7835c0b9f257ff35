//! Streams cluster events in log order, from any position that is still in the event history.
//!
//! The leader serves the stream, because it has the newest events. While there is no leader, any
//! manager serves the events that it has. A disconnected client resumes on another manager from the
//! last cursor that it received.

use std::sync::Arc;

use cluster_api::pb::events_request::Since;
use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::events::{self, UserEvent};
use cluster_types::{ObjectKind, Timestamp, Version};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tonic::Status;

use crate::core::{Core, Freshness, LeaderLocation, LeaderTerm};
use crate::event_history::{EventCursor, EventHistory, EventPage, RecordedEvent};

/// The number of filtered-out events after which the client is sent its new cursor anyway.
const MAX_SKIPPED_EVENTS: usize = 256;

/// The response stream. Its first message carries the starting cursor.
pub(super) type EventStream = BoxStream<'static, Result<pb::EventsResponse, Status>>;

/// Opens an event stream.
pub(super) async fn open(
    core: &Arc<Core>,
    chronicle: &Arc<EventHistory>,
    request: pb::EventsRequest,
) -> Result<(EventStream, Freshness), ApiError> {
    let filter = request.filter.unwrap_or_default();
    validate_filter("type", &filter.types, events::TYPES)?;
    validate_filter("event", &filter.actions, events::ACTIONS)?;
    let term = core.term();
    let (_, freshness) = core.read().await;
    // Wait until the history includes all entries applied before the request. Otherwise a stream of
    // past events could end before they are recorded.
    chronicle.flush().await;
    let reader = EventReader {
        core: Arc::clone(core),
        growth: chronicle.subscribe(),
        place: start_cursor(chronicle, request.since),
        chronicle: Arc::clone(chronicle),
        term,
        until: request.until_ms.map(Timestamp),
        is_over: request.past_only,
        filter,
    };
    let first = pb::EventsResponse { place: Some(reader.place.into()), ..pb::EventsResponse::default() };
    let rest = futures::stream::unfold(Some(reader), async |reader| reader?.next().await);
    Ok((futures::stream::iter([Ok(first)]).chain(rest).boxed(), freshness))
}

/// Rejects unknown filter values, because a client would otherwise wait forever for a match.
fn validate_filter(what: &str, words: &[String], all: &[&str]) -> Result<(), ApiError> {
    match words.iter().find(|word| !all.contains(&word.as_str())) {
        Some(word) => Err(FieldError::new(what, format!("unknown value `{}`: use one of {}", word.escape_debug(), all.join(", "))).into()),
        None => Ok(()),
    }
}

/// Returns the position after which the stream starts.
fn start_cursor(chronicle: &EventHistory, since: Option<Since>) -> EventCursor {
    let past = chronicle.buffer();
    match since {
        None => past.end(),
        Some(Since::SinceMs(at)) => past.cursor_before(Timestamp(at)),
        Some(Since::After(place)) => EventCursor { index: Version(place.index), event: place.event },
    }
}

struct EventReader {
    core: Arc<Core>,
    chronicle: Arc<EventHistory>,
    growth: watch::Receiver<()>,
    /// This manager's term as the leader, during which it has all events. `None` if the stream was
    /// opened while there was no leader.
    term: Option<LeaderTerm>,
    place: EventCursor,
    until: Option<Timestamp>,
    /// Whether the stream ends after the recorded events, because the requested time range is over.
    is_over: bool,
    filter: pb::EventFilter,
}

type NextResponse = Option<(Result<pb::EventsResponse, Status>, Option<EventReader>)>;

impl EventReader {
    /// Returns the next response, and the reader if the stream continues.
    async fn next(mut self) -> NextResponse {
        let mut unwanted = 0;
        loop {
            self.growth.mark_unchanged();
            let EventPage { missed, end, items } = self.chronicle.buffer().page_after(self.place);
            self.place = end;
            let in_time = items.iter().take_while(|item| self.until.is_none_or(|until| item.at <= until)).count();
            let wanted = items.iter().take(in_time).filter(|item| matches_filter(&self.filter, &item.news));
            let events: Vec<pb::Event> = wanted.map(|item| event_message(item)).collect();
            self.is_over |= in_time < items.len();
            unwanted += in_time - events.len();
            if missed.is_some() || !events.is_empty() || unwanted >= MAX_SKIPPED_EVENTS {
                let response = pb::EventsResponse { missed_until_ms: missed.map(|at| at.0), events, place: Some(self.place.into()) };
                return Some((Ok(response), Some(self)));
            }
            if self.is_over && in_time == 0 {
                return None;
            }
            if items.is_empty()
                && let Err(status) = self.wait().await
            {
                return Some((Err(status), None));
            }
        }
    }

    /// Waits for more events or for the end time. Fails if another manager may have newer events.
    async fn wait(&mut self) -> Result<(), Status> {
        let due = self.until.map(|until| until.since(self.core.clock.now()));
        tokio::select! {
            // This cannot fail, because the reader keeps the history alive.
            _ = self.growth.changed() => {}
            () = tokio::time::sleep(due.unwrap_or_default()), if due.is_some() => {
                self.chronicle.flush().await;
                self.is_over = true;
            }
            () = leadership_changed(&self.core, self.term.as_ref()) => return Err(self.core.not_leader_error()),
        }
        Ok(())
    }
}

/// Waits until this manager stops leading or, if there was no leader, until there is one.
async fn leadership_changed(core: &Core, term: Option<&LeaderTerm>) {
    let Some(term) = term else {
        let mut leadership = core.raft.leadership();
        while core.leader() == LeaderLocation::Unknown && leadership.changed().await.is_ok() {}
        return;
    };
    term.ended.cancelled().await;
}

/// Returns whether an event matches at least one value of every non-empty filter list.
fn matches_filter(filter: &pb::EventFilter, news: &UserEvent) -> bool {
    let concerns = |kind, names: &[String]| names.is_empty() || names.iter().any(|name| news.relates_to(kind, name));
    let is_one = |word: &str, words: &[String]| words.is_empty() || words.iter().any(|wanted| wanted == word);
    is_one(news.noun, &filter.types)
        && is_one(news.action, &filter.actions)
        && concerns(ObjectKind::Node, &filter.nodes)
        && concerns(ObjectKind::Service, &filter.services)
        && concerns(ObjectKind::Task, &filter.tasks)
        && concerns(ObjectKind::Network, &filter.networks)
}

fn event_message(item: &RecordedEvent) -> pb::Event {
    let UserEvent { about, noun, name, action, words, facts } = &item.news;
    pb::Event {
        place: Some(item.place.into()),
        at_ms: item.at.0,
        r#type: (*noun).to_owned(),
        action: (*action).to_owned(),
        id: about.id(),
        name: name.clone(),
        words: words.clone(),
        facts: facts.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect(),
    }
}

impl From<EventCursor> for pb::EventPlace {
    fn from(place: EventCursor) -> Self {
        Self { index: place.index.0, event: place.event }
    }
}
