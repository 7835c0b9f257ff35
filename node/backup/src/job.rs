//! The backup process: receives one job from the leader, and runs it.

mod database;
mod partial;
mod postgres;
mod read;
mod store;
mod transfer;
mod uploads;
mod volumes;

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use cluster_api::pb;
use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::backup_job::What;
use cluster_backup_store::http::Http;
use cluster_backup_store::{DirectoryStore, serve_directory};
use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use tokio::runtime::Runtime;

use crate::host::Host;
use crate::leader::Leader;
use crate::limits::{self, in_background};
use crate::repository::{Backend, Repository};

/// The interval at which a new volume is flushed while it is written, which shortens the last flush.
const FLUSH_INTERVAL: Duration = Duration::from_millis(500);

/// What every job can use.
struct Job {
    leader: Arc<Leader>,
    host: Arc<Host>,
    repositories: Vec<Repository>,
}

/// Runs the process. Its standard input is connected to the leader, and its standard output to the
/// daemon.
pub(crate) fn main() -> io::Result<()> {
    limits::apply()?;
    let leader = Leader::connect(UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?))?;
    let host = Host::connect(UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?), Arc::clone(&leader))?;
    let reporter = Arc::clone(&leader);
    std::panic::set_hook(Box::new(move |panic| reporter.finish(Err(io::Error::other(format!("the backup process failed: {panic}"))))));
    leader.finish(run(&leader, host))
}

fn run(leader: &Arc<Leader>, host: Arc<Host>) -> io::Result<pb::JobResult> {
    let Item::Job(pb::BackupJob { repositories, ca_certificates, what: Some(what) }) = leader.receive()? else {
        return Err(io::Error::other("this host's version of cluster does not know the job; upgrade it"));
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let http = Http::new(&ca_certificates);
    let backends = (0..).map(|position| Backend::new(Arc::clone(leader), position, http.clone(), runtime.handle().clone()));
    let repositories = repositories.into_iter().zip(backends).map(|(settings, backend)| Repository::new(backend, settings)).collect();
    let job = Job { leader: Arc::clone(leader), host, repositories };
    let done = |outcome: io::Result<()>| outcome.map(|()| pb::JobResult::default());
    match what {
        What::Open(open) => in_background(|| job.repository()?.unlock(&open)),
        What::Store(store) => store::run(&job, &store).map(|snapshots| pb::JobResult { snapshots, ..Default::default() }),
        What::RestoreVolume(name) => done(in_background(|| read::restore_volume(&job, &name))),
        What::RestoreImages(_) => done(in_background(|| read::restore_images(&job))),
        What::Read(path) => done(in_background(|| read::send_file(&job, Path::new(&path)))),
        What::Command(command) => done(in_background(|| read::run_command(&job, command))),
        What::Prune(prune) => done(in_background(|| job.repository()?.prune(&prune.snapshots))),
        What::RepairIndex(_) => done(in_background(|| job.repository()?.repair_index())),
        What::Serve(path) => done(in_background(|| serve(&job, Path::new(&path), &runtime))),
        What::SendVolume(name) => done(transfer::send(&job, &name)),
        What::ReceiveVolume(name) => done(transfer::receive(&job, &name)),
        What::Copy(copy) => done(volumes::copy(&job, &copy)),
    }
}

/// Serves this host's copy of a repository to the leader.
fn serve(job: &Job, path: &Path, runtime: &Runtime) -> io::Result<()> {
    if !cluster_paths::is_plain(path) {
        return Err(io::Error::other("the path of the repository is not valid"));
    }
    let store = DirectoryStore::new(job.host.setup.repositories.join(path));
    while let Item::Request(request) = job.leader.receive()? {
        job.leader.send(Item::Response(runtime.block_on(serve_directory(&store, request))))?;
    }
    Ok(())
}

impl Job {
    fn repository(&self) -> io::Result<&Repository> {
        self.repositories.first().ok_or_else(|| io::Error::other("the job has no repository"))
    }

    /// Creates a volume atomically and durably. `fill` must create the data directory that it is given.
    fn create_volume(&self, name: &str, fill: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let volumes = &self.host.setup.volumes;
        let (incoming, data) = (volumes.incoming(name, self.host.setup.id)?, volumes.data(name)?);
        cluster_runtime::record::private_dir(&incoming)?;
        let disk = File::open(&incoming)?;
        std::thread::scope(|scope| {
            let ((_running, stopped), disk) = (channel::<()>(), &disk);
            // The last flush uses another descriptor, so it still sees every write error.
            scope.spawn(move || while stopped.recv_timeout(FLUSH_INTERVAL) == Err(RecvTimeoutError::Timeout) && syncfs(disk).is_ok() {});
            let checked = File::open(&incoming)?;
            fill(&incoming.join(data.file_name().unwrap_or_default()))?;
            syncfs(checked).map_err(crate::context("cannot write the volume"))
        })?;
        let directory = data.parent().unwrap_or(&data);
        // A move checks for data, but an empty directory may be left from a volume that was never used.
        let _ = fs::remove_dir(directory);
        renameat_with(CWD, &incoming, CWD, directory, RenameFlags::NOREPLACE).map_err(crate::context("cannot move the data into place"))?;
        File::open(directory.parent().unwrap_or(directory))?.sync_all()
    }
}
