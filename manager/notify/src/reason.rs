//! The reason that a server gives for a failure, without the secrets of the channel's URL.

use cluster_trust::reason::{in_body, without_secrets};
use reqwest::Url;

use crate::text::{printable, shorten};

const MAX_REASON_BYTES: usize = 200;
/// Shorter parts of a path or query are words such as `api`, and would also match ordinary text.
const MIN_SECRET_BYTES: usize = 5;
/// Longer words that are in the URLs of all users of a service.
const PUBLIC_PARTS: [&str; 6] = ["hooks", "sendMessage", "services", "webhook", "webhooks", "workflows"];

/// Returns the explanation in the body of a response, if it has one.
pub(crate) fn of_response(body: &str, url: &Url) -> Option<String> {
    let query = url.query().unwrap_or_default().split('&').filter_map(|pair| Some(pair.split_once('=')?.1));
    let parts = url.path().split(['/', ':']).chain(query).chain([url.username()]).filter(|part| part.len() >= MIN_SECRET_BYTES);
    Some(without(&in_body(body)?, parts.filter(|part| !PUBLIC_PARTS.contains(part)).chain(url.password())))
}

/// Returns a server's text as one short line without these parts of a URL.
pub(crate) fn without<'s>(text: &str, secrets: impl IntoIterator<Item = &'s str>) -> String {
    shorten(&printable(&without_secrets(text, secrets)), MAX_REASON_BYTES)
}
