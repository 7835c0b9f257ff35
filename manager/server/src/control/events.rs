//! Streams cluster events in log order, from any position that is still in the event history.
//!
//! The leader serves the stream, because it has the newest events. While there is no leader, any
//! manager serves the events that it has. A disconnected client resumes on another manager from the
//! last cursor that it received.

use std::sync::Arc;

use cluster_api::pb::events_request::Since;
use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::news::{self, News};
use cluster_types::{ObjectKind, Timestamp, Version};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tonic::Status;

use crate::chronicle::{Chapter, Chronicle, Item, Place};
use crate::core::{Core, Freshness, Leader, Term};

/// The number of filtered-out events after which the client is sent its new cursor anyway.
const UNWANTED: usize = 256;

/// The response stream. Its first message carries the starting cursor.
pub(super) type Read = BoxStream<'static, Result<pb::EventsResponse, Status>>;

/// Opens an event stream.
pub(super) async fn open(core: &Arc<Core>, chronicle: &Arc<Chronicle>, request: pb::EventsRequest) -> Result<(Read, Freshness), ApiError> {
    let filter = request.filter.unwrap_or_default();
    known("type", &filter.types, news::TYPES)?;
    known("event", &filter.actions, news::ACTIONS)?;
    let term = core.term();
    let (_, freshness) = core.read().await;
    // Record all entries applied before the request, so that a stream that ends in the past does
    // not miss them.
    chronicle.caught_up().await;
    let reader = Reader {
        core: Arc::clone(core),
        growth: chronicle.growth(),
        place: begin(chronicle, request.since),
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
fn known(what: &str, words: &[String], all: &[&str]) -> Result<(), ApiError> {
    match words.iter().find(|word| !all.contains(&word.as_str())) {
        Some(word) => Err(FieldError::new(what, format!("unknown value `{}`: use one of {}", word.escape_debug(), all.join(", "))).into()),
        None => Ok(()),
    }
}

/// Returns the position after which the stream starts.
fn begin(chronicle: &Chronicle, since: Option<Since>) -> Place {
    let past = chronicle.past();
    match since {
        None => past.end(),
        Some(Since::SinceMs(at)) => past.before(Timestamp(at)),
        Some(Since::After(place)) => Place { index: Version(place.index), event: place.event },
    }
}

struct Reader {
    core: Arc<Core>,
    chronicle: Arc<Chronicle>,
    growth: watch::Receiver<()>,
    /// The term during which this manager leads and so has all events. `None` if there was no
    /// leader.
    term: Option<Term>,
    place: Place,
    until: Option<Timestamp>,
    /// Whether the stream ends after the recorded events, because the requested time range is over.
    is_over: bool,
    filter: pb::EventFilter,
}

type Step = Option<(Result<pb::EventsResponse, Status>, Option<Reader>)>;

impl Reader {
    /// Returns the next response, and the reader if the stream continues.
    async fn next(mut self) -> Step {
        let mut unwanted = 0;
        loop {
            self.growth.mark_unchanged();
            let Chapter { missed, end, items } = self.chronicle.past().after(self.place);
            self.place = end;
            let in_time = items.iter().take_while(|item| self.until.is_none_or(|until| item.at <= until)).count();
            let wanted = items.iter().take(in_time).filter(|item| wants(&self.filter, &item.news));
            let events: Vec<pb::Event> = wanted.map(|item| event(item)).collect();
            self.is_over |= in_time < items.len();
            unwanted += in_time - events.len();
            if missed.is_some() || !events.is_empty() || unwanted >= UNWANTED {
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
                self.chronicle.caught_up().await;
                self.is_over = true;
            }
            () = is_behind(&self.core, self.term.as_ref()) => return Err(self.core.not_leading()),
        }
        Ok(())
    }
}

/// Waits until this manager stops leading or, if there was no leader, until there is one.
async fn is_behind(core: &Core, term: Option<&Term>) {
    let Some(term) = term else {
        let mut leadership = core.raft.leadership();
        while core.leader() == Leader::Nobody && leadership.changed().await.is_ok() {}
        return;
    };
    term.ended.cancelled().await;
}

/// Returns whether an event matches at least one value of every non-empty filter list.
fn wants(filter: &pb::EventFilter, news: &News) -> bool {
    let concerns = |kind, names: &[String]| names.is_empty() || names.iter().any(|name| news.concerns(kind, name));
    let is_one = |word: &str, words: &[String]| words.is_empty() || words.iter().any(|wanted| wanted == word);
    is_one(news.noun, &filter.types)
        && is_one(news.action, &filter.actions)
        && concerns(ObjectKind::Node, &filter.nodes)
        && concerns(ObjectKind::Service, &filter.services)
        && concerns(ObjectKind::Task, &filter.tasks)
        && concerns(ObjectKind::Network, &filter.networks)
}

fn event(item: &Item) -> pb::Event {
    let News { about, noun, name, action, words, facts } = &item.news;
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

impl From<Place> for pb::EventPlace {
    fn from(place: Place) -> Self {
        Self { index: place.index.0, event: place.event }
    }
}
