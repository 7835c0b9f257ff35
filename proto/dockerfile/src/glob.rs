//! Shell glob patterns: `*` matches any string, `?` any character, and `[a-c]` any character in the
//! class.

/// Returns true if `pattern` matches the whole of `text`.
#[must_use]
pub fn glob_matches(pattern: &str, text: &str) -> bool {
    Glob::new(pattern).matches(text)
}

/// A parsed pattern. Matching follows all alternatives at once instead of backtracking, so its cost
/// is at most the length of the pattern times the length of the text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Glob(Vec<Token>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    AnyString,
    AnyCharacter,
    Literal(char),
    Class { is_negated: bool, ranges: Box<[(char, char)]> },
}

/// The lengths in bytes of the shortest and the longest prefix that a pattern matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Prefixes {
    pub(crate) shortest: usize,
    pub(crate) longest: usize,
}

impl Glob {
    /// Parses a pattern. A `[` that is never closed is a literal character.
    #[must_use]
    pub fn new(pattern: &str) -> Self {
        let characters: Vec<char> = pattern.chars().collect();
        let after_last_bracket = characters.iter().rev().position(|c| *c == ']').unwrap_or(characters.len());
        let (mut tokens, mut rest) = (Vec::new(), characters.as_slice());
        loop {
            let (token, length) = match rest {
                [] => return Self(tokens),
                ['*', ..] => (Token::AnyString, 1),
                ['?', ..] => (Token::AnyCharacter, 1),
                ['\\', escaped, ..] => (Token::Literal(*escaped), 2),
                ['[', _, tail @ ..] if tail.len() > after_last_bracket => {
                    let end = 2 + tail.iter().take_while(|c| **c != ']').count();
                    (Token::class(&rest[1..end]), end + 1)
                }
                [literal, ..] => (Token::Literal(*literal), 1),
            };
            if token != Token::AnyString || tokens.last() != Some(&token) {
                tokens.push(token);
            }
            rest = &rest[length..];
        }
    }

    /// Returns true if the pattern matches the whole of `text`.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        // Most patterns start with a literal, which rules out most names without any allocation.
        if matches!(self.0.first(), Some(Token::Literal(first)) if !text.starts_with(*first)) {
            return false;
        }
        let mut unlimited = usize::MAX;
        self.prefixes(text.chars(), &mut unlimited).is_some_and(|found| found.longest == text.len())
    }

    /// Returns the pattern that matches the reversed text, for finding suffixes.
    pub(crate) fn reversed(mut self) -> Self {
        self.0.reverse();
        self
    }

    /// Finds the prefixes of `text` that match. Each comparison is subtracted from `steps`, and the
    /// result is meaningless if that reaches zero.
    pub(crate) fn prefixes(&self, mut text: impl Iterator<Item = char>, steps: &mut usize) -> Option<Prefixes> {
        // A state is the index of the next token to match. The states are in ascending order.
        let (mut states, mut next) = (Vec::new(), Vec::new());
        let (mut found, mut length) = (None::<Prefixes>, 0);
        self.enter(0, &mut states);
        while !states.is_empty() && *steps > 0 {
            if states.last() == Some(&self.0.len()) {
                found = Some(Prefixes { shortest: found.map_or(length, |found| found.shortest), longest: length });
            }
            let Some(character) = text.next() else { break };
            length += character.len_utf8();
            for state in states.drain(..) {
                let token = self.0.get(state);
                *steps = steps.saturating_sub(token.map_or(1, Token::cost));
                match token {
                    Some(Token::AnyString) => self.enter(state, &mut next),
                    Some(token) if token.accepts(character) => self.enter(state + 1, &mut next),
                    Some(_) | None => {}
                }
            }
            std::mem::swap(&mut states, &mut next);
        }
        found
    }

    fn enter(&self, state: usize, states: &mut Vec<usize>) {
        if self.0.get(state) == Some(&Token::AnyString) {
            // A `*` can match whatever the earlier states could still match, so they are dropped.
            states.clear();
            states.extend([state, state + 1]);
        } else {
            states.push(state);
        }
    }
}

impl Token {
    /// Parses the characters between the brackets of a class.
    fn class(content: &[char]) -> Self {
        let (is_negated, mut rest) = content.strip_prefix(&['^']).map_or((false, content), |rest| (true, rest));
        let mut ranges = Vec::new();
        loop {
            let (range, tail) = match rest {
                [first, '-', last, tail @ ..] => ((*first, *last), tail),
                [single, tail @ ..] => ((*single, *single), tail),
                [] => return Self::Class { is_negated, ranges: ranges.into() },
            };
            ranges.push(range);
            rest = tail;
        }
    }

    fn accepts(&self, character: char) -> bool {
        match self {
            Self::AnyString | Self::AnyCharacter => true,
            Self::Literal(literal) => *literal == character,
            Self::Class { is_negated, ranges } => ranges.iter().any(|(first, last)| (*first..=*last).contains(&character)) != *is_negated,
        }
    }

    fn cost(&self) -> usize {
        if let Self::Class { ranges, .. } = self { 1 + ranges.len() } else { 1 }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn wildcards_and_classes_match() {
        assert!(
            glob_matches("*", "")
                && glob_matches("a*c?e", "abbcde")
                && glob_matches("*_*", "foo_bar")
                && glob_matches("", "")
                && glob_matches("[an]", "n")
                && glob_matches("[^a-c]?", "dx")
        );
        assert!(
            !glob_matches("a*c", "abcd")
                && !glob_matches("?", "")
                && !glob_matches("a", "b")
                && !glob_matches("[an]", "b")
                && !glob_matches("[a-c]", "d")
        );
    }

    #[test]
    fn brackets_are_literal_unless_they_form_a_class() {
        for (pattern, text) in [("a[[]0].txt", "a[0].txt"), ("[a", "[a"), ("[]", "[]"), ("[]a]", "]"), ("[a-]", "-"), (r"\[a]", "[a]")] {
            assert!(glob_matches(pattern, text), "{pattern}");
        }
        assert!(!glob_matches("[a-c]", "-"));
    }

    #[test]
    fn many_stars_need_a_linear_number_of_comparisons() {
        let (pattern, mut steps) = (Glob::new(&format!("{}b", "*a".repeat(100))), 3_001);
        assert_eq!(pattern.prefixes(std::iter::repeat_n('a', 1_000), &mut steps), None);
        assert!(steps > 0);
    }

    fn backtrack(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|skipped| backtrack(rest, &text[skipped..])),
            ([wanted, rest @ ..], [found, tail @ ..]) => (*wanted == b'?' || wanted == found) && backtrack(rest, tail),
            _ => pattern.is_empty() && text.is_empty(),
        }
    }

    proptest! {
        #[test]
        fn prefixes_agree_with_backtracking(pattern in "[ab*?]{0,6}", text in "[ab]{0,8}") {
            let lengths: Vec<usize> = (0..=text.len()).filter(|end| backtrack(pattern.as_bytes(), &text.as_bytes()[..*end])).collect();
            let expected = lengths.first().zip(lengths.last()).map(|(&shortest, &longest)| Prefixes { shortest, longest });
            prop_assert_eq!(Glob::new(&pattern).prefixes(text.chars(), &mut 1_000), expected);
        }
    }
}
