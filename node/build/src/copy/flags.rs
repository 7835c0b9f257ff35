//! Parses the flags of `COPY` and `ADD`, except for `--chown` and `--chmod`.

use cluster_dockerfile::{Copy, IgnorePatterns};

use crate::fetch::{DOWNLOADS_DIR, is_fetched};

/// The flags that both instructions accept.
const COMMON_FLAGS: [&str; 6] = ["from", "chown", "chmod", "link", "parents", "exclude"];
const ADD_ONLY_FLAGS: [&str; 3] = ["unpack", "checksum", "keep-git-dir"];

/// The parsed flags of one instruction.
pub(super) struct Flags {
    /// Whether to preserve the parent directories of the sources (`--parents`).
    pub(super) has_parents: bool,
    /// The `--exclude` patterns, relative to the source.
    pub(super) excluded: IgnorePatterns,
    is_add: bool,
    unpack: Option<bool>,
}

impl Flags {
    pub(super) fn read(copy: &Copy) -> Result<Self, String> {
        let transfer = &copy.transfer;
        let is_known = |flag: &str| COMMON_FLAGS.contains(&flag) || transfer.is_add && ADD_ONLY_FLAGS.contains(&flag);
        if let Some((flag, _)) = transfer.flags.iter().find(|(flag, _)| !is_known(flag)) {
            return Err(format!("{} does not support the flag --{flag}", if transfer.is_add { "ADD" } else { "COPY" }));
        }
        let all = |name: &'static str| transfer.flags.iter().filter(move |(flag, _)| flag == name).map(|(_, value)| value.as_str());
        let switch = |name| match all(name).next_back() {
            None => Ok(None),
            Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some(other) => Err(format!("invalid flag --{name}={other}: must be true or false")),
        };
        // Always exclude the downloads directory, which is overlaid on the build context and would
        // otherwise be copied along with a source such as `.`.
        let excluded: Vec<&str> = all("exclude").chain([DOWNLOADS_DIR]).collect();
        Ok(Self {
            has_parents: switch("parents")?.unwrap_or_default(),
            excluded: IgnorePatterns::parse(&excluded.join("\n")),
            is_add: transfer.is_add,
            unpack: switch("unpack")?,
        })
    }

    /// Returns whether to extract an archive. Downloaded archives are extracted only with
    /// `--unpack`.
    pub(super) fn unpacks(&self, path: &str) -> bool {
        self.is_add && self.unpack.unwrap_or(!is_fetched(path))
    }
}
