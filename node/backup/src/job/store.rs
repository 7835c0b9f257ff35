//! The jobs that store a snapshot of something other than a volume's files.

use std::io::{self, Read};
use std::sync::{Arc, Mutex};

use bytes::{Buf as _, Bytes};
use cluster_api::pb;
use cluster_api::pb::backup_frame::Item;
use cluster_api::pb::store_job::Source;
use cluster_backup_host::protocol::{Message, Streams};
use cluster_types::backup::CaptureMethod;
use rustix::fs::FileType;

use super::{Job, volumes};
use crate::leader::Leader;
use crate::limits::in_background;
use crate::repository::{Archive, Content, Opener};
use crate::tree::{Entry, Stamp};

/// Stores a snapshot in each of the job's repositories.
pub(super) fn run(job: &Job, store: &pb::StoreJob) -> io::Result<Vec<pb::JobSnapshot>> {
    let (noun, content, method) = match store.source.as_ref().ok_or(io::ErrorKind::InvalidInput)? {
        Source::Volumes(source) => return volumes::back_up(job, store, source),
        Source::Dump(command) => ("dump", dump(job, command.clone(), store.time_ms)?, CaptureMethod::Dump),
        Source::Input(name) => (name.as_str(), single_file(name, store.time_ms, receive_input(&job.leader)?), CaptureMethod::Idle),
        Source::Blobs(blobs) => ("images", images(job, blobs), CaptureMethod::Idle),
    };
    job.leader.begin(format!("storing the {noun}"), 0);
    in_background(|| Archive::open(job.repository()?)?.store(content, store, method)).map(|snapshot| vec![snapshot])
}

fn single_file(name: &str, time_ms: u64, open: Opener) -> Content {
    let stamp = Stamp { modified: ((time_ms / 1_000).cast_signed(), 0), ..Stamp::default() };
    Content { root: format!("/{name}").into(), entries: vec![Entry { stamp, ..Entry::private("", FileType::RegularFile) }], open }
}

/// Starts a dump, and returns once the command has written something.
pub(super) fn dump(job: &Job, pb::CommandJob { task, command }: pb::CommandJob, time_ms: u64) -> io::Result<Content> {
    let (mut output, mut first) = (job.host.request(&Message::Exec { task, command, streams: Streams::Output })?, [0]);
    let failed = || crate::context("the dump failed");
    if output.read(&mut first).map_err(failed())? == 0 {
        return Err(failed()(io::Error::other("the command wrote nothing to its standard output")));
    }
    let output = Mutex::new(Some(output));
    let open: Opener = Arc::new(move |_| {
        let rest = crate::lock(&output).take().ok_or_else(|| io::Error::other("a dump can be read only once"))?;
        Ok(Some(Box::new(Read::chain(io::Cursor::new(first), rest))))
    });
    Ok(single_file("dump", time_ms, open))
}

/// Returns the blobs as files that are named by their digests. They never change, so only those that
/// the parent snapshot lacks are read.
fn images(job: &Job, blobs: &pb::BlobSource) -> Content {
    let file = |(digest, size): (&String, &u64)| {
        let stamp = Stamp { size: *size, ..Stamp::default() };
        Entry { stamp, is_settled: true, ..Entry::private(digest.replacen(':', "-", 1), FileType::RegularFile) }
    };
    let mut entries: Vec<Entry> = blobs.sizes.iter().map(file).chain([Entry::private("", FileType::Directory)]).collect();
    entries.sort_by(|one, other| one.path.cmp(&other.path));
    let host = Arc::clone(&job.host);
    let open: Opener = Arc::new(move |entry| {
        let digest = entry.path.to_string_lossy().replacen('-', ":", 1);
        Ok(Some(Box::new(host.request(&Message::ReadBlob { digest, size: entry.stamp.size })?)))
    });
    Content { root: "/blobs".into(), entries, open }
}

/// Receives all data that the leader sends. This must come before any storage request, because the
/// response would wait behind data that nobody reads.
fn receive_input(leader: &Leader) -> io::Result<Opener> {
    let mut input = Vec::new();
    while let Item::Data(data) = leader.receive()? {
        input.extend_from_slice(&data);
    }
    let input = Bytes::from(input);
    Ok(Arc::new(move |_| Ok(Some(Box::new(input.clone().reader())))))
}
