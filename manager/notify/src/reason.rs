//! The reason that a server gives for a failure, without the secrets of the channel's URL.

use percent_encoding::percent_decode_str;
use reqwest::Url;
use serde_json::Value;

use crate::text::{printable, shorten};

const MAX_REASON_BYTES: usize = 200;
/// Shorter parts of a path or query are words such as `api`, and would also match ordinary text.
const MIN_SECRET_BYTES: usize = 5;
/// The keys under which Telegram, Discord and ntfy explain a failure.
const REASON_KEYS: [&str; 3] = ["description", "message", "error"];

/// Returns the explanation in the body of a response, unless it is empty or a web page.
pub(crate) fn of_response(body: &str, url: &Url) -> Option<String> {
    let text = match serde_json::from_str::<Value>(body) {
        Ok(json) => REASON_KEYS.iter().find_map(|key| json[key].as_str())?.to_owned(),
        Err(_) => body.trim().to_owned(),
    };
    let query = url.query().unwrap_or_default().split('&').filter_map(|pair| Some(pair.split_once('=')?.1));
    let parts = url.path().split(['/', ':']).chain(query).chain([url.username()]).filter(|part| part.len() >= MIN_SECRET_BYTES);
    // A truncated JSON document could spell a secret with escapes.
    (!text.is_empty() && !text.starts_with(['<', '{', '['])).then(|| without(&text, parts.chain(url.password())))
}

/// Returns a server's text as one short line without these parts of a URL.
pub(crate) fn without<'s>(text: &str, secrets: impl IntoIterator<Item = &'s str>) -> String {
    let spellings = |secret: &str| [secret.to_owned(), percent_decode_str(secret).decode_utf8_lossy().into_owned()];
    let mut secrets = Vec::from_iter(secrets.into_iter().flat_map(spellings).filter(|secret| !secret.is_empty()));
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    shorten(&printable(&secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "***"))), MAX_REASON_BYTES)
}
