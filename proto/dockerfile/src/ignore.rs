//! Parses `.dockerignore` files, which exclude files from the build context.

use crate::glob::Glob;

/// The patterns of a `.dockerignore` file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct IgnorePatterns(Vec<IgnorePattern>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct IgnorePattern {
    is_exception: bool,
    /// The components before the first `**`.
    anchored: Vec<Glob>,
    /// The components after each `**`, which matches any number of directories.
    floating: Vec<Vec<Glob>>,
}

impl IgnorePatterns {
    /// Parses the file, skipping comments and empty lines.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let lines = text.strip_prefix('\u{feff}').unwrap_or(text).split(['\n', '\r']);
        Self(lines.filter(|line| !line.starts_with('#')).filter_map(IgnorePattern::parse).collect())
    }

    /// Returns true if a path, relative to the context, is excluded. The last pattern that matches
    /// the path or one of its parent directories wins.
    #[must_use]
    pub fn is_ignored(&self, path: &str) -> bool {
        let parts: Vec<&str> = path.split('/').collect();
        self.0.iter().rfind(|pattern| pattern.matches_start(&parts)).is_some_and(|pattern| !pattern.is_exception)
    }

    /// Returns true if a `!` pattern could re-include something below an excluded directory.
    #[must_use]
    pub fn may_include_below(&self, directory: &str) -> bool {
        let parts: Vec<&str> = directory.split('/').collect();
        let leads_below = |IgnorePattern { anchored, floating, .. }: &IgnorePattern| {
            (!floating.is_empty() || anchored.len() > parts.len()) && anchored.iter().zip(&parts).all(|(glob, part)| glob.matches(part))
        };
        self.0.iter().any(|pattern| pattern.is_exception && leads_below(pattern))
    }
}

impl IgnorePattern {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let (is_exception, text) = text.strip_prefix('!').map_or((false, text), |rest| (true, rest.trim()));
        let mut parts = Vec::new();
        for part in text.split('/') {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        let mut groups = parts.split(|part| *part == "**").map(|group| group.iter().map(|part| Glob::new(part)).collect::<Vec<_>>());
        let anchored = groups.next().filter(|_| !parts.is_empty())?;
        Some(Self { is_exception, anchored, floating: groups.collect() })
    }

    /// Returns true if the pattern matches the path or one of its parent directories. The earliest
    /// match of each group leaves the most room for the others, so no backtracking is needed.
    fn matches_start(&self, path: &[&str]) -> bool {
        let Some(rest) = strip_group(&self.anchored, path) else { return false };
        self.floating.iter().try_fold(rest, |rest, group| (0..=rest.len()).find_map(|at| strip_group(group, &rest[at..]))).is_some()
    }
}

/// Returns the rest of `path` if its first components match `group`.
fn strip_group<'a, 'b>(group: &[Glob], path: &'a [&'b str]) -> Option<&'a [&'b str]> {
    let (start, rest) = path.split_at_checked(group.len())?;
    group.iter().zip(start).all(|(glob, part)| glob.matches(part)).then_some(rest)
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

    #[test]
    fn lines_may_end_with_a_carriage_return() {
        let patterns = IgnorePatterns::parse("# comment\ra\r\nb\rc\n");
        assert_eq!(["a", "b", "c", "d"].map(|path| patterns.is_ignored(path)), [true, true, true, false]);
    }

    /// With backtracking, the first pattern would never finish and the second would overflow the
    /// stack.
    #[test]
    fn repeated_double_stars_are_matched_without_backtracking() {
        let path = "a/".repeat(100);
        for pattern in ["**/a/".repeat(50) + "b", "**/".repeat(100_000) + "b"] {
            let patterns = IgnorePatterns::parse(&pattern);
            assert_eq!(["b", "c"].map(|name| patterns.is_ignored(&format!("{path}{name}"))), [true, false]);
        }
    }
}
