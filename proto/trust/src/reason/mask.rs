//! Removes secrets from a text that a server has sent back.
//!
//! A server may escape a secret, change its case, shorten it or lose some of its characters. The text is
//! therefore unescaped first, and only its letters and digits are compared.

use std::collections::HashSet;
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
struct Secrets {
    whole: Vec<String>,
    pieces: HashSet<Vec<char>>,
}

/// Unescapes a text and masks the secrets and their parts in it, also within Base64, in which logins send them.
pub fn without_secrets<'s>(text: &str, secrets: impl IntoIterator<Item = &'s str>) -> String {
    let (secrets, text) = (Secrets::new(secrets), unescape(text));
    let words = text.split(|character: char| !character.is_ascii_alphanumeric() && !matches!(character, '+' | '/'));
    let encoded = words.filter(|word| secrets.are_encoded_in(word));
    // One pass replaces every occurrence, so no replacement can hide another secret from the search.
    let mut ranges = secrets.find(&text);
    ranges.extend(HashSet::<&str>::from_iter(encoded).into_iter().flat_map(|word| occurrences(&text, word)));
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
    fn new<'s>(secrets: impl IntoIterator<Item = &'s str>) -> Self {
        let spellings = secrets.into_iter().flat_map(|secret| [secret.to_owned(), unescape(secret)]);
        let whole = Vec::from_iter(spellings.filter(|secret| !secret.is_empty()));
        let mut pieces = HashSet::new();
        for (letters, _) in whole.iter().flat_map(|secret| ALPHABETS.map(|alphabet| letters_of(secret, alphabet))) {
            pieces.extend(letters.windows(letters.len().clamp(MIN_LETTERS, PIECE_LETTERS)).map(<[char]>::to_vec));
        }
        Self { whole, pieces }
    }

    /// Returns the parts of an unescaped text that belong to a secret. They may overlap.
    fn find(&self, text: &str) -> Vec<Range<usize>> {
        let mut ranges = Vec::from_iter(self.whole.iter().flat_map(|secret| occurrences(text, secret)));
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
fn unescape(text: &str) -> String {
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
