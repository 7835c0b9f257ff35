//! Parses `.dockerignore` files, which exclude files from the build context.

use crate::glob::glob_matches;

/// The patterns of a `.dockerignore` file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct IgnorePatterns(Vec<IgnorePattern>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct IgnorePattern {
    brings_back: bool,
    parts: Vec<String>,
}

impl IgnorePatterns {
    /// Parses the file, skipping comments and empty lines.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let lines = text.strip_prefix('\u{feff}').unwrap_or(text).lines();
        Self(lines.filter(|line| !line.starts_with('#')).filter_map(parse_pattern).collect())
    }

    /// Returns true if a path, relative to the context, is excluded. The last pattern that matches
    /// the path or one of its parent directories wins.
    #[must_use]
    pub fn is_ignored(&self, path: &str) -> bool {
        let parts: Vec<&str> = path.split('/').collect();
        let fits = |line: &&IgnorePattern| (1..=parts.len()).any(|length| matches_path(&line.parts, &parts[..length]));
        self.0.iter().rfind(fits).is_some_and(|line| !line.brings_back)
    }

    /// Returns true if a `!` pattern could re-include something below an excluded directory.
    #[must_use]
    pub fn may_include_below(&self, directory: &str) -> bool {
        let parts: Vec<&str> = directory.split('/').collect();
        let leads = |line: &IgnorePattern| {
            let any = line.parts.iter().position(|part| part == "**");
            let sure = &line.parts[..any.unwrap_or(line.parts.len())];
            (any.is_some() || sure.len() > parts.len()) && sure.iter().zip(&parts).all(|(pattern, part)| glob_matches(pattern, part))
        };
        self.0.iter().any(|line| line.brings_back && leads(line))
    }
}

fn parse_pattern(text: &str) -> Option<IgnorePattern> {
    let text = text.trim();
    let (brings_back, text) = text.strip_prefix('!').map_or((false, text), |rest| (true, rest.trim()));
    let mut parts: Vec<String> = Vec::new();
    for part in text.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part.to_owned()),
        }
    }
    (!parts.is_empty()).then_some(IgnorePattern { brings_back, parts })
}

/// Matches path components against a pattern. `**` matches any number of directories; at the end of
/// a pattern, it matches everything below.
fn matches_path(pattern: &[String], path: &[&str]) -> bool {
    match (pattern, path) {
        ([], []) => true,
        ([any], [_, ..]) if any == "**" => true,
        ([any, rest @ ..], _) if any == "**" => (0..=path.len()).any(|from| matches_path(rest, &path[from..])),
        ([first, rest @ ..], [part, below @ ..]) => glob_matches(first, part) && matches_path(rest, below),
        ([], [_, ..]) | ([_, ..], []) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_matching_pattern_wins() {
        let all = ["a", "b.txt", "README.txt", "d/c.txt", "d/e", "d/k/l", "x/y/z/t.log"];
        for (text, left) in [
            ("*.txt\n!README.txt", vec!["a", "README.txt", "d/c.txt", "d/e", "d/k/l", "x/y/z/t.log"]),
            ("**/*.txt\n/a", vec!["d/e", "d/k/l", "x/y/z/t.log"]),
            ("*\n!a\n!d/e", vec!["a", "d/e"]),
            ("# d\nd/\n?.txt\n../a", vec!["README.txt", "x/y/z/t.log"]),
            ("**\n!d/**", vec!["d/c.txt", "d/e", "d/k/l"]),
        ] {
            let ignored = IgnorePatterns::parse(text);
            assert_eq!(all.into_iter().filter(|path| !ignored.is_ignored(path)).collect::<Vec<_>>(), left, "{text}");
        }
        let some = IgnorePatterns::parse("*\n!d/e/f\n!x*/y");
        assert!(
            some.may_include_below("d")
                && some.may_include_below("d/e")
                && some.may_include_below("xx")
                && !some.may_include_below("a")
                && !some.may_include_below("d/k")
        );
    }
}
