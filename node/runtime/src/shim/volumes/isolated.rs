//! Stages the bind mounts of a restore test, through which no program on the host may be reached.
//!
//! A socket or a FIFO works even in a read-only mount. In an overlay it is another inode, to which
//! nothing listens, and that also holds for those that the host creates later.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::mount::mount_bind;

use crate::overlay::Overlay;
use crate::record::private_dir;

/// Makes `at` show the files of `source`. It stays empty if that is a socket, or a directory that
/// cannot be a layer, such as `/proc`.
pub(super) fn stage(source: &Path, at: &Path, context: Option<String>) -> io::Result<()> {
    let (found, empty) = (fs::metadata(source)?, at.with_extension("empty"));
    private_dir(&empty)?;
    if found.is_dir() {
        private_dir(at)?;
        let _ = Overlay { lower: vec![source.to_owned(), empty], upper: None, context }.mount_at(at);
        return Ok(());
    }
    File::create(at)?;
    if found.is_file() { Ok(mount_bind(source, at)?) } else { Ok(()) }
}
