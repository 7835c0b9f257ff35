//! Splits a command line into arguments with shell quoting rules, but without running a shell. As
//! in Compose, a shell operator ends the command, and unquoted parentheses are rejected.

/// Splits a command line into arguments. Fails on an unterminated quote or an unquoted parenthesis.
pub(crate) fn split_command(line: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let (mut word, mut begun) = (String::new(), false);
    let mut state = State::Plain;
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match (letter, state) {
            ('\\', State::Plain | State::Double | State::Ticks | State::Brackets) => {
                let escaped = letters.next().ok_or("it ends in a backslash")?;
                word.push(match escaped {
                    't' => '\t',
                    'n' => '\n',
                    _ => escaped,
                });
            }
            (' ' | '\t' | '\r' | '\n', State::Plain) => {
                if std::mem::take(&mut begun) {
                    words.push(std::mem::take(&mut word));
                }
                continue;
            }
            (';' | '&' | '|' | '<' | '>', State::Plain) => {
                // A number directly before `>` is a file descriptor, not an argument.
                begun &= !(letter == '>' && word.starts_with(|first: char| first.is_ascii_digit()));
                break;
            }
            _ => {
                let next = state.after(letter, word.ends_with('$')).ok_or("unquoted parenthesis")?;
                let quotes = next != state && matches!(letter, '"' | '\'');
                if !quotes {
                    word.push(letter);
                }
                state = next;
            }
        }
        begun = true;
    }
    if begun {
        words.push(word);
    }
    if state == State::Plain { Ok(words) } else { Err("unterminated quote".to_owned()) }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Plain,
    Single,
    Double,
    Ticks,
    Brackets,
}

impl State {
    /// Returns the state after `letter`. An opening parenthesis is allowed only after `$`.
    fn after(self, letter: char, dollar: bool) -> Option<Self> {
        Some(match (self, letter) {
            (Self::Plain, '\'') => Self::Single,
            (Self::Plain, '"') => Self::Double,
            (Self::Plain, '`') => Self::Ticks,
            (Self::Plain, '(') if dollar => Self::Brackets,
            (Self::Plain, '(' | ')') | (Self::Brackets, '(') => return None,
            (Self::Single, '\'') | (Self::Double, '"') | (Self::Ticks, '`') | (Self::Brackets, ')') => Self::Plain,
            _ => self,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_split() {
        let cases: [(&str, &[&str]); 9] = [
            ("sh -c 'a  b' \"c d\"", &["sh", "-c", "a  b", "c d"]),
            ("", &[]),
            ("a '' b", &["a", "", "b"]),
            ("a\\ b c\\nd", &["a b", "c\nd"]),
            ("x=\"1\"2", &["x=12"]),
            ("a; b", &["a"]),
            ("run 2>&1", &["run"]),
            ("echo $(date +%s) `x y`", &["echo", "$(date +%s)", "`x y`"]),
            ("a\n  b", &["a", "b"]),
        ];
        for (line, split) in cases {
            assert_eq!(split_command(line).unwrap(), split, "{line}");
        }
        for line in ["'a", "a (b)", "a \\", "b)"] {
            assert!(split_command(line).is_err(), "{line}");
        }
    }
}
