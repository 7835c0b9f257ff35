//! Finds the reason that a server gives for a failure, and removes secrets from it.

mod mask;
mod output;

use serde_json::Value;

pub use self::mask::without_secrets;
pub use self::output::{Cut, OutputMask};

/// The endings of the keys under which servers explain a failure, in the order in which they are shown.
const REASON_KEYS: [&str; 12] =
    ["error", "code", "title", "description", "summary", "message", "msg", "reason", "detail", "details", "result", "errors"];
/// The endings of the keys whose values are never shown.
const SECRET_KEYS: [&str; 6] = ["token", "secret", "key", "password", "authorization", "cookie"];

/// Returns the explanation in a body of JSON, HTML or plain text. It may still contain secrets.
#[must_use]
pub fn in_body(body: &str) -> Option<String> {
    let text = match (serde_json::from_str::<Value>(body), body.trim()) {
        (Ok(json), _) => json_reasons(&json).join(": "),
        // A truncated JSON document may hold tokens that are not known here.
        (_, text) if text.starts_with(['{', '[']) => return None,
        (_, text) if text.starts_with('<') => page_text(text),
        (_, text) => text.to_owned(),
    };
    Some(text).filter(|text| !text.is_empty())
}

/// Returns the texts under the keys for reasons. Of an object without such keys, it returns the other texts with
/// their keys, which often name invalid fields.
fn json_reasons(json: &Value) -> Vec<&str> {
    let position = |key: &str, endings: &[&str]| endings.iter().position(|ending| key.to_ascii_lowercase().ends_with(ending));
    match json {
        Value::String(text) => vec![text],
        Value::Array(items) => items.iter().flat_map(json_reasons).collect(),
        Value::Object(fields) => {
            let mut known = Vec::from_iter(fields.iter().filter_map(|(key, value)| Some((position(key, &REASON_KEYS)?, value))));
            known.sort_by_key(|(rank, value)| (!value.is_string(), *rank));
            let reasons = Vec::from_iter(known.into_iter().flat_map(|(_, value)| json_reasons(value)));
            if !reasons.is_empty() {
                return reasons;
            }
            let others = fields.iter().filter(|(key, _)| position(key, &SECRET_KEYS).is_none());
            let others = others.map(|(key, value)| (key, json_reasons(value))).filter(|(_, texts)| !texts.is_empty());
            others.flat_map(|(key, texts)| [key.as_str()].into_iter().chain(texts)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the words of a web page.
fn page_text(page: &str) -> String {
    let is_code = |tag: &str| ["script", "style"].iter().any(|name| tag.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name)));
    let (mut texts, mut is_in_code) = (Vec::new(), false);
    for (tag, text) in page.split('<').filter_map(|part| part.split_once('>')) {
        is_in_code = if is_in_code { !tag.strip_prefix('/').is_some_and(is_code) } else { is_code(tag) };
        texts.extend(Some(text.trim()).filter(|text| !is_in_code && !text.is_empty()));
    }
    // The heading usually repeats the title.
    texts.dedup();
    Vec::from_iter(texts.into_iter().flat_map(str::split_whitespace)).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_found_in_json_and_in_a_page() {
        for (body, expected) in [
            (r#"{"error":{"code":"TriggerDisabled","message":"flow is off"}}"#, Some("TriggerDisabled: flow is off")),
            (r#"{"errors":["wrong key",{"detail":"no room"}],"code":7}"#, Some("wrong key: no room")),
            (r#"{"errorCode":"E7","errorSummary":"Not found"}"#, Some("E7: Not found")),
            (r#"{"errcode":1,"errmsg":"room is archived"}"#, Some("room is archived")),
            (r#"{"message":"Invalid Form","errors":{"text":["is required"]}}"#, Some("Invalid Form: text: is required")),
            (r#"{"error":{"message":"failed","innerError":{"message":"no quota"}}}"#, Some("failed: no quota")),
            (
                "<title>Blocked</title><STYLE>a>b{}</STYLE><script>1<2>3</script><h1>Blocked</h1>by\n rule a&amp;b",
                Some("Blocked by rule a&amp;b"),
            ),
            (r#"{"ok":false,"code":7,"data":{"reason":"no room"},"id_token":"a"}"#, Some("data: no room")),
            (r#"{"token":"other"}"#, None),
            (r#"{"error":"cut"#, None),
            (" ", None),
        ] {
            assert_eq!(in_body(body).as_deref(), expected);
        }
    }
}
