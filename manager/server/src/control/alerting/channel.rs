//! Adds, tests and removes notification channels.

use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, FieldError, pb};
use cluster_decide::reports::alerts;
use cluster_decide::validate;
use cluster_state::View;
use cluster_types::alert::{Channel, ChannelKind, Notification, Severity};
use cluster_types::stack::check_pattern;
use cluster_types::{NamedContent, NamedKind, Version};

use crate::control::caller::Requester;
use crate::control::{named, reference};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

const MAX_CHANNELS: usize = 32;
const MAX_STACKS: usize = 32;
const MAX_CA_BYTES: usize = 16 << 10;

pub(super) async fn add(core: &Core, key: IdempotencyKey, by: &Requester, request: pb::AddChannelRequest) -> Result<pb::Named, ApiError> {
    let view = core.read_current().await?;
    if let Some(added) = view.named(key.object_id()) {
        return Ok((&**added).into());
    }
    let channel = select(parse(&request)?, &request, view.index())?;
    let name = if request.name.is_empty() { unused_name(&view, channel.kind.word()) } else { request.name };
    let content = NamedContent::Channel(Box::new(channel.clone()));
    named::reject_problems(validate::content(&name, &content))?;
    check_is_new(&view, &name, &channel)?;
    send_test(core, key, &channel).await.map_err(|reason| undelivered(&format!("{reason}; the channel was not added")))?;
    Ok((&*core.upsert_named(key, None, &name, by.author(String::new())?, content).await?).into())
}

fn parse(request: &pb::AddChannelRequest) -> Result<Channel, FieldError> {
    let channel = cluster_notify::parse_channel(&request.url, request.is_heartbeat).map_err(|reason| FieldError::new("url", reason))?;
    if channel.kind == ChannelKind::Webhook && !(24..=64).contains(&request.signing_key.len()) {
        return Err(FieldError::new("signing_key", "must have 24 to 64 bytes"));
    }
    if request.ca.as_ref().is_some_and(|ca| ca.len() > MAX_CA_BYTES) {
        return Err(FieldError::new("ca", "is larger than 16 KiB; give only the CA of this server"));
    }
    let min_severity = match request.min_severity.as_str() {
        "" => Severity::Warning,
        word => word.parse().map_err(|reason: String| FieldError::new("min_severity", reason))?,
    };
    let signing_key = request.signing_key.iter().copied().filter(|_| channel.kind == ChannelKind::Webhook).collect::<Vec<_>>().into();
    Ok(Channel { signing_key, ca: request.ca.clone(), min_severity, includes_output: request.includes_output, ..channel })
}

/// Limits a channel to the requested stacks and kinds of events. It receives the releases that end after `now`.
fn select(channel: Channel, request: &pb::AddChannelRequest, now: Version) -> Result<Channel, FieldError> {
    let pb::AddChannelRequest { stacks, events, .. } = request;
    if let Some(word) = events.iter().find(|word| !["alert", "deploy"].contains(&word.as_str())) {
        return Err(FieldError::new("events", format!("`{:.40}` is unknown: use alert or deploy", word.escape_debug().to_string())));
    }
    if stacks.len() > MAX_STACKS || request.is_heartbeat && stacks.len() + events.len() > 0 {
        return Err(FieldError::new("stacks", format!("a channel has at most {MAX_STACKS} stacks, and a heartbeat has none")));
    }
    stacks.iter().try_for_each(|pattern| check_pattern(pattern)).map_err(|reason| FieldError::new("stacks", reason))?;
    let has = |word: &str| events.iter().any(|event| event == word);
    Ok(Channel {
        stacks: stacks.clone(),
        omits_alerts: !events.is_empty() && !has("alert"),
        releases_after: has("deploy").then_some(now),
        ..channel
    })
}

fn unused_name(view: &View, base: &str) -> String {
    let mut names = std::iter::once(base.to_owned()).chain((2..).map(|number| format!("{base}-{number}")));
    names.find(|name| view.named_by_name(NamedKind::Channel, name).is_none()).unwrap_or_default()
}

fn check_is_new(view: &View, name: &str, channel: &Channel) -> Result<(), ApiError> {
    if let Some((other, _)) = alerts::channels(view).find(|(named, other)| named.name == name || other.url == channel.url) {
        let what = format!("the channel {} already has this {}", other.name, if other.name == name { "name" } else { "URL" });
        return Err(ApiError::new(ApiErrorKind::Conflict, code::NAME_TAKEN, what)
            .hint(format!("to replace it, first run: cluster notify rm {}", other.name)));
    }
    if alerts::channels(view).count() >= MAX_CHANNELS {
        let what = format!("the limit of {MAX_CHANNELS} channels has been reached");
        return Err(ApiError::new(ApiErrorKind::Full, code::LIMIT, what).hint("remove one: cluster notify rm NAME"));
    }
    Ok(())
}

/// Sends a test message, and records whether the channel works.
pub(super) async fn test(core: &Core, key: IdempotencyKey, request: pb::TestChannelRequest) -> Result<pb::Named, ApiError> {
    let view = core.read_current().await?;
    let named = reference::named(&view, NamedKind::Channel, &request.reference)?;
    let result = send_test(core, key, named.content.channel().ok_or_else(|| ApiError::not_found("channel", &named.name))?).await;
    if let Some(change) = alerts::record_channel_status(named, result.clone(), core.clock.now()) {
        // The result of the test stands even if a delivery has changed the channel in the meantime.
        drop(core.propose(key, vec![change]).await);
    }
    result.map_err(|reason| undelivered(&reason))?;
    Ok((&**core.raft.view().named(named.id).unwrap_or(named)).into())
}

async fn send_test(core: &Core, key: IdempotencyKey, channel: &Channel) -> Result<(), String> {
    let cluster = core.raft.view().cluster().map(|cluster| cluster.name.clone()).unwrap_or_default();
    let notification = Notification { id: key.request().to_string(), cluster, dashboard: None, alerts: Vec::new(), release: None };
    cluster_notify::send(channel, &notification, core.clock.wall()).await.map_err(|error| error.reason)
}

fn undelivered(reason: &str) -> ApiError {
    ApiError::precondition(format!("the test message was not delivered: {reason}"))
        .hint("check that the managers can reach the server, and compare the URL with: cluster notify add --help")
}

pub(super) async fn remove(core: &Core, key: IdempotencyKey, request: pb::RemoveNamedRequest) -> Result<pb::RemoveNamedResponse, ApiError> {
    named::remove(core, key, NamedKind::Channel, request).await
}

pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    named::list(core, NamedKind::Channel, request).await
}
