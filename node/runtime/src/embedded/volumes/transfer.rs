//! Exports and imports volumes as tar archives. An import is extracted to a temporary directory,
//! synced, and swapped in atomically, so after a crash the volume has either the old data or the
//! new data.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, FlockOperation, Mode, RenameFlags, chmod, flock, renameat_with, syncfs};
use tokio_util::sync::CancellationToken;

use super::super::streams::Streams;
use super::super::uploads::record_import;
use super::super::uploads::single_file::{is_mounted_as_file, rename_single_file};
use super::{IMPORTING_PREFIX, Shared, VolumeDirectories, container_using, discard, failed, validate_name};
use crate::record::private_dir;
use crate::usage::now_ns;
use crate::{Execution, RuntimeError};
use cluster_archive as archive;

/// The size of the export's write buffer.
const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// Streams a volume as a tar archive. The export fails at the end if the data was removed or
/// replaced in the meantime, because the archive may be incomplete. It also fails if an import is
/// in progress, because moving the volume to another node with this archive would lose the imported
/// data.
pub(crate) fn export(shared: &Shared, name: &str) -> Result<Execution, RuntimeError> {
    let data = shared.config.volumes_dir.join(validate_name(name)?).join("data");
    if !data.is_dir() {
        return Err(RuntimeError::Failed(format!("this node has no data for volume `{name}`")));
    }
    let (volumes, name) = (VolumeDirectories(shared.config.volumes_dir.clone()), name.to_owned());
    stream_archive(move |out| {
        let before = volumes.stable_inode(&name)?;
        archive::pack_volume(&data, out)?;
        let stayed = volumes.stable_inode(&name)? == before;
        if stayed { Ok(()) } else { Err(io::Error::other("the volume data was removed or replaced during the export")) }
    })
}

/// Streams a copy of a volume's data as a tar archive.
///
/// # Errors
/// No pipe can be created.
pub fn export_directory(directory: PathBuf) -> Result<Execution, RuntimeError> {
    stream_archive(move |out| archive::pack_volume(&directory, out).map(drop))
}

fn stream_archive(pack: impl FnOnce(BufWriter<File>) -> io::Result<()> + Send + 'static) -> Result<Execution, RuntimeError> {
    let Streams { input, output, errors, control, theirs: [_, out, _] } = Streams::pipes().map_err(failed("create a pipe"))?;
    let packing = cluster_async::spawn_blocking(move || pack(BufWriter::with_capacity(WRITE_BUFFER_BYTES, File::from(out))));
    let ended = Box::pin(async move {
        let packed = packing.await.map_err(failed("read the volume"))?;
        packed.map(|()| 0).map_err(failed("read the volume"))
    });
    Ok(Execution { input, output, errors, control, ended })
}

/// Returns the temporary directories of a volume's imports.
pub(super) fn imports_in_progress(dir: &Path, name: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(found),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let comes = entry.file_name().to_str().and_then(|entry| Some(entry.strip_prefix(IMPORTING_PREFIX)?.rsplit_once('-')?.0 == name));
        found.extend(comes.filter(|comes| *comes).map(|_| entry.path()));
    }
    Ok(found)
}

/// Returns those of the directories into which an archive is being unpacked. They are locked, unlike those
/// of moves and those that a crash has left.
pub(super) fn archive_imports(dir: &Path, name: &str) -> io::Result<Vec<PathBuf>> {
    let is_locked = |path: &PathBuf| File::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(fs::TryLockError::WouldBlock)));
    Ok(imports_in_progress(dir, name)?.into_iter().filter(is_locked).collect())
}

/// Imports a tar archive as a volume's data. Dropping the future cancels the import.
pub(crate) async fn import(shared: &Arc<Shared>, name: &str, tar: Box<dyn Read + Send>, replace: bool) -> Result<(), RuntimeError> {
    validate_name(name)?;
    let wanted = CancellationToken::new();
    let _wanted = wanted.clone().drop_guard();
    let shared = Arc::clone(shared);
    let name = name.to_owned();
    let work = move || Import { shared: &shared, name: &name, replace, dropped: wanted }.run(tar);
    cluster_async::spawn_blocking(work).await.map_err(failed("write the volume"))?
}

struct Import<'a> {
    shared: &'a Shared,
    name: &'a str,
    /// Whether existing data may be replaced.
    replace: bool,
    /// Canceled when the caller drops the future.
    dropped: CancellationToken,
}

impl Import<'_> {
    fn run(&self, tar: impl Read) -> Result<(), RuntimeError> {
        let keeps = self.shared.config.volumes_dir.join(self.name);
        self.check_can_import(&keeps.join("data"))?;
        let comes = self.shared.config.volumes_dir.join(format!("{IMPORTING_PREFIX}{}-{}", self.name, now_ns()));
        let created = fs::create_dir(&comes).and_then(|()| File::open(&comes));
        let _lock = created.and_then(|file| file.lock().map(|()| file)).map_err(failed("create a directory for the volume"))?;
        let taken = unpack(tar, &comes).map_err(failed("write the volume"));
        let taken = taken.and_then(|()| self.prepare_single_file(&comes, &keeps)).and_then(|()| self.swap_in(&comes, &keeps));
        if taken.is_err() && !comes.exists() {
            return Err(RuntimeError::Failed(format!("volume `{}` was restored or removed during the import; import it again", self.name)));
        }
        // If the temporary directory still exists, it holds the old data or an incomplete import.
        if let Err(error) = discard(&self.shared.config.volumes_dir, self.name, [comes]) {
            tracing::warn!(%error, volume = self.name, "failed to delete the temporary directory of an import");
        }
        taken
    }

    /// Refuses an archive that containers could not mount, if the volume holds one uploaded file.
    fn prepare_single_file(&self, unpacked: &Path, volume: &Path) -> Result<(), RuntimeError> {
        if !is_mounted_as_file(volume) || rename_single_file(unpacked).map_err(failed("write the volume"))? {
            return Ok(());
        }
        let advice = "import an archive that has only that file, and no directory";
        Err(RuntimeError::Rejected(format!("volume `{}` holds one uploaded file; {advice}", self.name)))
    }

    /// Swaps the imported data into place. The launcher sets up volumes under the same lock, so a
    /// container gets either the old or the new data. A container whose launcher has already taken
    /// the lock is registered with the runtime, so the in-use check below detects it.
    fn swap_in(&self, comes: &Path, keeps: &Path) -> Result<(), RuntimeError> {
        let data = keeps.join("data");
        let lock = private_dir(keeps).and_then(|()| File::open(keeps)).map_err(failed("open the volume"))?;
        flock(&lock, FlockOperation::LockExclusive).map_err(failed("lock the volume"))?;
        self.check_can_import(&data)?;
        if has_entries(&data) && !has_entries(comes) {
            return Err(RuntimeError::Rejected(format!(
                "the archive has no files, so volume `{0}` keeps its data; to delete that data: cluster volume rm {0}",
                self.name
            )));
        }
        if self.dropped.is_cancelled() {
            return Err(RuntimeError::Failed("the import was canceled".to_owned()));
        }
        record_import(keeps).map_err(failed("write the volume"))?;
        let how = if data.exists() { RenameFlags::EXCHANGE } else { RenameFlags::NOREPLACE };
        renameat_with(CWD, comes, CWD, &data, how).map_err(failed("move the imported data into place"))?;
        lock.sync_all().map_err(failed("write the volume"))
    }

    /// Fails if the volume is in use, or has data that may not be replaced.
    fn check_can_import(&self, data: &Path) -> Result<(), RuntimeError> {
        if let Some(user) = container_using(self.shared, self.name) {
            return Err(RuntimeError::Failed(format!("{user} is using volume `{}`", self.name)));
        }
        if data.parent().and_then(crate::fence::PoolPath::of_link).is_some() {
            let advice = "import into a new volume, and then use `cluster volume restore --from`";
            return Err(RuntimeError::Rejected(format!("volume `{}` is stored in the pool for standbys; {advice}", self.name)));
        }
        if has_entries(data) && !self.replace {
            let text = format!("this node already has data for volume `{}` in {}", self.name, data.display());
            return Err(RuntimeError::Rejected(text));
        }
        Ok(())
    }
}

fn has_entries(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

fn unpack(tar: impl Read, comes: &Path) -> io::Result<()> {
    chmod(comes, Mode::from_raw_mode(0o755))?;
    archive::unpack_whole(tar, comes)?;
    Ok(syncfs(File::open(comes)?)?)
}
