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

/// Returns whether `c` is a control character or a bidirectional override.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::sanitize;

    #[test]
    fn escapes_do_not_reach_the_terminal() {
        assert_eq!(sanitize("a\u{1b}[31mb\r\u{9b}c\u{202e}"), "a\\x1b[31mb\\x0d\\u{9b}c\\u{202e}");
        assert_eq!(sanitize("ü\tok"), "ü\tok");
    }
}
