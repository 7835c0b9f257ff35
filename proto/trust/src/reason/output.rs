//! Removes a container's secrets from the output that is quoted as the reason for its failure.
//!
//! Only complete values are recognized. Visitors can influence what a container prints, so a mask for
//! parts would confirm a guess one character at a time.

use std::ops::Range;

use super::mask::{Secrets, replace, unescape};

/// A shorter value, such as `1` or `on`, would match by chance.
const MIN_VALUE_BYTES: usize = 4;

/// The place at which a size limit has cut an output, possibly in the middle of a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// The output is complete.
    Nowhere,
    /// Its start is missing.
    AtStart,
    /// Its end is missing.
    AtEnd,
}

/// The secrets of a container. The default has none.
#[derive(Default)]
pub struct OutputMask {
    secrets: Secrets,
    hides_all: bool,
}

impl OutputMask {
    /// Returns the mask for the contents of some secrets.
    pub fn new<'v>(values: impl IntoIterator<Item = &'v [u8]>) -> Self {
        let texts = Vec::from_iter(values.into_iter().map(String::from_utf8_lossy));
        let parts = texts.iter().flat_map(|text| parts(text)).filter(|part| part.len() >= MIN_VALUE_BYTES);
        let spellings = Vec::from_iter(parts.flat_map(|part| [part.to_owned(), in_json(part)]));
        Self { secrets: Secrets::complete(spellings.iter().map(String::as_str)), hides_all: false }
    }

    /// Returns the mask for a container whose secrets are not known. It leaves nothing of an output.
    #[must_use]
    pub fn for_unknown_secrets() -> Self {
        Self { hides_all: true, ..Self::default() }
    }

    /// Replaces the secrets in an output with `***`. An output without secrets stays as it is.
    #[must_use]
    pub fn apply(&self, output: &str, cut: Cut) -> String {
        if self.hides_all {
            return String::new();
        }
        if self.secrets.whole.is_empty() {
            return output.to_owned();
        }
        // The cut may have split a character.
        let text = unescape(if cut == Cut::Nowhere { output } else { output.trim_matches(char::REPLACEMENT_CHARACTER) });
        let mut ranges = self.secrets.find_with_base64(&text);
        ranges.extend(self.find_remainder(&text, cut));
        if ranges.is_empty() { output.to_owned() } else { replace(&text, ranges) }
    }

    /// Returns the longest part of a secret that the cut may have left.
    fn find_remainder(&self, text: &str, cut: Cut) -> Option<Range<usize>> {
        let (secrets, places) = (&self.secrets.whole, text.char_indices());
        match cut {
            Cut::Nowhere => None,
            Cut::AtStart => {
                let mut starts = places.rev().map(|(place, last)| 0..place + last.len_utf8());
                starts.find(|start| secrets.iter().any(|secret| secret.ends_with(&text[start.clone()])))
            }
            Cut::AtEnd => {
                let mut ends = places.map(|(place, _)| place..text.len());
                ends.find(|end| secrets.iter().any(|secret| secret.starts_with(&text[end.clone()])))
            }
        }
    }
}

/// Returns a value, and the parts of it that programs print on their own: its lines, and the passwords of its URLs.
fn parts(value: &str) -> impl Iterator<Item = &str> {
    value.lines().chain([value]).map(str::trim).chain(value.split_whitespace().filter_map(password_of_url))
}

fn password_of_url(url: &str) -> Option<&str> {
    let (credentials, _) = url.split_once("://")?.1.rsplit_once('@')?;
    Some(credentials.split_once(':').map_or(credentials, |(_, password)| password))
}

/// Returns a text as it is written between the quotes of a JSON string.
fn in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(secret: &str, output: &str, cut: Cut) -> String {
        OutputMask::new([secret.as_bytes()]).apply(output, cut)
    }

    #[test]
    fn a_secret_is_masked_in_the_forms_in_which_programs_print_it() {
        for (secret, printed) in [
            ("hunter2\n", "hunter2"),
            ("p@ss/w&rd", "p%40ss%2Fw%26rd"),
            (r#"qu"ote\s"#, r#"qu\"ote\\s"#),
            ("hunter2", "YXBwOmh1bnRlcjIh"),
            ("postgres://app:hunter2@db/shop", "hunter2"),
            ("-----BEGIN KEY-----\nAAAAbbbb\nCCCCdddd\n-----END KEY-----\n", "CCCCdddd"),
        ] {
            assert_eq!(masked(secret, &format!("bad ({printed}) for postgres"), Cut::Nowhere), "bad (***) for postgres", "{printed}");
        }
    }

    #[test]
    fn the_part_of_a_secret_that_a_cut_has_left_is_masked() {
        assert_eq!(masked("sécret-value", "\u{fffd}cret-value is wrong", Cut::AtStart), "*** is wrong");
        assert_eq!(masked("sécret-value", "wrong: sécret-va", Cut::AtEnd), "wrong: ***");
        assert_eq!(masked("abcd-a", "abcd-a is wrong", Cut::AtStart), "*** is wrong");
    }

    #[test]
    fn other_output_stays_as_it_is_unless_the_secrets_are_unknown() {
        let output = "line 1: GET /a%2Fb?key=sk_live_0 is on";
        assert_eq!(OutputMask::new(["1", "on", "", "sk_live_0123"].map(str::as_bytes)).apply(output, Cut::Nowhere), output);
        assert_eq!(OutputMask::for_unknown_secrets().apply(output, Cut::Nowhere), "");
    }
}
