//! Finds the reason that a server gives for a failure, and removes secrets from it.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, general_purpose::NO_PAD};
use percent_encoding::percent_decode_str;
use serde_json::Value;

const MASK: &str = "***";
/// The keys under which chat services and identity providers explain a failure, in the order in which they are shown.
const REASON_KEYS: [&str; 9] =
    ["error", "errors", "code", "title", "error_description", "errorSummary", "description", "message", "detail"];
const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));

/// Returns the explanation in a body of JSON, HTML or plain text. It may still contain secrets.
#[must_use]
pub fn in_body(body: &str) -> Option<String> {
    let text = match (serde_json::from_str::<Value>(body), body.trim()) {
        (Ok(json), _) => json_reasons(&json).join(": "),
        // A truncated JSON document could spell a secret with escapes.
        (_, text) if text.starts_with(['{', '[']) => return None,
        (_, text) if text.starts_with('<') => page_text(text),
        (_, text) => text.to_owned(),
    };
    Some(text).filter(|text| !text.is_empty())
}

fn json_reasons(json: &Value) -> Vec<&str> {
    match json {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(json_reasons).collect(),
        Value::Object(fields) => REASON_KEYS.iter().filter_map(|key| fields.get(*key)).flat_map(json_reasons).collect(),
        _ => Vec::new(),
    }
}

/// Returns the words of a web page. A word with an entity is left out, because it could spell a secret.
fn page_text(page: &str) -> String {
    let is_code = |tag: &str| ["script", "style"].iter().any(|name| tag.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name)));
    let (mut texts, mut is_in_code) = (Vec::new(), false);
    for (tag, text) in page.split('<').filter_map(|part| part.split_once('>')) {
        is_in_code = if is_in_code { !tag.strip_prefix('/').is_some_and(is_code) } else { is_code(tag) };
        texts.extend(Some(text.trim()).filter(|text| !is_in_code && !text.is_empty()));
    }
    // The heading usually repeats the title.
    texts.dedup();
    let words = texts.into_iter().flat_map(str::split_whitespace);
    Vec::from_iter(words.map(|word| if word.contains('&') && word.contains(';') { "…" } else { word })).join(" ")
}

/// Masks secrets in a text: as they are given, without percent-encoding, and within Base64, in which logins send them.
pub fn without_secrets<'s>(text: &str, secrets: impl IntoIterator<Item = &'s str>) -> String {
    let spellings = |secret: &str| [secret.to_owned(), percent_decode_str(secret).decode_utf8_lossy().into_owned()];
    let mut secrets = Vec::from_iter(secrets.into_iter().flat_map(spellings).filter(|secret| !secret.is_empty()));
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    let words = text.split(|character: char| !character.is_ascii_alphanumeric() && !matches!(character, '+' | '/'));
    let encoded = words.filter(|word| encodes_any(word, &secrets));
    encoded.chain(secrets.iter().map(String::as_str)).fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
}

/// Returns whether a word is Base64 that contains a secret, wherever in the word the encoding starts.
fn encodes_any(word: &str, secrets: &[String]) -> bool {
    let rests = (0..4).filter_map(|start| word.get(start..));
    let mut decoded = rests.filter_map(|rest| BASE64.decode(&rest[..rest.len() - usize::from(rest.len() % 4 == 1)]).ok());
    decoded.any(|bytes| secrets.iter().any(|secret| String::from_utf8_lossy(&bytes).contains(secret)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_found_in_json_and_in_a_page() {
        for (body, expected) in [
            (r#"{"error":{"code":"TriggerDisabled","message":"flow is off"}}"#, Some("TriggerDisabled: flow is off")),
            (r#"{"errors":["wrong key",{"detail":"no room"}],"code":7}"#, Some("wrong key: no room")),
            (r#"{"errorCode":"E7","errorSummary":"Not found"}"#, Some("Not found")),
            (
                "<title>Blocked</title><STYLE>a>b{}</STYLE><script>1<2>3</script><h1>Blocked</h1>by\n rule a&amp;b",
                Some("Blocked by rule …"),
            ),
            (r#"{"token":"other"}"#, None),
            (r#"{"error":"cut"#, None),
            (" ", None),
        ] {
            assert_eq!(in_body(body).as_deref(), expected);
        }
    }

    #[test]
    fn a_password_is_masked_in_the_encodings_of_logins() {
        for login in ["pw@123456", "u:pw@123456", "me:pw@123456", "\0bad\0pw@123456"] {
            let text = format!("refused (x{0}) as {0} for pw@123456", BASE64.encode(login));
            assert_eq!(without_secrets(&text, ["pw%40123456"]), "refused (***) as *** for ***");
        }
    }
}
