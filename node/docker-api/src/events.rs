//! `docker events`: streams this host's events and, on a manager, the cluster's events.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use cluster_standalone::{Event, now_ns};
use futures::{FutureExt as _, StreamExt as _, stream};
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::swarm;
use crate::wire::{ApiResult, Call, Filters, go, reply};

/// The filters that select one object of a given type.
const OBJECT_FILTERS: [&str; 10] = ["container", "image", "network", "volume", "service", "node", "secret", "config", "daemon", "plugin"];

pub(crate) async fn events(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let filters = call.filters(&[OBJECT_FILTERS.as_slice(), &["type", "event", "label", "scope"]].concat())?;
    let (since, until) = (call.timestamp("since")?, call.timestamp("until")?);
    // `since=0` requests all retained events.
    let since = since.or((!call.param("since").is_empty() || until.is_some()).then_some(1));
    let own = engine
        .journal
        .follow(since)
        .take_while(move |event| std::future::ready(event.as_ref().is_none_or(|event| until.is_none_or(|until| event.at_ns <= until))));
    let own = own.map(|event| event.map(|event| Arc::new(to_json(&event)))).boxed();
    let own = match until {
        // Send buffered events before ending the stream, even if `until` is in the past.
        Some(until) => stream::select_with_strategy(own.map(Some), sleep_until(until).into_stream().map(|()| None), |(): &mut ()| {
            stream::PollNext::Left
        })
        .take_while(|event| std::future::ready(event.is_some()))
        .map(Option::flatten)
        .boxed(),
        None => own,
    };
    let is_wanted = filters.allows("scope", |scope| scope == "swarm")
        && filters.allows("type", |kind| !["container", "image", "volume"].contains(&kind));
    let clusters = if is_wanted { swarm::events::follow(engine, since, until).await } else { stream::empty().boxed() };
    let chosen = stream::select(own, clusters.map(Some))
        .filter(move |event| std::future::ready(event.as_ref().is_none_or(|event| matches_filters(&filters, event))));
    // If events were dropped, abort the connection so that the client does not assume it has seen
    // them all.
    reply::stream(
        reply::JSON,
        chosen
            .map(|event| event.map(|event| reply::line(&event)).ok_or_else(|| io::Error::other("the client is reading events too slowly"))),
    )
}

async fn sleep_until(until_ns: u64) {
    tokio::time::sleep(Duration::from_nanos(until_ns.saturating_sub(now_ns()))).await;
}

fn to_json(event: &Event) -> Value {
    let shown = json!({
        "Type": event.kind, "Action": event.action, "Actor": { "ID": event.id, "Attributes": event.attributes }, "scope": "local",
        "time": event.at_ns / 1_000_000_000, "timeNano": event.at_ns,
    });
    let old = json!({ "status": event.action, "id": event.id, "from": event.attributes.get("image") });
    if ["container", "image"].contains(&event.kind) { go::overlaid(shown, &old) } else { shown }
}

fn matches_filters(filters: &Filters, event: &Value) -> bool {
    let (actor, action) = (&event["Actor"], event["Action"].as_str().unwrap_or_default());
    let begins = |value: &Value, front: &str| value.as_str().is_some_and(|text| text.starts_with(front));
    let is_it = |wanted: &str| begins(&actor["ID"], wanted) || actor["Attributes"]["name"] == wanted;
    let is_image = |wanted: &str| {
        actor["Attributes"]["image"]
            .as_str()
            .is_some_and(|image| image == wanted || image.strip_prefix(wanted).is_some_and(|tag| tag.starts_with(':')))
    };
    let has_labels = || filters.allows_labels(&go::read::<BTreeMap<String, String>>(&actor["Attributes"]).unwrap_or_default());
    filters.allows("type", |kind| event["Type"] == kind)
        && filters.allows("scope", |scope| event["scope"] == scope)
        && filters.allows("event", |wanted| action == wanted || action.split(':').next() == Some(wanted))
        && OBJECT_FILTERS
            .iter()
            .all(|kind| filters.allows(kind, |wanted| event["Type"] == *kind && is_it(wanted) || *kind == "image" && is_image(wanted)))
        && (filters.values("label").is_empty() || has_labels())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_match_names_and_id_prefixes() {
        let attributes = [("name", "web"), ("image", "nginx:1"), ("a", "b")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let event =
            to_json(&Event { at_ns: 1, kind: "container", action: "health_status: healthy".to_owned(), id: "abc".to_owned(), attributes });
        let takes =
            |key: &str, value: &str| matches_filters(&Filters::parse(&json!({ key: [value] }).to_string(), &[key]).unwrap(), &event);
        for (key, value) in [("event", "health_status"), ("container", "ab"), ("container", "web"), ("image", "nginx"), ("label", "a=b")] {
            assert!(takes(key, value), "{key}={value}");
        }
        for (key, value) in [("event", "health"), ("network", "web"), ("image", "ngin"), ("label", "a=c"), ("scope", "swarm")] {
            assert!(!takes(key, value), "{key}={value}");
        }
    }
}
