//! Delivers a notification in one HTTP request.

use std::time::{Duration, UNIX_EPOCH};

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use cluster_types::Timestamp;
use cluster_types::alert::{Channel, ChannelKind, DeliveryError, Notification};
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Response, Url};
use serde_json::Value;

use crate::{connection_error, payload, reason};

/// The limits for reading why a server has refused a request.
const MAX_BODY_BYTES: usize = 1 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn send(channel: &Channel, url: Url, notification: &Notification, now: Timestamp) -> Result<(), DeliveryError> {
    let failed = |error: reqwest::Error| connection_error(channel, &error.without_url());
    let tls = cluster_trust::client_config(channel.ca.as_deref()).await?;
    // A redirect would turn the POST into a GET that seems to succeed, and could lead to any address.
    let client = Client::builder().user_agent("cluster").redirect(Policy::none()).tls_backend_preconfigured(tls).build().map_err(failed)?;
    let mut result = deliver(&client, channel, &url, notification, now).await;
    // A Telegram group gets another ID when it becomes a supergroup.
    if let Err((_, Some(chat))) = &result {
        let mut moved = url.clone();
        moved.query_pairs_mut().clear().append_pair("chat_id", &chat.to_string());
        result = deliver(&client, channel, &moved, notification, now).await;
    }
    result.map_err(|(error, _)| error)
}

/// Sends one request. A failure includes the ID to which a Telegram chat has moved, if it has.
async fn deliver(
    client: &Client,
    channel: &Channel,
    url: &Url,
    notification: &Notification,
    now: Timestamp,
) -> Result<(), (DeliveryError, Option<i64>)> {
    let sent = request(client, channel, url.clone(), notification, now).send().await;
    let response = sent.map_err(|error| (connection_error(channel, &error.without_url()).into(), None))?;
    let (status, retry_after) = (response.status(), retry_after(&response, now));
    if status.is_success() && channel.kind == ChannelKind::Heartbeat {
        return Ok(());
    }
    let body = tokio::time::timeout(BODY_TIMEOUT, start_of_body(response)).await.unwrap_or_default();
    let json = serde_json::from_str::<Value>(&body).unwrap_or_default();
    if status.is_success() && !is_refusal(channel.kind, &body, &json) {
        return Ok(());
    }
    let details = reason::of_response(&body, url).map(|text| format!(": {text}")).unwrap_or_default();
    let error = DeliveryError { reason: format!("{} responded with {status}{details}", channel.host), retry_after, is_partial: false };
    Err((error, json["parameters"]["migrate_to_chat_id"].as_i64().filter(|_| channel.kind == ChannelKind::Telegram)))
}

/// Returns whether the body of a 2xx response reports a failure, as Slack's Web API and other chat services do.
/// None of them responds with a web page, so that comes from a proxy or a wrong URL.
fn is_refusal(kind: ChannelKind, body: &str, json: &Value) -> bool {
    let is_page = kind != ChannelKind::Webhook && body.trim_start().starts_with('<');
    let number = |key: &str| json[key].as_i64().or_else(|| json[key].as_str()?.parse().ok()).unwrap_or(0);
    let has_error = match &json["error"] {
        Value::String(text) => !text.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        other => *other == true,
    };
    // A lower `code` is often an HTTP status, or another number for success.
    let has_code = number("errcode") != 0 || number("code") >= 400;
    let has_status = json["status"].as_str().is_some_and(|status| status.eq_ignore_ascii_case("error"));
    let is_accepted = json["ok"] == true || json["success"] == true;
    is_page || json["ok"] == false || json["success"] == false || has_status || !is_accepted && (has_error || has_code)
}

async fn start_of_body(mut response: Response) -> String {
    let mut body = Vec::new();
    while body.len() < MAX_BODY_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend(chunk);
    }
    String::from_utf8_lossy(&body).trim_start_matches('\u{feff}').to_owned()
}

fn request(client: &Client, channel: &Channel, mut url: Url, notification: &Notification, now: Timestamp) -> RequestBuilder {
    let Some(body) = payload::body(channel, &url, notification).map(|body| body.to_string()) else { return client.get(url) };
    match channel.kind {
        // ntfy takes JSON at its root, with the topic in the body.
        ChannelKind::Ntfy => drop(url.path_segments_mut().map(|mut path| _ = path.pop_if_empty().pop().push(""))),
        // Without this parameter, Discord reports success before it has stored the message.
        ChannelKind::Discord => _ = url.query_pairs_mut().append_pair("wait", "true"),
        _ => {}
    }
    let mut request = client.post(url).header(CONTENT_TYPE, "application/json");
    if channel.kind == ChannelKind::Webhook {
        let (id, seconds) = (&notification.id, now.0 / 1_000);
        let signature =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, channel.signing_key.bytes()), format!("{id}.{seconds}.{body}").as_bytes());
        let signature = format!("v1,{}", BASE64_STANDARD.encode(signature));
        request = request.header("webhook-id", id).header("webhook-timestamp", seconds).header("webhook-signature", signature);
    }
    request.body(body)
}

fn retry_after(response: &Response, now: Timestamp) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    match value.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => Some(Timestamp::from_unix(httpdate::parse_http_date(value).ok()?.duration_since(UNIX_EPOCH).ok()?).since(now)),
    }
}
