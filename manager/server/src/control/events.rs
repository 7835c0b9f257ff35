//! Streams cluster events in log order, first from the disk and then from memory.
//!
//! The leader serves the stream, because it has the newest events. While there is no leader, any
//! manager serves the events that it has. A disconnected client resumes on another manager from the
//! last cursor that it received.

mod stored;

use std::sync::Arc;

use cluster_api::pb::events_request::Since;
use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::planning::scope::Scope;
use cluster_decide::reports::events;
use cluster_types::Timestamp;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tonic::Status;

use self::stored::StoredEvents;
use crate::core::{Core, Freshness, LeaderLocation, LeaderTerm};
use crate::event_history::{EventCursor, EventHistory, EventPage};
use crate::scope::{self, Limits};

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
        stored: StoredEvents::open(core, chronicle, request.since),
        chronicle: Arc::clone(chronicle),
        term,
        until: request.until_ms.map(Timestamp),
        is_over: request.past_only,
        filter,
        limits: scope::limits(),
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
        Some(Since::After(place)) => place.into(),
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
    stored: StoredEvents,
    until: Option<Timestamp>,
    /// Whether the stream ends after the recorded events, because the requested time range is over.
    is_over: bool,
    filter: pb::EventFilter,
    limits: Limits,
}

type NextResponse = Option<(Result<pb::EventsResponse, Status>, Option<EventReader>)>;

impl EventReader {
    /// Returns the next response, and the reader if the stream continues.
    async fn next(mut self) -> NextResponse {
        let mut unwanted = 0;
        loop {
            self.growth.mark_unchanged();
            let (missed, mut events) = match self.next_page().await {
                Ok(page) => page,
                Err(status) => return Some((Err(status), None)),
            };
            let (total, in_time) =
                (events.len(), events.iter().take_while(|event| self.until.is_none_or(|until| event.at_ms <= until.0)).count());
            events.truncate(in_time);
            self.retain_wanted(&mut events);
            self.is_over |= in_time < total;
            unwanted += in_time - events.len();
            if missed.is_some() || !events.is_empty() || unwanted >= MAX_SKIPPED_EVENTS {
                let response = pb::EventsResponse { missed_until_ms: missed.map(|at| at.0), events, place: Some(self.place.into()) };
                return Some((Ok(response), Some(self)));
            }
            if self.is_over && in_time == 0 {
                return None;
            }
            if total == 0
                && let Err(status) = self.wait().await
            {
                return Some((Err(status), None));
            }
        }
    }

    fn retain_wanted(&self, events: &mut Vec<pb::Event>) {
        let view = self.core.raft.view();
        let own = Scope::new(&view, self.limits.clone());
        events.retain(|event| matches_filter(&self.filter, event) && own.has_object(&event.r#type, &event.name));
    }

    /// Returns the next events, and the end of the gap before them if there is one.
    async fn next_page(&mut self) -> Result<(Option<Timestamp>, Vec<pb::Event>), Status> {
        loop {
            if let Some(page) = self.stored.next_page(&mut self.place).await? {
                return Ok(page);
            }
            let EventPage { missed, end, items } = self.chronicle.buffer().page_after(self.place);
            if missed.is_none() || !self.stored.catch_up(&self.core, &self.chronicle, self.place) {
                self.place = end;
                return Ok((missed, items.iter().map(|item| self.stored.with_author(item.message())).collect()));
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
fn matches_filter(filter: &pb::EventFilter, event: &pb::Event) -> bool {
    let concerns = |noun, names: &[String]| names.is_empty() || names.iter().any(|name| relates_to(event, noun, name));
    let is_one = |word: &String, words: &[String]| words.is_empty() || words.contains(word);
    is_one(&event.r#type, &filter.types)
        && is_one(&event.action, &filter.actions)
        && concerns("node", &filter.nodes)
        && concerns("service", &filter.services)
        && concerns("task", &filter.tasks)
        && concerns("network", &filter.networks)
}

/// Returns whether an event is about an object or something that belongs to it. A task belongs to its
/// service and its node. `text` is a name or an ID prefix.
fn relates_to(event: &pb::Event, noun: &str, text: &str) -> bool {
    (event.r#type == noun && (event.name == text || event.id.starts_with(text)))
        || event.facts.get(noun).is_some_and(|name| name == text)
        || event.facts.get(&format!("{noun}.id")).is_some_and(|id| id.starts_with(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_relates_to_its_service_by_name_or_id_prefix() {
        let facts = [("service", "web"), ("service.id", "abc")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let event = pb::Event { r#type: "task".into(), name: "web.1".into(), id: "xyz".into(), facts, ..Default::default() };
        let relates = |(noun, text)| relates_to(&event, noun, text);
        assert_eq!([("service", "web"), ("service", "ab"), ("task", "web.1"), ("task", "x")].map(relates), [true; 4]);
        assert_eq!([("service", "we"), ("service", "web.1"), ("node", "web"), ("task", "ab")].map(relates), [false; 4]);
    }
}
