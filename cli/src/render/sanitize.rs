//! Makes untrusted text safe for a terminal by escaping control characters, so that they are
//! displayed rather than interpreted.

use std::borrow::Cow;

/// Escapes control characters as `\x1b` or `\u{9b}`. Tabs are kept.
pub(crate) fn sanitize(text: &str) -> Cow<'_, str> {
    if text.chars().all(|c| c == '\t' || !needs_escape(c)) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        match c {
            '\t' => safe.push(c),
            c if !needs_escape(c) => safe.push(c),
            c if u32::from(c) < 0x80 => safe.push_str(&format!("\\x{:02x}", u32::from(c))),
            c => safe.push_str(&format!("\\u{{{:x}}}", u32::from(c))),
        }
    }
    Cow::Owned(safe)
}

/// Escapes the characters that JSON allows in a string although a terminal may act on them. The value stays the same.
pub(crate) fn escape_like_json(text: &str) -> Cow<'_, str> {
    let is_unsafe = |c: char| c > ' ' && needs_escape(c);
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    text.chars().map(|c| if is_unsafe(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

/// Returns whether `c` is a control character or a bidirectional override.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::{escape_like_json, sanitize};

    #[test]
    fn escaped_json_has_no_control_character_and_the_same_value() {
        let value = serde_json::json!(String::from_iter(('\0'..='\u{a0}').chain(['\u{202e}'])));
        let text = escape_like_json(&value.to_string()).into_owned();
        assert!(!text.contains(super::needs_escape), "{text:?}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), value);
    }

    #[test]
    fn escapes_do_not_reach_the_terminal() {
        assert_eq!(sanitize("a\u{1b}[31mb\r\u{9b}c\u{202e}"), "a\\x1b[31mb\\x0d\\u{9b}c\\u{202e}");
        assert_eq!(sanitize("ü\tok"), "ü\tok");
    }
}
