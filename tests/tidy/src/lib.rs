//! Reads the project's own files for the checks in this crate's tests.

pub mod imports;

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the project's root. It is read at run time if possible, so that a build copied from
/// another worktree checks the current one.
#[must_use]
pub fn root() -> PathBuf {
    let here = std::env::var_os("CARGO_MANIFEST_DIR").map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    here.ancestors().nth(2).map_or_else(|| here.clone(), Path::to_path_buf)
}

/// A source file.
#[derive(Debug, Clone)]
pub struct Source {
    /// The path relative to the root.
    pub path: String,
    /// The file's contents.
    pub text: String,
}

impl Source {
    /// Whether the whole file is test code.
    #[must_use]
    pub fn is_test(&self) -> bool {
        self.path.contains("/tests/")
            || self.path.ends_with("tests.rs")
            || self.path.starts_with("tests/")
            || self.path.contains("/benches/")
    }

    /// Returns the text before the file's test module.
    #[must_use]
    pub fn code(&self) -> &str {
        self.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(&self.text)
    }
}

/// Returns all Rust files of the project.
#[must_use]
pub fn sources() -> Vec<Source> {
    files(&["rs"])
}

/// Returns all files with one of the extensions, except those in `target` and `.git`.
#[must_use]
pub fn files(extensions: &[&str]) -> Vec<Source> {
    let has_extension = |path: &String| path.rsplit_once('.').is_some_and(|(_, extension)| extensions.contains(&extension));
    let read = |path: String| Some(Source { text: fs::read_to_string(root().join(&path)).ok()?, path });
    paths().into_iter().filter(has_extension).filter_map(read).collect()
}

/// Returns the sorted paths of all files relative to the root, except those in `target` and `.git`.
#[must_use]
pub fn paths() -> Vec<String> {
    let mut found = Vec::new();
    walk(&root(), &root(), &mut found);
    found.sort();
    found
}

fn walk(root: &Path, dir: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if !path.is_dir() {
            found.push(path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned());
        } else if !["target", ".git", "node_modules"].iter().any(|skipped| entry.file_name() == *skipped) {
            walk(root, &path, found);
        }
    }
}

/// The name and length of a function.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    /// The function's name.
    pub name: String,
    /// The number of lines from the signature to the closing brace.
    pub lines: usize,
}

/// Returns the functions of a file formatted by rustfmt. A body ends at the first `}` that has the
/// same indentation as the signature.
#[must_use]
pub fn functions(text: &str) -> Vec<Function> {
    let lines: Vec<&str> = text.lines().collect();
    let begins = lines.iter().enumerate().filter_map(|(at, line)| Some((at, function_name(line)?)));
    begins.filter_map(|(at, name)| Some(Function { name: name.to_owned(), lines: length(&lines[at..])? })).collect()
}

fn function_name(line: &str) -> Option<&str> {
    let mut rest = line.trim_start();
    for word in ["pub(crate) ", "pub(super) ", "pub ", "const ", "async ", "unsafe ", "extern \"C\" "] {
        rest = rest.strip_prefix(word).unwrap_or(rest);
    }
    let name = rest.strip_prefix("fn ")?;
    name.split(['(', '<']).next()
}

fn length(lines: &[&str]) -> Option<usize> {
    let indent = lines[0].len() - lines[0].trim_start().len();
    if lines[0].ends_with('}') || lines[0].ends_with(';') {
        return Some(1);
    }
    let closing = format!("{}}}", " ".repeat(indent));
    lines.iter().position(|line| *line == closing).map(|end| end + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_lengths_are_measured_in_lines() {
        let text = "pub async fn one(a: u8) -> u8 {\n    a\n}\n\nimpl X {\n    fn two() {\n        if a {\n        }\n    }\n}\n";
        let found = functions(text);
        assert_eq!(found[0], Function { name: "one".to_owned(), lines: 3 });
        assert_eq!(found[1], Function { name: "two".to_owned(), lines: 4 });
    }
}
