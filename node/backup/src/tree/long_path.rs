//! Reaches files whose paths are too long for the kernel once the volume's own location is in front.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

/// The longest path that the kernel accepts.
pub(super) const MAX_PATH_BYTES: usize = 4_095;
/// The number of characters that a message shows of each end of a path.
const SHOWN_CHARS: usize = 100;

/// Calls `work` with a path that leads to the same place as `path`, and that the kernel accepts.
pub(crate) fn reach<T>(path: &Path, work: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    if path.as_os_str().len() <= MAX_PATH_BYTES {
        return work(path);
    }
    let (mut short, mut directories) = (PathBuf::new(), Vec::new());
    for name in path {
        if short.as_os_str().len() + 1 + name.len() > MAX_PATH_BYTES {
            let directory = directories.push_mut(File::open(&short)?);
            short = format!("/proc/self/fd/{}", directory.as_raw_fd()).into();
        }
        short.push(name);
    }
    work(&short)
}

/// Returns a path for a message. A long one is shortened, so that the reason after it is not cut off.
pub(super) fn quote(path: &Path) -> String {
    let text: Vec<char> = format!("{path:?}").chars().collect();
    match text.len().checked_sub(SHOWN_CHARS).filter(|tail| *tail > SHOWN_CHARS) {
        Some(tail) => format!("{}...{}", String::from_iter(&text[..SHOWN_CHARS]), String::from_iter(&text[tail..])),
        None => String::from_iter(text),
    }
}
