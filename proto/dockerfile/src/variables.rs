//! Expands variables in a word, and removes its quotes and escapes.

use std::iter::Peekable;
use std::str::Chars;

use crate::glob;

/// Expands a word, looking variables up with `value`.
///
/// # Errors
/// Fails on an unterminated quote or brace, or an unsupported modifier.
pub(crate) fn expand(word: &str, escape: char, value: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let failed = |error: String| format!("cannot expand \"{word}\": {error}");
    Expander { rest: word.chars().peekable(), escape, value }.text(None).map_err(failed)
}

/// Expands the content of a heredoc, in which quotes are literal.
pub(crate) fn expand_heredoc(text: &str, escape: char, value: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let mut reader = Expander { rest: text.chars().peekable(), escape, value };
    let mut out = String::new();
    while let Some(character) = reader.rest.next() {
        match character {
            '$' => out.push_str(&reader.variable()?),
            character if character == escape => reader.escaped(&mut out),
            character => out.push(character),
        }
    }
    Ok(out)
}

struct Expander<'a> {
    rest: Peekable<Chars<'a>>,
    escape: char,
    value: &'a dyn Fn(&str) -> Option<String>,
}

impl Expander<'_> {
    /// Expands text up to and including the `end` character, or to the end of the input.
    fn text(&mut self, end: Option<char>) -> Result<String, String> {
        let mut out = String::new();
        while let Some(character) = self.rest.next() {
            match character {
                character if Some(character) == end => return Ok(out),
                '\'' => self.single_quoted(&mut out)?,
                '"' => self.double_quoted(&mut out)?,
                '$' => out.push_str(&self.variable()?),
                character if character == self.escape => out.extend(self.rest.next()),
                character => out.push(character),
            }
        }
        end.map_or(Ok(out), |end| Err(format!("missing {end}")))
    }

    fn single_quoted(&mut self, out: &mut String) -> Result<(), String> {
        for character in self.rest.by_ref() {
            match character {
                '\'' => return Ok(()),
                character => out.push(character),
            }
        }
        Err("unterminated single quote".to_owned())
    }

    fn double_quoted(&mut self, out: &mut String) -> Result<(), String> {
        while let Some(character) = self.rest.next() {
            match character {
                '"' => return Ok(()),
                '$' => out.push_str(&self.variable()?),
                character if character == self.escape => self.escaped(out),
                character => out.push(character),
            }
        }
        Err("unterminated double quote".to_owned())
    }

    /// Handles an escape in double quotes or a heredoc, where only `"`, `$` and the escape
    /// character can be escaped.
    fn escaped(&mut self, out: &mut String) {
        match self.rest.next_if(|next| ['"', '$', self.escape].contains(next)) {
            Some(next) => out.push(next),
            None => out.push(self.escape),
        }
    }

    /// Expands the variable that follows a `$`.
    fn variable(&mut self) -> Result<String, String> {
        if self.rest.next_if_eq(&'{').is_some() {
            return self.braces();
        }
        let name = self.name();
        if name.is_empty() { Ok("$".to_owned()) } else { Ok((self.value)(&name).unwrap_or_default()) }
    }

    fn name(&mut self) -> String {
        let mut name = String::new();
        while let Some(next) = self.rest.next_if(|next| next.is_ascii_alphanumeric() || *next == '_') {
            name.push(next);
        }
        name
    }

    fn braces(&mut self) -> Result<String, String> {
        let name = self.name();
        if name.is_empty() {
            return Err("missing variable name after ${".to_owned());
        }
        let value = (self.value)(&name);
        match self.rest.next() {
            None => Err("missing }".to_owned()),
            Some('}') => Ok(value.unwrap_or_default()),
            Some(':') => {
                let modifier = self.rest.next().unwrap_or(':');
                self.apply_conditional(&name, value.filter(|value| !value.is_empty()), modifier)
            }
            Some(modifier @ ('-' | '+' | '?')) => self.apply_conditional(&name, value, modifier),
            Some(modifier @ ('#' | '%')) => self.trim_pattern(&value.unwrap_or_default(), modifier),
            Some('/') => self.replace_pattern(&value.unwrap_or_default()),
            Some(other) => Err(format!("unsupported modifier {other} in variable expansion")),
        }
    }

    /// Applies the modifiers `-`, `+` and `?`, whose result depends on whether the variable is set.
    fn apply_conditional(&mut self, name: &str, value: Option<String>, modifier: char) -> Result<String, String> {
        let word = self.text(Some('}'))?;
        match (modifier, value) {
            ('-', None) | ('+', Some(_)) => Ok(word),
            ('-' | '?', Some(value)) => Ok(value),
            ('+', None) => Ok(String::new()),
            ('?', None) if word.is_empty() => Err(format!("{name} must be set")),
            ('?', None) => Err(format!("{name}: {word}")),
            (other, _) => Err(format!("unsupported modifier :{other} in variable expansion")),
        }
    }

    /// Applies `#` or `%`, which remove the shortest matching prefix or suffix. `##` and `%%`
    /// remove the longest.
    fn trim_pattern(&mut self, value: &str, side: char) -> Result<String, String> {
        let takes_most = self.rest.next_if_eq(&side).is_some();
        let (pattern, value): (Vec<char>, Vec<char>) = (self.text(Some('}'))?.chars().collect(), value.chars().collect());
        let rest = |count: usize| if side == '#' { &value[count..] } else { &value[..value.len() - count] };
        let taken = |count: &usize| glob::matches(&pattern, if side == '#' { &value[..*count] } else { &value[value.len() - count..] });
        let count = if takes_most { (0..=value.len()).rev().find(taken) } else { (0..=value.len()).find(taken) };
        Ok(rest(count.unwrap_or(0)).iter().collect())
    }

    /// Applies `/pattern/replacement`, which replaces the first match. `//` replaces every match.
    fn replace_pattern(&mut self, value: &str) -> Result<String, String> {
        let is_each = self.rest.next_if_eq(&'/').is_some();
        let (pattern, with): (Vec<char>, String) = (self.text(Some('/'))?.chars().collect(), self.text(Some('}'))?);
        let value: Vec<char> = value.chars().collect();
        let (mut out, mut place, mut is_done) = (String::new(), 0, false);
        while place < value.len() {
            let end = (place + 1..=value.len()).rev().find(|end| !is_done && glob::matches(&pattern, &value[place..*end]));
            match end {
                Some(end) => {
                    out.push_str(&with);
                    (place, is_done) = (end, !is_each);
                }
                None => {
                    out.push(value[place]);
                    place += 1;
                }
            }
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn value(name: &str) -> Option<String> {
        [("A", "1"), ("E", ""), ("F", "foo_bar_baz.tar.gz")].into_iter().find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
    }

    #[test]
    fn words_expand_as_in_a_shell() {
        for (word, meant) in [
            (r#"$A-${A}b'$A'"$A"\$A"#, "1-1b$A1$A"),
            (r#""a\"b\b"'a\b'a\\b"#, r#"a"b\ba\ba\b"#),
            ("${E:-d}${E-d}${N-$A}${A:+s}${E:+s}${E+s}", "d1ss"),
            ("${F#*_} ${F##*_} ${F%.*} ${F%%.*}", "bar_baz.tar.gz baz.tar.gz foo_bar_baz.tar foo_bar_baz"),
            ("${F/ba/XX} ${F//ba/XX}", "foo_XXr_baz.tar.gz foo_XXr_XXz.tar.gz"),
            ("$ a$", "$ a$"),
        ] {
            assert_eq!(expand(word, '\\', &value).unwrap(), meant, "{word}");
        }
        for (word, why) in
            [("${A^^}", "unsupported modifier ^"), ("${A", "missing }"), ("'a", "unterminated single quote"), ("${N:?gone}", "N: gone")]
        {
            assert!(expand(word, '\\', &value).unwrap_err().contains(why), "{word}");
        }
        assert_eq!(expand_heredoc("v=$A \"q\" '$A' \\$A\n", '\\', &value).unwrap(), "v=1 \"q\" '1' $A\n");
    }

    proptest! {
        #[test]
        fn expansion_never_panics(word in r#"[$\{\}A-F:/#%+*?'"\\ -]{0,24}"#) {
            let _ = expand(&word, '\\', &value);
        }
    }
}
