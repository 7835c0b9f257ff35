//! Removes secrets from a text that a server has sent back.
//!
//! A server may escape a secret, change its case, shorten it or lose some of its characters. The text is
//! therefore unescaped first, and only its letters and digits are compared.

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, general_purpose::NO_PAD};
use percent_encoding::percent_decode_str;

const MASK: &str = "***";
/// This many consecutive letters and digits of a secret are masked wherever they appear.
const PIECE_LETTERS: usize = 6;
/// A secret with fewer letters and digits is masked only as a whole.
const MIN_LETTERS: usize = 4;
/// How often a text may have been escaped.
const MAX_ESCAPE_LEVELS: usize = 4;
/// Only the second alphabet survives a wrong character set.
const ALPHABETS: [fn(char) -> bool; 2] = [char::is_alphanumeric, |character| character.is_ascii_alphanumeric()];
const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));

/// The forms in which some secrets are recognized.
#[derive(Default)]
pub(super) struct Secrets {
    pub(super) whole: Vec<String>,
    pieces: HashSet<Vec<char>>,
}

/// Unescapes a text and masks the secrets and their parts in it, also within Base64, in which logins send them.
pub fn without_secrets<'s>(text: &str, secrets: impl IntoIterator<Item = &'s str>) -> String {
    let text = unescape(text);
    replace(&text, Secrets::with_pieces(secrets).find_with_base64(&text))
}

/// Masks all ranges in one pass, so that no replacement can hide another secret from the search.
pub(super) fn replace(text: &str, mut ranges: Vec<Range<usize>>) -> String {
    ranges.sort_by_key(|range| range.start);
    let (mut masked, mut end) = (String::new(), 0);
    for range in ranges {
        if range.start > end || masked.is_empty() {
            masked.extend([&text[end..range.start], MASK]);
        }
        end = end.max(range.end);
    }
    masked + &text[end..]
}

impl Secrets {
    /// Recognizes only complete secrets.
    pub(super) fn complete<'s>(secrets: impl IntoIterator<Item = &'s str>) -> Self {
        let spellings = BTreeSet::from_iter(secrets.into_iter().flat_map(|secret| [secret.to_owned(), unescape(secret)]));
        Self { whole: spellings.into_iter().filter(|secret| !secret.is_empty()).collect(), pieces: HashSet::new() }
    }

    fn with_pieces<'s>(secrets: impl IntoIterator<Item = &'s str>) -> Self {
        let Self { whole, mut pieces } = Self::complete(secrets);
        for (letters, _) in whole.iter().flat_map(|secret| ALPHABETS.map(|alphabet| letters_of(secret, alphabet))) {
            pieces.extend(letters.windows(letters.len().clamp(MIN_LETTERS, PIECE_LETTERS)).map(<[char]>::to_vec));
        }
        Self { whole, pieces }
    }

    /// Like [`Self::find`], but also returns the words that encode a secret.
    pub(super) fn find_with_base64(&self, text: &str) -> Vec<Range<usize>> {
        let words = text.split(|character: char| !character.is_ascii_alphanumeric() && !matches!(character, '+' | '/'));
        let encoded = HashSet::<&str>::from_iter(words).into_iter().filter(|word| self.are_encoded_in(word));
        self.find(text).into_iter().chain(encoded.flat_map(|word| occurrences(text, word))).collect()
    }

    /// Returns the parts of an unescaped text that belong to a secret. They may overlap.
    fn find(&self, text: &str) -> Vec<Range<usize>> {
        let fitting = self.whole.iter().filter(|secret| secret.len() <= text.len());
        let mut ranges = Vec::from_iter(fitting.flat_map(|secret| occurrences(text, secret)));
        if self.pieces.is_empty() {
            return ranges;
        }
        for (letters, places) in ALPHABETS.map(|alphabet| letters_of(text, alphabet)) {
            for length in MIN_LETTERS..=PIECE_LETTERS {
                let found = letters.windows(length).zip(places.windows(length)).filter(|(piece, _)| self.pieces.contains(*piece));
                ranges.extend(found.map(|(_, places)| places[0].start..places[length - 1].end));
            }
        }
        ranges
    }

    /// Returns whether a word is Base64 that contains a secret, wherever in the word the encoding starts.
    fn are_encoded_in(&self, word: &str) -> bool {
        let rests = (0..4).filter_map(|start| word.get(start..));
        let mut decoded = rests.filter_map(|rest| BASE64.decode(&rest[..rest.len() - usize::from(rest.len() % 4 == 1)]).ok());
        decoded.any(|bytes| !self.find(&unescape(&String::from_utf8_lossy(&bytes))).is_empty())
    }
}

fn occurrences(text: &str, part: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices(part).map(|(start, part)| start..start + part.len())
}

/// Returns the characters of a text that belong to an alphabet in lower case, and their places.
fn letters_of(text: &str, alphabet: fn(char) -> bool) -> (Vec<char>, Vec<Range<usize>>) {
    let letters = text.char_indices().filter(|(_, character)| alphabet(*character));
    letters.map(|(start, letter)| (letter.to_lowercase().next().unwrap_or(letter), start..start + letter.len_utf8())).unzip()
}

/// Undoes the escapes of URLs, HTML and JSON.
pub(super) fn unescape(text: &str) -> String {
    (0..MAX_ESCAPE_LEVELS).fold(text.to_owned(), |text, _| {
        unescape_code_points(&html_escape::decode_html_entities(&percent_decode_str(&text).decode_utf8_lossy()))
    })
}

/// Replaces escapes such as `\u00e4`.
fn unescape_code_points(text: &str) -> String {
    let mut parts = text.split("\\u");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| match part.get(..4).and_then(|digits| u32::from_str_radix(digits, 16).ok()) {
        Some(number) => text + char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER).encode_utf8(&mut [0; 4]) + &part[4..],
        None => text + "\\u" + part,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_masked_in_the_encodings_of_logins() {
        for login in ["pw@123456", "u:pw@123456", "me:pw@123456", "\0bad\0pw@123456", "/hook?key=pw%2540123456"] {
            let text = format!("refused (x{0}) as {0} for pw@123456", BASE64.encode(login));
            assert_eq!(without_secrets(&text, ["pw%40123456"]), "refused (***) as *** for ***");
        }
    }

    #[test]
    fn a_secret_is_masked_however_a_server_spells_it() {
        for (secret, echo) in [
            ("Ab3dEf9h%2BmNoP%3D", "Ab3dEf9h%252BmNoP%253D"),
            ("Ab3dEf9h%2BmNoP%3D", "Ab3dEf9h%2bmNoP%3d"),
            ("one two three", "one+two+three"),
            ("Sup3r~S3cret+/=", "Sup3r%257ES3cret%252B/%253D"),
            ("p@ss W&rd\"ä9", r#"p@ss W\u0026rd\"\u00e49"#),
            ("p@ss W&rd\"ä9", "p&#64;ss W&amp;rd&quot;&auml;9"),
            ("p@ss W&rd\"ä9", "p@ss W&rd\"\u{fffd}9"),
            ("пароль-секрет", "ПАРОЛЬ+СЕКРЕТ"),
            ("TOKENabcdef123456", "tokenabcdef1"),
            ("100%ab!", "100%25ab%21"),
            ("!?", "%21%3F"),
        ] {
            assert_eq!(without_secrets(&format!("bad ({echo}) in {echo}"), [secret]), "bad (***) in ***", "{echo}");
        }
    }

    #[test]
    fn other_text_is_only_unescaped() {
        let text = without_secrets("You don&#39;t own C:\\users at 100% or %2Fa", ["", "own-secret"]);
        assert_eq!(text, "You don't own C:\\users at 100% or /a");
    }
}
