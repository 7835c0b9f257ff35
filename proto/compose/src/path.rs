//! Lexical path operations that do not access the disk.

/// Removes `.`, `..` and repeated separators where possible.
pub(crate) fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
        match parts.last() {
            Some(last) if part == ".." && *last != ".." => drop(parts.pop()),
            None if part == ".." && path.starts_with('/') => {}
            _ => parts.push(part),
        }
    }
    let cleaned = parts.join("/");
    match (path.starts_with('/'), cleaned.is_empty()) {
        (true, _) => format!("/{cleaned}"),
        (false, true) => ".".to_owned(),
        (false, false) => cleaned,
    }
}

/// Returns the directory that contains a file.
pub(crate) fn parent(path: &str) -> String {
    clean(path.rfind('/').map_or(".", |at| path.get(..=at).unwrap_or("/")))
}

/// Returns the last component of a path.
pub(crate) fn file_name(path: &str) -> &str {
    path.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

/// Returns `path` relative to `directory`. Both must be absolute.
pub(crate) fn relative(directory: &str, path: &str) -> String {
    let parts = |path| clean(path).split('/').filter(|part| !part.is_empty()).map(ToOwned::to_owned).collect::<Vec<_>>();
    let (directory, path) = (parts(directory), parts(path));
    let shared = directory.iter().zip(&path).take_while(|(one, other)| one == other).count();
    let up = directory.iter().skip(shared).map(|_| "..");
    let parts: Vec<&str> = up.chain(path.iter().skip(shared).map(String::as_str)).collect();
    if parts.is_empty() { ".".to_owned() } else { parts.join("/") }
}

/// The directories against which relative paths and `~` are resolved.
#[derive(Debug, Clone)]
pub(crate) struct PathBase {
    pub(crate) directory: String,
    pub(crate) home: Option<String>,
}

impl PathBase {
    /// Returns a base with another directory and the same home.
    pub(crate) fn with_dir(&self, directory: String) -> Self {
        Self { directory, home: self.home.clone() }
    }

    /// Returns whether `path` is resolved against the base directory.
    pub(crate) fn is_relative(&self, path: &str) -> bool {
        !path.starts_with(['/', '~']) && !is_windows(path)
    }

    /// Makes a path absolute. An absolute path is returned unchanged.
    pub(crate) fn absolute(&self, path: &str) -> String {
        if let (Some(rest), Some(home)) = (path.strip_prefix('~'), &self.home) {
            return clean(&format!("{home}/{rest}"));
        }
        if path.starts_with('/') || is_windows(path) { path.to_owned() } else { clean(&format!("{}/{path}", self.directory)) }
    }
}

/// Returns whether `path` is an absolute Windows path, such as `C:\x` or `\\server`. Compose allows
/// them because a container's host may run Windows.
fn is_windows(path: &str) -> bool {
    let drive = path.strip_prefix(|first: char| first.is_ascii_alphabetic()).and_then(|rest| rest.strip_prefix(':'));
    path.starts_with("\\\\") || drive.is_some_and(|rest| rest.starts_with(['\\', '/']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_cleaned() {
        let cases =
            [("/a/./b//c/", "/a/b/c"), ("a/../..", ".."), ("/..", "/"), ("", "."), ("./a", "a"), ("../a", "../a"), ("a/b/../c", "a/c")];
        for (path, cleaned) in cases {
            assert_eq!(clean(path), cleaned, "{path}");
        }
    }

    #[test]
    fn paths_are_made_relative_to_a_directory() {
        let cases = [("/a/b/c", "c"), ("/a/b", "."), ("/a/x/y", "../x/y"), ("/x", "../../x"), ("/a/bc", "../bc")];
        for (path, name) in cases {
            assert_eq!(relative("/a/b", path), name, "{path}");
        }
    }

    #[test]
    fn relative_paths_resolve_against_the_base_directory() {
        let base = PathBase { directory: "/project".to_owned(), home: Some("/home/user".to_owned()) };
        let cases = [
            ("./data", "/project/data"),
            ("../data/", "/data"),
            ("/data/", "/data/"),
            ("~/data", "/home/user/data"),
            ("C:\\data", "C:\\data"),
            (".", "/project"),
        ];
        for (path, absolute) in cases {
            assert_eq!(base.absolute(path), absolute, "{path}");
        }
    }
}
