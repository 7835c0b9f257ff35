//! The reason that a server gives for a failure, without the secrets of the channel's URL.

use cluster_trust::reason::{in_body, without_secrets};
use reqwest::Url;

use crate::text::{printable, shorten};

const MAX_REASON_BYTES: usize = 200;
/// Shorter parts of a path or query are words such as `api`, and would also match ordinary text.
const MIN_SECRET_BYTES: usize = 5;

/// Returns the explanation in the body of a response, if it has one.
pub(crate) fn of_response(body: &str, url: &Url) -> Option<String> {
    let query = url.query().unwrap_or_default().split('&').filter_map(|pair| Some(pair.split_once('=')?.1));
    let parts = url.path().split(['/', ':']).chain(query).chain([url.username()]).filter(|part| part.len() >= MIN_SECRET_BYTES);
    Some(without(&in_body(body)?, parts.chain(url.password())))
}

/// Returns a server's text as one short line without these parts of a URL.
pub(crate) fn without<'s>(text: &str, secrets: impl IntoIterator<Item = &'s str>) -> String {
    shorten(&printable(&without_secrets(text, secrets)), MAX_REASON_BYTES)
}
