//! The data of a volume goes out as a tar, and comes in as one. What comes is unpacked aside and takes its place in one step, when all of it is there
//! and on the disk: whoever is killed when, the volume has either what it had or what came.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, FlockOperation, Mode, RenameFlags, chmod, flock, renameat_with, syncfs};
use tokio_util::sync::CancellationToken;

use super::super::streams::Streams;
use super::{COMES, GONE, Shared, delete, failed, named, user};
use crate::record::private_dir;
use crate::usage::now_ns;
use crate::{Execution, RuntimeError};
use cluster_archive as archive;

/// Bytes that are written at once.
const CHUNK: usize = 256 << 10;

/// A tar of the data, as output. It fails at its end when the data was removed or replaced meanwhile, for then it may be a part of what was there, and
/// when other data is on its way in, for whoever moves the volume with this tar would lose that.
pub(crate) fn export(shared: &Shared, name: &str) -> Result<Execution, RuntimeError> {
    let data = shared.config.volumes_dir.join(named(name)?).join("data");
    if !data.is_dir() {
        return Err(RuntimeError::Failed(format!("it has no data of volume `{name}`")));
    }
    let Streams { input, output, errors, control, theirs: [_, out, _] } = Streams::pipes().map_err(failed("make a pipe"))?;
    let (dir, name) = (shared.config.volumes_dir.clone(), name.to_owned());
    let packing = tokio::task::spawn_blocking(move || {
        let before = at_rest(&dir, &name)?;
        archive::pack_volume(&data, BufWriter::with_capacity(CHUNK, File::from(out)))?;
        let stayed = at_rest(&dir, &name)? == before;
        if stayed { Ok(()) } else { Err(io::Error::other("its data was removed or replaced meanwhile")) }
    });
    let ended = Box::pin(async move {
        let packed = packing.await.map_err(failed("read the volume"))?;
        packed.map(|()| 0).map_err(failed("read the volume"))
    });
    Ok(Execution { input, output, errors, control, ended })
}

/// Which folder has the data of a volume, if any, unless other data comes in.
fn at_rest(dir: &Path, name: &str) -> io::Result<Option<u64>> {
    if !coming(dir, name)?.is_empty() {
        return Err(io::Error::other("other data is on its way into it: try again when that is over"));
    }
    Ok(fs::metadata(dir.join(name).join("data")).ok().map(|data| data.ino()))
}

/// The folders with data that is on its way into a volume.
pub(super) fn coming(dir: &Path, name: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let comes = entry.file_name().to_str().and_then(|entry| Some(entry.strip_prefix(COMES)?.rsplit_once('-')?.0 == name));
        found.extend(comes.filter(|comes| *comes).map(|_| entry.path()));
    }
    Ok(found)
}

/// Takes a tar as the data. Nothing comes of it when this is dropped before its end.
pub(crate) async fn import(shared: &Arc<Shared>, name: &str, tar: Box<dyn Read + Send>, replace: bool) -> Result<(), RuntimeError> {
    named(name)?;
    let wanted = CancellationToken::new();
    let _wanted = wanted.clone().drop_guard();
    let shared = Arc::clone(shared);
    let name = name.to_owned();
    let work = move || Import { shared: &shared, name: &name, replace, dropped: wanted }.run(tar);
    tokio::task::spawn_blocking(work).await.map_err(failed("write the volume"))?
}

struct Import<'a> {
    shared: &'a Shared,
    name: &'a str,
    /// Whether data that is there may go.
    replace: bool,
    /// Nobody waits for it any more.
    dropped: CancellationToken,
}

impl Import<'_> {
    fn run(&self, tar: impl Read) -> Result<(), RuntimeError> {
        let keeps = self.shared.config.volumes_dir.join(self.name);
        self.refuse(&keeps.join("data"))?;
        let comes = self.shared.config.volumes_dir.join(format!("{COMES}{}-{}", self.name, now_ns()));
        fs::create_dir(&comes).map_err(failed("make a folder for the volume"))?;
        let taken = unpack(tar, &comes).map_err(failed("write the volume")).and_then(|()| self.take_place(&comes, &keeps));
        // Now it is what was there before, or what did not come whole. If it cannot be renamed, nothing is there.
        let gone = self.shared.config.volumes_dir.join(format!("{GONE}{}-{}", self.name, now_ns()));
        if fs::rename(&comes, &gone).is_ok() {
            delete(vec![gone]);
        }
        taken
    }

    /// The launcher makes a volume under the same lock, so a container finds what was there or what came. It has been seen here by then.
    fn take_place(&self, comes: &Path, keeps: &Path) -> Result<(), RuntimeError> {
        let data = keeps.join("data");
        let lock = private_dir(keeps).and_then(|()| File::open(keeps)).map_err(failed("open the volume"))?;
        flock(&lock, FlockOperation::LockExclusive).map_err(failed("lock the volume"))?;
        self.refuse(&data)?;
        if self.dropped.is_cancelled() {
            return Err(RuntimeError::Failed("nobody waits for it any more".to_owned()));
        }
        let how = if data.exists() { RenameFlags::EXCHANGE } else { RenameFlags::NOREPLACE };
        renameat_with(CWD, comes, CWD, &data, how).map_err(failed("put the data in its place"))?;
        lock.sync_all().map_err(failed("write the volume"))
    }

    /// What is in the way.
    fn refuse(&self, data: &Path) -> Result<(), RuntimeError> {
        if let Some(user) = user(self.shared, self.name) {
            return Err(RuntimeError::Failed(format!("{user} uses volume `{}`", self.name)));
        }
        let has_data = fs::read_dir(data).is_ok_and(|mut entries| entries.next().is_some());
        if has_data && !self.replace {
            let text = format!("it has data of a volume `{}` already, in {}", self.name, data.display());
            return Err(RuntimeError::Rejected(text));
        }
        Ok(())
    }
}

fn unpack(tar: impl Read, comes: &Path) -> io::Result<()> {
    chmod(comes, Mode::from_raw_mode(0o755))?;
    archive::unpack_volume(tar, comes)?;
    Ok(syncfs(File::open(comes)?)?)
}
