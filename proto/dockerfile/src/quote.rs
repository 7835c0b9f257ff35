//! Prepares text from a Dockerfile for messages, which must be short and free of passwords.

use crate::limits::MAX_QUOTED_CHARS;

/// Returns `text` without credentials, and with its middle left out if it is long. Both ends are
/// kept, because a message gives its reason before or after the value that it quotes.
#[must_use]
pub fn abbreviate(text: &str) -> String {
    let text = redact_credentials(text);
    let half = MAX_QUOTED_CHARS / 2;
    match (text.char_indices().nth(half), text.char_indices().nth_back(half - 1)) {
        (Some((head, _)), Some((tail, _))) if head < tail => format!("{}…{}", &text[..head], &text[tail..]),
        _ => text,
    }
}

/// Replaces the credentials of every URL in `text` with `***`. A user name alone is replaced too,
/// because it is often an access token, except in an ssh URL.
#[must_use]
pub fn redact_credentials(text: &str) -> String {
    let (mut redacted, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("://") {
        redacted.extend([before, "://"]);
        let authority = after.split(|c: char| c == '/' || c.is_whitespace()).next().unwrap_or_default();
        rest = match authority.rsplit_once('@') {
            Some((credentials, _)) if credentials.contains(':') || !before.ends_with("ssh") => {
                redacted.push_str("***");
                &after[credentials.len()..]
            }
            _ => after,
        };
    }
    redacted + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_keeps_both_ends() {
        let exact = "é".repeat(MAX_QUOTED_CHARS);
        assert_eq!(abbreviate(&exact), exact);
        let short = abbreviate(&format!("start {} end", "é".repeat(10_000)));
        assert!(short.starts_with("start é") && short.ends_with("é end") && short.contains('…'), "{short}");
        assert_eq!(short.chars().count(), MAX_QUOTED_CHARS + 1);
    }

    #[test]
    fn credentials_are_removed_from_urls() {
        let text = "ADD https://me:p@ss@a.example/r.git https://token@b.example ssh://git@c.example/r http://d.example/@x a@b";
        let expected = "ADD https://***@a.example/r.git https://***@b.example ssh://git@c.example/r http://d.example/@x a@b";
        assert_eq!(redact_credentials(text), expected);
    }
}
