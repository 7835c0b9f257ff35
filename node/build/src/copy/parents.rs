//! Implements `COPY --parents`, which preserves the parent directories of files. If the source
//! contains `/./`, only the directories after it are kept.

use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags, fchmod, fstat};

use super::{Copier, SourceTree, parts};
use crate::rooted_dir::{RootedDir, set_owner};

/// The source and destination directories of a file.
pub(super) struct DirectoryPair {
    pub(super) source: OwnedFd,
    pub(super) target: OwnedFd,
}

/// Returns the part of `path` that is recreated at the destination: everything after the `/./`
/// pivot in `source`. `path` is one match of the pattern `source`.
pub(super) fn from_pivot<'a>(source: &str, path: &'a str) -> &'a str {
    let dropped = source.trim_start_matches("./").split_once("/./").map_or(0, |(before, _)| parts(before).len());
    let path = path.trim_start_matches('/');
    path.match_indices('/').nth(dropped.wrapping_sub(1)).map_or(path, |(place, _)| &path[place + 1..])
}

/// Creates a path's parent directories at the destination, with the owners and modes that they have
/// in the source. Returns the innermost source and destination directories, and the name of the
/// entry to copy.
pub(super) fn create_parents<'a>(
    from: &SourceTree,
    to: &RootedDir,
    (kept, path): (&'a str, &str),
    target: &str,
    copier: &Copier,
) -> Result<(DirectoryPair, &'a str), String> {
    let failed = |error: rustix::io::Errno| format!("{path}: {error}");
    let (above, name) = kept.rsplit_once('/').unwrap_or(("", kept));
    let before = &path[..path.len() - kept.len()];
    let (mut inside, mut reached) = (before.to_owned(), to.ensure_dir(target, &copier.new_owner())?);
    let mut place = target.trim_end_matches('/').to_owned();
    for part in above.split('/').filter(|part| !part.is_empty()) {
        inside = format!("{}/{part}", inside.trim_end_matches('/'));
        place = format!("{place}/{part}");
        let is_new = to.open(&place, OFlags::PATH).is_err();
        let next = to.ensure_dir(&place, &copier.new_owner())?;
        if is_new {
            let what = fstat(from.place.open(&inside, OFlags::PATH).map_err(failed)?).map_err(failed)?;
            set_owner(&reached, part, copier.owner(&what)).map_err(failed)?;
            fchmod(&next, Mode::from_raw_mode(what.st_mode & 0o7777)).map_err(failed)?;
        }
        reached = next;
    }
    let source = from.place.open(&inside, OFlags::RDONLY | OFlags::DIRECTORY).map_err(failed)?;
    Ok((DirectoryPair { source, target: reached }, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_prefix_before_a_pivot_is_stripped() {
        for (source, path, kept) in
            [("a/b/c", "/a/b/c", "a/b/c"), ("./a/./b/c", "/a/b/c", "b/c"), ("/a/b/./*", "/a/b/x", "x"), ("./x*", "/x1", "x1")]
        {
            assert_eq!(from_pivot(source, path), kept, "{source}");
        }
    }
}
