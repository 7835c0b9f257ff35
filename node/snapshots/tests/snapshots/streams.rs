//! Streams that are damaged, interrupted or meant for another set.

use std::fs;

use cluster_snapshots::{SnapshotError, StreamError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::hosts::{Scratch, describe, name, replicate, shell, stream};

const HEADER_BYTES: usize = 17;

/// Returns the offset of each command.
fn boundaries(stream: &[u8]) -> Vec<usize> {
    let next =
        |at: &usize| Some(at + 10 + u32::from_le_bytes(stream[*at..at + 4].try_into().unwrap()) as usize).filter(|at| *at < stream.len());
    std::iter::successors(Some(HEADER_BYTES), next).collect()
}

fn command(kind: u16, attributes: &[(u16, &[u8])]) -> Vec<u8> {
    let encode = |(kind, value): &(u16, &[u8])| [&kind.to_le_bytes(), &u16::try_from(value.len()).unwrap().to_le_bytes(), *value].concat();
    let body = Vec::from_iter(attributes.iter().flat_map(encode));
    let mut command = [&u32::try_from(body.len()).unwrap().to_le_bytes()[..], &kind.to_le_bytes(), &[0; 4], &body].concat();
    let checksum = !crc32c::crc32c_append(!0, &command);
    command[6..10].copy_from_slice(&checksum.to_le_bytes());
    command
}

/// Returns a stream with further commands before its last one.
fn with_commands(stream: &[u8], commands: &[Vec<u8>]) -> Vec<u8> {
    let (start, end) = stream.split_at(boundaries(stream).pop().unwrap());
    [start, &commands.concat(), end].concat()
}

#[tokio::test]
async fn a_stream_that_is_cut_or_changed_anywhere_leaves_the_previous_snapshot() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    shell(&owner.live(), "echo first >file");
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    let before = describe(&owner.live());
    shell(&owner.live(), "head -c 100k /dev/urandom >file");
    let (base, whole) = stream(&mut owner, &standby, name(1, 2)).await;
    assert!(boundaries(&whole).len() > 5);
    for at in boundaries(&whole).into_iter().chain([0, whole.len() / 2, whole.len() - 1]) {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        for damaged in [&whole[..at], &changed] {
            let refused = standby.receive(name(1, 2), base, damaged).await;
            assert!(matches!(refused, Err(SnapshotError::Stream(_))), "at {at}: {refused:?}");
            assert_eq!(standby.snapshots().unwrap(), [name(1, 1)]);
        }
    }
    assert_eq!(describe(&standby.snapshot(name(1, 1)).unwrap()), before);
    assert!(matches!(standby.receive(name(1, 3), base, &whole[..]).await, Err(SnapshotError::Stream(StreamError::Name))));
    standby.receive(name(1, 2), base, &whole[..]).await.unwrap();
    assert_eq!(describe(&standby.snapshot(name(1, 2)).unwrap()), describe(&owner.live()));
}

#[tokio::test]
async fn a_canceled_transfer_does_not_count_and_can_be_repeated() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    shell(&owner.live(), "head -c 4M /dev/urandom >file");
    let (_, whole) = stream(&mut owner, &standby, name(1, 1)).await;
    let (mut sender, connection) = tokio::io::duplex(4_096);
    tokio::select! {
        received = standby.receive(name(1, 1), None, connection) => panic!("{received:?}"),
        sent = sender.write_all(&whole[..whole.len() / 2]) => sent.unwrap(),
    }
    assert_eq!(standby.snapshots().unwrap(), []);
    // The connection stays open after the stream.
    standby.receive(name(1, 1), None, whole.chain(tokio::io::duplex(1).1)).await.unwrap();
    assert_eq!(describe(&standby.snapshot(name(1, 1)).unwrap()), describe(&owner.live()));
}

#[tokio::test]
async fn a_stream_writes_neither_through_a_symlink_nor_to_a_device() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    let outside = scratch.path("outside");
    fs::write(&outside, "unchanged").unwrap();
    shell(
        &owner.live(),
        &format!("ln -s {} absolute && ln -s ../../../../../outside relative && mknod null c 1 3 && touch file", outside.display()),
    );
    let (_, whole) = stream(&mut owner, &standby, name(1, 1)).await;
    let writing = |path: &str| with_commands(&whole, &[command(15, &[(15, path.as_bytes()), (18, &[0; 8]), (19, b"changed")])]);
    for path in ["absolute", "relative", "null"] {
        let refused = standby.receive(name(1, 1), None, &writing(path)[..]).await;
        assert!(matches!(refused, Err(SnapshotError::Program { .. })), "{path}: {refused:?}");
    }
    assert_eq!((fs::read_to_string(outside).unwrap().as_str(), standby.snapshots().unwrap()), ("unchanged", vec![]));
    standby.receive(name(1, 1), None, &writing("file")[..]).await.unwrap();
    assert_eq!(fs::read_to_string(standby.snapshot(name(1, 1)).unwrap().join("file")).unwrap(), "changed");
}

#[tokio::test]
async fn a_stream_cannot_build_on_the_snapshot_of_another_set() {
    let Some(scratch) = Scratch::new() else { return };
    let (mut owner, mut standby) = scratch.pair().await;
    let (mut other_owner, mut other_standby) = (scratch.set("owner", 2).await, scratch.set("standby", 2).await);
    other_owner.create().await.unwrap();
    shell(&other_owner.live(), "head -c 64k /dev/urandom >private");
    replicate(&mut owner, &mut standby, name(1, 1)).await.unwrap();
    replicate(&mut other_owner, &mut other_standby, name(1, 1)).await.unwrap();
    let (base, foreign) = stream(&mut other_owner, &other_standby, name(1, 2)).await;
    let refused = standby.receive(name(1, 2), base, &foreign[..]).await;
    assert!(matches!(refused, Err(SnapshotError::Program { .. })), "{refused:?}");

    // The first command ends with the UUID and the transaction of its base.
    let end = boundaries(&foreign)[1];
    let (uuid, transaction) = (&foreign[end - 28..end - 12], &foreign[end - 8..end]);
    let clone =
        [(15, &b"file"[..]), (18, &[0; 8]), (24, &4_096_u64.to_le_bytes()), (20, uuid), (21, transaction), (22, b"private"), (23, &[0; 8])];
    let cloning = [command(3, &[(15, b"file"), (3, &[1; 8])]), command(16, &clone)];
    other_standby.receive(name(1, 2), base, &with_commands(&foreign, &cloning)[..]).await.unwrap();
    let (base, own) = stream(&mut owner, &standby, name(1, 2)).await;
    let refused = standby.receive(name(1, 2), base, &with_commands(&own, &cloning)[..]).await;
    assert!(matches!(refused, Err(SnapshotError::Program { .. })), "{refused:?}");
    assert_eq!(standby.snapshots().unwrap(), [name(1, 1)]);
}
