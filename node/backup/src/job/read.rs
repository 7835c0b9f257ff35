//! The jobs that read a snapshot.

use std::fs;
use std::io;
use std::path::{Component, Path};

use cluster_api::pb;
use cluster_api::pb::backup_frame::Item;
use cluster_backup_host::protocol::{Message, Streams};
use rustic_core::repofile::Node;

use super::Job;
use crate::repository::Snapshot;

/// The most data in one frame, which must fit into one message to the client.
const CHUNK_BYTES: usize = 256 << 10;

pub(super) fn restore_volume(job: &Job, name: &str) -> io::Result<()> {
    let snapshot = Snapshot::open(job.repository()?)?;
    job.create_volume(name, |data| super::partial::restore(job, &snapshot, data).and_then(|()| super::uploads::restore(&snapshot, data)))
}

pub(super) fn restore_images(job: &Job) -> io::Result<()> {
    let directory = job.host.work_directory()?.join("blobs");
    Snapshot::open(job.repository()?)?.restore(&directory, None)?;
    for entry in fs::read_dir(&directory)? {
        let entry = entry?;
        let digest = entry.file_name().to_string_lossy().replacen('-', ":", 1);
        job.host.request(&Message::AdoptBlob { digest, path: entry.path() })?.wait()?;
    }
    Ok(())
}

/// Sends the content of a file, or the names in a directory.
pub(super) fn send_file(job: &Job, path: &Path) -> io::Result<()> {
    let snapshot = Snapshot::open(job.repository()?)?;
    let root = snapshot.root()?;
    // A dump is treated as a volume with one file.
    let mut found = Some(root).filter(Node::is_dir);
    for name in path.components().filter(|part| !matches!(part, Component::RootDir | Component::CurDir)) {
        let child = snapshot.children(found.as_ref())?.into_iter().find(|child| child.name() == name.as_os_str());
        found = Some(
            child.ok_or_else(|| io::Error::other(format!("the backup has no file {path:?}; give the path of a directory to list it")))?,
        );
    }
    let send = |data: bytes::Bytes| data.chunks(CHUNK_BYTES).try_for_each(|chunk| job.leader.send(Item::Data(data.slice_ref(chunk))));
    match &found {
        Some(file) if file.is_file() => snapshot.read(file, send),
        Some(link) if link.is_symlink() => Err(io::Error::other(format!("{path:?} is a symlink to {:?}", link.node_type.to_link()))),
        Some(other) if !other.is_dir() => Err(io::Error::other(format!("{path:?} is not a regular file"))),
        directory => {
            // The names in a tree are escaped already, so they cannot contain control sequences.
            let line = |child: &Node| format!("{}{}\n", child.name.replace(char::is_control, "?"), if child.is_dir() { "/" } else { "" });
            send(snapshot.children(directory.as_ref())?.iter().map(line).collect::<String>().into())
        }
    }
}

/// Runs a command in a container, with the dump as its input if the job has a repository.
pub(super) fn run_command(job: &Job, pb::CommandJob { task, command }: pb::CommandJob) -> io::Result<()> {
    let snapshot = job.repositories.first().map(Snapshot::open).transpose()?;
    let mut exchange = job.host.request(&Message::Exec { task, command, streams: Streams::Input })?;
    if let Some(snapshot) = snapshot {
        job.leader.begin("loading the dump", 0);
        snapshot.read(&snapshot.root()?, |data| exchange.send_data(&data))?;
    }
    exchange.send(&Message::End(Ok(())))?;
    exchange.wait()
}
