//! Expands variables in a word, and removes its quotes and escapes.

use std::iter::Peekable;
use std::str::Chars;

use crate::budget::{Budget, STRING_OVERHEAD};
use crate::glob::Glob;
use crate::limits::{MAX_NESTING, MAX_VALUE_BYTES};

/// Returns the value of a variable.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Expands a word, looking variables up with `value`.
///
/// # Errors
/// Fails on an unterminated quote or brace, an unsupported modifier, or an exceeded limit.
pub(crate) fn expand(word: &str, escape: char, budget: &Budget, value: Lookup<'_>) -> Result<String, String> {
    let expanded = Expander::new(word, escape, budget, value)?.text(None);
    expanded.map_err(|error| format!("cannot expand \"{word}\": {error}"))
}

/// Expands the content of a heredoc, in which quotes are literal.
pub(crate) fn expand_heredoc(text: &str, escape: char, budget: &Budget, value: Lookup<'_>) -> Result<String, String> {
    let mut reader = Expander::new(text, escape, budget, value)?;
    let mut out = String::new();
    while let Some(character) = reader.rest.next() {
        match character {
            '$' => reader.append_variable(&mut out)?,
            character if character == escape => reader.escaped(&mut out),
            character => out.push(character),
        }
    }
    Ok(out)
}

struct Expander<'a> {
    rest: Peekable<Chars<'a>>,
    escape: char,
    budget: &'a Budget,
    value: Lookup<'a>,
    /// The number of enclosing `${...}` expressions.
    depth: usize,
}

impl<'a> Expander<'a> {
    fn new(text: &'a str, escape: char, budget: &'a Budget, value: Lookup<'a>) -> Result<Self, String> {
        budget.spend(text.len() + STRING_OVERHEAD)?;
        Ok(Self { rest: text.chars().peekable(), escape, budget, value, depth: 0 })
    }

    /// Expands text up to and including the `end` character, or to the end of the input.
    fn text(&mut self, end: Option<char>) -> Result<String, String> {
        let mut out = String::new();
        while let Some(character) = self.rest.next() {
            match character {
                character if Some(character) == end => return Ok(out),
                '\'' => self.single_quoted(&mut out)?,
                '"' => self.double_quoted(&mut out)?,
                '$' => self.append_variable(&mut out)?,
                character if character == self.escape => out.extend(self.rest.next()),
                character => out.push(character),
            }
        }
        end.map_or(Ok(out), |end| Err(format!("missing {end}")))
    }

    fn append(&self, out: &mut String, text: &str) -> Result<(), String> {
        if out.len() + text.len() > MAX_VALUE_BYTES {
            return Err(format!("the value expands to more than {} MiB", MAX_VALUE_BYTES >> 20));
        }
        self.budget.spend(text.len())?;
        out.push_str(text);
        Ok(())
    }

    fn lookup(&self, name: &str) -> Result<Option<String>, String> {
        let value = (self.value)(name);
        self.budget.spend(value.as_ref().map_or(0, String::len))?;
        Ok(value)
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
                '$' => self.append_variable(out)?,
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
    fn append_variable(&mut self, out: &mut String) -> Result<(), String> {
        let value = if self.rest.next_if_eq(&'{').is_some() {
            if self.depth == MAX_NESTING {
                return Err(format!("variables are nested more than {MAX_NESTING} levels deep"));
            }
            self.depth += 1;
            let value = self.braces()?;
            self.depth -= 1;
            value
        } else {
            let name = self.name();
            if name.is_empty() { "$".to_owned() } else { self.lookup(&name)?.unwrap_or_default() }
        };
        self.append(out, &value)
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
        let value = self.lookup(&name)?;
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
        let is_longest = self.rest.next_if_eq(&side).is_some();
        let pattern = self.pattern('}')?;
        let found = self.budget.matching(|steps| match side {
            '#' => pattern.prefixes(value.chars(), steps),
            _ => pattern.reversed().prefixes(value.chars().rev(), steps),
        })?;
        let length = found.map_or(0, |found| if is_longest { found.longest } else { found.shortest });
        Ok(if side == '#' { &value[length..] } else { &value[..value.len() - length] }.to_owned())
    }

    /// Applies `/pattern/replacement`, which replaces the first match. `//` replaces every match.
    fn replace_pattern(&mut self, value: &str) -> Result<String, String> {
        let is_global = self.rest.next_if_eq(&'/').is_some();
        let (pattern, replacement) = (self.pattern('/')?, self.text(Some('}'))?);
        let (mut out, mut rest) = (String::new(), value);
        while let Some(character) = rest.chars().next() {
            match self.budget.matching(|steps| pattern.prefixes(rest.chars(), steps))?.filter(|found| found.longest > 0) {
                Some(found) => {
                    self.append(&mut out, &replacement)?;
                    rest = &rest[found.longest..];
                    if !is_global {
                        break;
                    }
                }
                None => {
                    out.push(character);
                    rest = &rest[character.len_utf8()..];
                }
            }
        }
        Ok(out + rest)
    }

    fn pattern(&mut self, end: char) -> Result<Glob, String> {
        let text = self.text(Some(end))?;
        self.budget.spend(text.len() * STRING_OVERHEAD)?;
        Ok(Glob::new(&text))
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
            assert_eq!(expand(word, '\\', &Budget::default(), &value).unwrap(), meant, "{word}");
        }
        for (word, why) in
            [("${A^^}", "unsupported modifier ^"), ("${A", "missing }"), ("'a", "unterminated single quote"), ("${N:?gone}", "N: gone")]
        {
            assert!(expand(word, '\\', &Budget::default(), &value).unwrap_err().contains(why), "{word}");
        }
        assert_eq!(expand_heredoc("v=$A \"q\" '$A' \\$A\n", '\\', &Budget::default(), &value).unwrap(), "v=1 \"q\" '1' $A\n");
    }

    proptest! {
        #[test]
        fn expansion_never_panics(word in r#"[$\{\}A-F:/#%+*?'"\\ -]{0,24}"#) {
            let _ = expand(&word, '\\', &Budget::default(), &value);
        }
    }
}
