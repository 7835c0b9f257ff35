//! Mounts files from layers other than the container's image in place of a volume. The layers are
//! not modified.

use std::fs::File;
use std::io;
use std::path::Path;

use cluster_paths::{Policy, descriptor_path};
use rustix::fs::{FileType, Mode, OFlags, fstat};
use rustix::mount::mount_bind;

use crate::overlay::{Overlay, Upper};
use crate::record::{ContainerDir, LayerSubtree, Record, private_dir};
use crate::shim::root;

/// Mounts the subtree at `at`. Writes go to a separate upper directory, which is removed with the
/// container.
pub(super) fn mount(directory: &ContainerDir, record: &Record, tree: &LayerSubtree, place: usize, at: &Path) -> io::Result<()> {
    let (keeps, whole) = (directory.own_volumes().join(place.to_string()), directory.staging().join("trees").join(place.to_string()));
    let (upper, work) = (keeps.join("upper"), keeps.join("work"));
    for dir in [&upper, &work, &whole] {
        private_dir(dir)?;
    }
    rustix::fs::chmod(&upper, Mode::from_raw_mode(0o755))?;
    root::label_layers(record, &tree.layers)?;
    let upper = Upper { dir: upper, work, is_volatile: true };
    Overlay { lower: root::lower_dirs(directory, &tree.layers)?, upper: Some(upper), context: record.mount_context() }.mount_at(&whole)?;
    let files = rustix::fs::open(&whole, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let source = cluster_paths::open(&files, tree.source.trim_end_matches('/'), OFlags::PATH, Policy::InRoot)?;
    match FileType::from_raw_mode(fstat(&source)?.st_mode) {
        FileType::Directory => private_dir(at)?,
        _ => drop(File::create(at)?),
    }
    Ok(mount_bind(descriptor_path(&source), at)?)
}
