//! Parses and applies `--chmod` values, in octal or symbolic notation.

/// A change to a file's mode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ModeChange {
    /// An absolute mode, such as `644`.
    Octal(u32),
    /// Symbolic clauses, such as `u=rwX,go=rX`.
    Symbolic(Vec<ModeClause>),
}

/// One symbolic clause, such as `go=rX`: user classes, an operator and permissions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ModeClause {
    who: String,
    how: char,
    rights: String,
}

impl ModeChange {
    pub(super) fn read(text: &str) -> Result<Self, String> {
        if let Ok(mode) = u32::from_str_radix(text, 8) {
            return if mode <= 0o7777 { Ok(Self::Octal(mode)) } else { Err(format!("invalid mode {text}: must be at most 7777")) };
        }
        let step = |text: &str| {
            let place = text.find(['=', '+', '-'])?;
            let (who, how, rights) = (&text[..place], text[place..].chars().next()?, &text[place + 1..]);
            let is_known = who.chars().all(|c| "ugoa".contains(c)) && rights.chars().all(|c| "rwxXst".contains(c));
            is_known.then(|| ModeClause { who: if who.is_empty() { "a" } else { who }.to_owned(), how, rights: rights.to_owned() })
        };
        let steps: Option<Vec<ModeClause>> = text.split(',').map(step).collect();
        steps.map(Self::Symbolic).ok_or_else(|| format!("invalid mode {text}: use a form such as 755 or u=rwX,go=rX"))
    }

    pub(super) fn apply(&self, mode: u32, is_directory: bool) -> u32 {
        match self {
            Self::Octal(mode) => *mode,
            Self::Symbolic(steps) => steps.iter().fold(mode, |mode, step| step.apply(mode, is_directory)),
        }
    }
}

impl ModeClause {
    fn apply(&self, mode: u32, is_directory: bool) -> u32 {
        let is = |who: char| self.who.contains([who, 'a']);
        let all: u32 = [('u', 0o700), ('g', 0o070), ('o', 0o007)].into_iter().filter(|(who, _)| is(*who)).map(|(_, mask)| mask).sum();
        let right = |letter: char| match letter {
            'r' => 0o444 & all,
            'w' => 0o222 & all,
            'x' => 0o111 & all,
            'X' if is_directory || mode & 0o111 != 0 => 0o111 & all,
            's' => (if is('u') { 0o4000 } else { 0 }) | (if is('g') { 0o2000 } else { 0 }),
            't' => 0o1000,
            _ => 0,
        };
        let rights = self.rights.chars().fold(0, |rights, letter| rights | right(letter));
        match self.how {
            '+' => mode | rights,
            '-' => mode & !rights,
            _ => mode & !all | rights,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn octal_and_symbolic_modes_are_applied() {
        let apply = |text: &str, mode, is_directory| ModeChange::read(text).unwrap().apply(mode, is_directory);
        assert_eq!(apply("4755", 0o600, false), 0o4755);
        assert_eq!((apply("u=rwX,go=rX", 0o600, false), apply("u=rwX,go=rX", 0o750, true)), (0o644, 0o755));
        assert_eq!((apply("+x", 0o644, false), apply("go-r,u+s", 0o755, false)), (0o755, 0o4711));
        assert!(ModeChange::read("u=q").is_err() && ModeChange::read("99999").is_err());
    }
}
