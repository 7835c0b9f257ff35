//! The cluster's event stream. It resumes from its cursor after a disconnect, such as a leader
//! change.

use cluster_api::pb;
use cluster_api::pb::events_request::Since;
use cluster_async::compile_once;
use serde_json::{Map, Value, json};
use tonic::Streaming;

use crate::client::Client;
use crate::failure::Failure;

/// An open stream of events.
pub struct Events {
    client: Client,
    /// The request that resumes the stream after the last event received.
    rest: pb::EventsRequest,
    stream: Streaming<pb::EventsResponse>,
}

impl Events {
    /// Opens the stream.
    ///
    /// # Errors
    /// Fails if the cluster is unreachable or rejects the request.
    #[compile_once]
    pub async fn open(client: &Client, request: pb::EventsRequest) -> Result<Self, Failure> {
        let stream = client.read(client.control().events(request.clone())).await?;
        Ok(Self { client: client.clone(), rest: request, stream })
    }

    /// Returns the next events in order, or `None` when the end time is reached. If events are no
    /// longer retained, a marker event reports the gap, so that the history is not mistaken for
    /// complete.
    ///
    /// # Errors
    /// Fails if the stream breaks and cannot be reopened.
    pub async fn next(&mut self) -> Result<Option<Vec<pb::Event>>, Failure> {
        loop {
            match self.stream.message().await {
                Ok(Some(response)) => {
                    // The position stays at zero until the first event that is read from the disk.
                    self.rest.since = response.place.filter(|place| place.index > 0).map(Since::After).or(self.rest.since);
                    return Ok(Some(response.missed_until_ms.map(missed_events_marker).into_iter().chain(response.events).collect()));
                }
                Ok(None) => return Ok(None),
                Err(_) => {
                    let (client, rest) = (&self.client, &self.rest);
                    let open = || async { client.read(client.control().events(rest.clone())).await };
                    self.stream = client.reconnect(!rest.past_only && rest.until_ms.is_none(), open).await?;
                }
            }
        }
    }
}

fn missed_events_marker(until_ms: u64) -> pb::Event {
    let (r#type, action) = ("events".to_owned(), "missed".to_owned());
    pb::Event { at_ms: until_ms, r#type, action, words: "missed: earlier events are no longer retained".to_owned(), ..Default::default() }
}

/// Formats an event cursor, such as `4711-2`.
fn format_event_cursor(place: &pb::EventPlace) -> String {
    format!("{}-{}", place.index, place.event)
}

/// Parses an event cursor, such as `4711-2`.
#[must_use]
pub fn parse_event_cursor(text: &str) -> Option<pb::EventPlace> {
    let (index, event) = text.split_once('-')?;
    Some(pb::EventPlace { index: index.parse().ok()?, event: event.parse().ok()? })
}

/// Renders an event in the Docker API's format, with the extra keys `Index` and `Message`.
#[must_use]
pub fn event_json(event: &pb::Event) -> Value {
    let name = [("name".to_owned(), &event.name)].into_iter().filter(|(_, name)| !name.is_empty());
    let facts = event.facts.iter().map(|(key, value)| (key.clone(), value));
    let attributes: Map<String, Value> = name.chain(facts).map(|(key, value)| (key, json!(value))).collect();
    json!({
        "Index": event.place.as_ref().map(format_event_cursor).unwrap_or_default(),
        "Type": event.r#type,
        "Action": event.action,
        "Actor": { "ID": event.id, "Attributes": attributes },
        "Message": event.words,
        "scope": "swarm",
        "time": event.at_ms / 1_000,
        "timeNano": event.at_ms.saturating_mul(1_000_000),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_cursor_round_trips_and_times_do_not_parse_as_cursors() {
        let place = pb::EventPlace { index: 4711, event: 2 };
        assert_eq!((format_event_cursor(&place).as_str(), parse_event_cursor("4711-2")), ("4711-2", Some(place)));
        assert_eq!((parse_event_cursor("2026-11-23T17:00:00Z"), parse_event_cursor("4711"), parse_event_cursor("10m")), (None, None, None));
    }

    #[test]
    fn event_json_uses_dockers_keys() {
        let facts = [("replicas.old", "3"), ("replicas.new", "5")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let event = pb::Event {
            place: Some(pb::EventPlace { index: 7, event: 0 }),
            at_ms: 1_764_000_000_123,
            r#type: "service".into(),
            action: "update".into(),
            id: "x1".into(),
            name: "web".into(),
            words: "updated: 3 tasks -> 5 tasks".into(),
            facts: facts.into(),
        };
        let expected = json!({
            "Index": "7-0", "Type": "service", "Action": "update", "Message": "updated: 3 tasks -> 5 tasks",
            "Actor": { "ID": "x1", "Attributes": { "name": "web", "replicas.old": "3", "replicas.new": "5" } },
            "scope": "swarm", "time": 1_764_000_000, "timeNano": 1_764_000_000_123_000_000_u64,
        });
        assert_eq!(event_json(&event), expected);
    }
}
