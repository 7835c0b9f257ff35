//! Parses the paths of layer entries into a parent directory and a file name, and rejects paths
//! that point outside the layer.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::limits::MAX_PATH_BYTES;

/// The file name prefix that marks a deleted entry.
const WHITEOUT_PREFIX: &[u8] = b".wh.";
/// The file name that marks its directory as opaque.
const OPAQUE_MARKER: &[u8] = b".wh..wh..opq";

/// A validated path inside a layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EntryPath {
    /// The parent directory, relative to the layer's root. Empty for the root itself.
    pub(super) parent: PathBuf,
    /// The last path component. It is never `.` or `..` and contains no slash.
    pub(super) last: OsString,
}

/// The kind of entry that a path denotes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum EntryKind {
    /// The layer's root directory.
    Root,
    /// An ordinary entry.
    Entry(EntryPath),
    /// Deletes the entry with this path in lower layers.
    Whiteout(EntryPath),
    /// Hides all content of this directory in lower layers.
    Opaque(PathBuf),
    /// Internal metadata of aufs, the file system that the whiteout naming scheme comes from.
    AufsMetadata,
}

/// Parses the path of an entry.
pub(super) fn parse(bytes: &[u8]) -> Result<EntryKind, String> {
    let Some(name) = split(bytes)? else { return Ok(EntryKind::Root) };
    let last = name.last.as_bytes();
    if last == OPAQUE_MARKER {
        return Ok(EntryKind::Opaque(name.parent));
    }
    let Some(gone) = last.strip_prefix(WHITEOUT_PREFIX) else { return Ok(EntryKind::Entry(name)) };
    if gone.starts_with(WHITEOUT_PREFIX) {
        return Ok(EntryKind::AufsMetadata);
    }
    if matches!(gone, b"" | b"." | b"..") {
        return Err(format!("the whiteout {} does not name an entry", sanitize(bytes)));
    }
    Ok(EntryKind::Whiteout(EntryPath { last: OsStr::from_bytes(gone).to_owned(), parent: name.parent }))
}

/// Splits a path into its parent directory and file name, or returns `None` for the root. Absolute
/// paths, which kaniko, ko and Nix write, are treated as relative to the layer's root.
pub(super) fn split(bytes: &[u8]) -> Result<Option<EntryPath>, String> {
    if bytes.len() > MAX_PATH_BYTES {
        return Err(format!("the path {} is longer than {MAX_PATH_BYTES} bytes", sanitize(bytes)));
    }
    let path = cluster_paths::normalize(OsStr::from_bytes(bytes).as_ref());
    let path = path.map_err(|error| format!("the path {} {}", sanitize(bytes), error.reason()))?;
    let Some(last) = path.file_name().map(OsStr::to_owned) else { return Ok(None) };
    let parent = path.parent().unwrap_or(Path::new("")).to_owned();
    Ok(Some(EntryPath { parent, last }))
}

/// Formats an untrusted path for a message by truncating it and escaping control characters.
pub(super) fn sanitize(bytes: &[u8]) -> String {
    let text: String = String::from_utf8_lossy(bytes).chars().take(200).collect();
    format!("`{}`", text.escape_debug())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_paths::MAX_NAME_BYTES;
    use proptest::prelude::*;
    use std::path::Component;

    fn name(parent: &str, last: &str) -> EntryPath {
        EntryPath { parent: parent.into(), last: last.into() }
    }

    #[test]
    fn entry_names_are_classified_by_kind() {
        for (text, meaning) in [
            ("./", EntryKind::Root),
            ("/", EntryKind::Root),
            ("/ko-app/web", EntryKind::Entry(name("ko-app", "web"))),
            ("etc/passwd", EntryKind::Entry(name("etc", "passwd"))),
            ("./etc//x/", EntryKind::Entry(name("etc", "x"))),
            ("etc/.wh.passwd", EntryKind::Whiteout(name("etc", "passwd"))),
            ("etc/.wh..wh..opq", EntryKind::Opaque("etc".into())),
            (".wh..wh..opq", EntryKind::Opaque("".into())),
            (".wh..wh.plnk", EntryKind::AufsMetadata),
            (".whale", EntryKind::Entry(name("", ".whale"))),
        ] {
            assert_eq!(parse(text.as_bytes()), Ok(meaning), "{text}");
        }
    }

    #[test]
    fn names_that_escape_the_root_are_rejected() {
        let long = "a".repeat(MAX_NAME_BYTES + 1);
        let deep = "a/".repeat(MAX_PATH_BYTES);
        for text in ["/../x", "../x", "a/../../x", "a/..", ".wh...", ".wh.", "a/.wh..", "a\0b", &long, &deep] {
            assert!(parse(text.as_bytes()).is_err(), "{text:?} was accepted");
        }
    }

    proptest! {
        #[test]
        fn accepted_names_never_escape_the_root(bytes in proptest::collection::vec(prop_oneof![Just(b'.'), Just(b'/'), Just(b'w'), Just(b'h'), any::<u8>()], 0..40)) {
            if let Ok(EntryKind::Entry(name) | EntryKind::Whiteout(name)) = parse(&bytes) {
                prop_assert!(name.parent.components().all(|part| matches!(part, Component::Normal(_))));
                prop_assert_eq!(Path::new(&name.last).components().collect::<Vec<_>>(), vec![Component::Normal(&name.last)]);
            }
        }
    }
}
