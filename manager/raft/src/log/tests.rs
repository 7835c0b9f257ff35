//! Tests of the log under torn writes, bit flips, a full disk and I/O errors.

mod faulty;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::vote::RaftLeaderIdExt;

use super::LogError;
use super::frame;
use super::record::Record;
use super::recovery::recover;
use super::segment::SegmentName;
use super::store::LogStore;
use super::writer::WriterJob;
use crate::disk::Disk;
use crate::encryption::{EncryptionKey, KeySet};
use crate::platform::Tokio;
use crate::types::{Command, LogEntry, LogId, TypeConfig, Vote};
use faulty::FaultyDisk;

const SEGMENT: u64 = 4 << 10;
/// A segment size that a few entries fill.
const TINY: u64 = 256;

fn id(term: u64, index: u64) -> LogId {
    LogId::new(openraft::impls::leader_id_adv::LeaderId::new_committed(term, 1), index)
}

fn entry(term: u64, index: u64) -> LogEntry {
    LogEntry::new_blank(id(term, index))
}

/// Returns an entry whose command is `bytes`, encoded as a length-prefixed `MessagePack` binary.
fn entry_of(id: LogId, bytes: &[u8]) -> LogEntry {
    let length = u16::try_from(bytes.len()).expect("short").to_be_bytes();
    let packed = [&[0xC5], &length[..], bytes].concat();
    let command: Command = rmp_serde::from_slice(&packed).expect("a command");
    LogEntry::new_normal(id, command)
}

/// Returns a keyring that has one key and also accepts plaintext.
fn keyring() -> KeySet {
    let seals = KeySet::default();
    seals.replace([EncryptionKey::new(1, &[1; 32])], false);
    seals
}

fn open(disk: &FaultyDisk) -> Result<LogStore, LogError> {
    LogStore::open_with(Arc::new(disk.clone()), keyring(), SEGMENT)
}

/// Appends entries and waits until they are durable.
async fn append(log: &mut LogStore, entries: Vec<LogEntry>) -> io::Result<()> {
    let (sender, flushed) = <TypeConfig>::oneshot();
    log.append(entries, IOFlushed::signal(sender)).await?;
    flushed.await.map_err(io::Error::other)?
}

async fn indexes(log: &mut LogStore) -> Vec<u64> {
    log.try_get_log_entries(..).await.expect("entries").iter().map(|entry| entry.log_id.index).collect()
}

/// Writes a log of several segments: a vote, then one entry per frame. Also returns a copy of the
/// disk after each acknowledged entry.
async fn written(steps: u64) -> (FaultyDisk, Vec<FaultyDisk>) {
    let disk = FaultyDisk::default();
    let mut log = LogStore::open_with(Arc::new(disk.clone()), keyring(), TINY).expect("an empty log");
    let mut after = Vec::new();
    log.save_vote(&Vote::new(1, 1)).await.expect("a vote");
    for index in 0..steps {
        append(&mut log, vec![entry(1, index)]).await.expect("an entry");
        after.push(disk.copy());
    }
    log.stop();
    (disk, after)
}

#[tokio::test]
async fn acknowledged_entries_survive_a_later_write_torn_at_any_byte() {
    let (disk, after) = written(12).await;
    assert!(disk.segments().len() > 1, "some cuts are at the first frame of a segment");
    for (acknowledged, pair) in after.windows(2).enumerate() {
        let (before, next) = (&pair[0], &pair[1]);
        // Truncate the write of the next entry at every byte.
        for cut in before.torn_writes_towards(next) {
            let mut log = open(&cut).expect("a torn tail is dropped");
            let found = indexes(&mut log).await;
            let (least, most) = (0..=acknowledged as u64, 0..=acknowledged as u64 + 1);
            assert!(found.iter().copied().eq(least) || found.iter().copied().eq(most), "after {acknowledged}: {found:?}");
            assert_eq!(log.read_vote().await.expect("a vote"), Some(Vote::new(1, 1)));
            // The log accepts further writes and purges, and a second recovery sees them.
            let next = found.len() as u64;
            append(&mut log, vec![entry(2, next)]).await.expect("an entry");
            log.purge(id(2, next)).await.expect("purged");
            append(&mut log, vec![entry(2, next + 1)]).await.expect("an entry");
            log.stop();
            let mut again = open(&cut).expect("a valid log");
            assert_eq!(indexes(&mut again).await, [next + 1]);
            assert_eq!(again.read_vote().await.expect("a vote"), Some(Vote::new(1, 1)), "after a cut behind entry {acknowledged}");
            again.stop();
        }
    }
}

/// The process exits after that frame is written, but before the batch is finished.
#[tokio::test]
async fn a_segment_left_empty_by_a_crash_accepts_a_frame_of_any_size() {
    let disk = FaultyDisk::default();
    disk.put(&SegmentName { first_frame: 1, salt: u32::MAX }.file_name(), vec![0; 256]);
    let opened = LogStore::<Tokio>::open_without_threads(Arc::new(disk.clone()), keyring(), TINY, Box::new(|_| true));
    let (_, mut writer) = opened.expect("an empty log");
    let record = Record::Entry(entry_of(id(1, 0), &[7; 600]));
    writer.collect_batch([WriterJob::Write(vec![record], IOFlushed::signal(<TypeConfig>::oneshot().0))]);
    let mut log = open(&disk).expect("a valid log");
    assert_eq!(indexes(&mut log).await, [0]);
    log.stop();
}

#[tokio::test]
async fn recovered_data_is_synced_before_the_log_opens() {
    let (disk, _) = written(3).await;
    let before = disk.syncs();
    open(&disk).expect("a valid log").stop();
    assert!(disk.syncs() > before, "recovered data may only be in the page cache");
    disk.fail_syncs(true);
    assert!(matches!(open(&disk).err(), Some(LogError::Io { .. })));
}

#[tokio::test]
async fn a_flipped_bit_before_the_last_frame_stops_the_manager() {
    let (disk, _) = written(12).await;
    let frames = disk.frames();
    assert!(frames.len() > 10, "the test needs frames to break");
    // Corrupt each field of every frame except the last: magic, checksum, length, sequence number
    // and body.
    for (file, offset) in &frames[..frames.len() - 1] {
        for byte in [0, 5, 9, 13, frame::HEADER_LEN as u64 + 2] {
            let broken = disk.copy();
            broken.flip(file, offset + byte);
            let error = open(&broken).err().expect("it must not start");
            assert!(matches!(error, LogError::Corrupt { .. } | LogError::MissingSegment { .. }), "{file} at {offset}+{byte}: {error}");
        }
    }
}

#[tokio::test]
async fn a_missing_segment_stops_the_manager() {
    let disk = FaultyDisk::default();
    let mut log = open(&disk).expect("an empty log");
    for index in 0..400 {
        append(&mut log, vec![entry(1, index)]).await.expect("an entry");
    }
    log.stop();
    let segments = disk.segments();
    assert!(segments.len() >= 3, "{segments:?}");
    disk.remove(&segments[1]).expect("removed");
    assert!(matches!(open(&disk).err(), Some(LogError::MissingSegment { .. })));
}

#[tokio::test]
async fn purging_deletes_segments_and_keeps_the_vote() {
    let disk = FaultyDisk::default();
    let mut log = open(&disk).expect("an empty log");
    log.save_vote(&Vote::new(3, 1)).await.expect("a vote");
    for index in 0..300 {
        append(&mut log, vec![entry(3, index)]).await.expect("an entry");
    }
    let before = disk.segments().len();
    log.save_committed(Some(id(3, 299))).await.expect("a mark");
    log.purge(id(3, 290)).await.expect("purged");
    append(&mut log, vec![entry(3, 300)]).await.expect("an entry");
    log.stop();
    assert!(disk.segments().len() < before);
    let mut log = open(&disk).expect("a valid log");
    assert_eq!(indexes(&mut log).await, (291..=300).collect::<Vec<_>>());
    assert_eq!(log.read_vote().await.expect("a vote"), Some(Vote::new(3, 1)));
    assert_eq!(log.read_committed().await.expect("a mark"), Some(id(3, 299)));
    assert_eq!(log.get_log_state().await.expect("a state").last_purged_log_id, Some(id(3, 290)));
    log.stop();
}

#[tokio::test]
async fn a_start_without_a_write_keeps_the_segment_that_has_the_vote() {
    let (disk, _) = written(2).await;
    let mut log = open(&disk).expect("a valid log");
    log.purge(id(1, 1)).await.expect("purged");
    log.stop();
    // Simulate a power failure after the next segment was named, but before its first frame was
    // written.
    let first = SegmentName::parse(&disk.segments()[0]).expect("a segment").first_frame;
    let next = SegmentName { first_frame: first + disk.frames().len() as u64, salt: 7 };
    disk.put(&next.file_name(), vec![0; 512]);
    open(&disk).expect("a valid log").stop();
    let mut log = open(&disk).expect("a valid log");
    assert_eq!(log.read_vote().await.expect("a vote"), Some(Vote::new(1, 1)));
    log.stop();
}

#[tokio::test]
async fn a_payload_that_looks_like_a_frame_is_not_treated_as_corruption() {
    let mut forged = frame::start();
    frame::finish(&mut forged, u64::MAX, 0);
    let disk = FaultyDisk::default();
    // Use no key, because encryption would hide the forged frame.
    let mut log = LogStore::open_with(Arc::new(disk.clone()), KeySet::default(), SEGMENT).expect("an empty log");
    append(&mut log, vec![entry(1, 0)]).await.expect("an entry");
    let before = disk.copy();
    append(&mut log, vec![entry_of(id(1, 1), &forged)]).await.expect("an entry");
    log.stop();
    for cut in before.torn_writes_towards(&disk) {
        let mut log = open(&cut).expect("a torn write is dropped regardless of its content");
        assert_eq!(indexes(&mut log).await[0], 0);
        log.stop();
    }
}

#[tokio::test]
async fn a_log_from_an_earlier_version_can_be_appended_to() {
    let disk = FaultyDisk::default();
    let mut bytes = frame::start();
    for record in [Record::Vote(Vote::new(2, 1)), Record::Entry(entry(2, 0))] {
        record.encode(&mut bytes).expect("encoded");
    }
    frame::finish(&mut bytes, 1, 0);
    bytes.resize(256, 0);
    disk.put("00000000000000000001.log", bytes);
    let mut log = open(&disk).expect("a valid log");
    for index in 1..20 {
        append(&mut log, vec![entry(2, index)]).await.expect("an entry");
    }
    log.stop();
    assert!(disk.segments().len() > 1);
    let mut log = open(&disk).expect("a valid log");
    assert_eq!(indexes(&mut log).await, (0..20).collect::<Vec<_>>());
    assert_eq!(log.read_vote().await.expect("a vote"), Some(Vote::new(2, 1)));
    log.stop();
}

const CANARY: &[u8] = b"what nobody is to find";

/// Returns the entries up to `upto`, the vote and the last purged id.
async fn log_state(log: &mut LogStore, upto: u64) -> (Vec<LogEntry>, Option<Vote>, Option<LogId>) {
    let entries = log.try_get_log_entries(..=upto).await.expect("entries");
    (entries, log.read_vote().await.expect("a vote"), log.get_log_state().await.expect("a state").last_purged_log_id)
}

/// Re-encrypts a plaintext log of several segments, and simulates a crash between any two disk
/// operations and in the middle of every write.
#[tokio::test]
async fn reencryption_preserves_the_log_at_every_crash_point_and_leaves_no_plaintext() {
    let (disk, seals) = (FaultyDisk::default(), KeySet::default());
    let mut log = LogStore::open_with(Arc::new(disk.clone()), seals.clone(), TINY).expect("an empty log");
    log.save_vote(&Vote::new(2, 1)).await.expect("a vote");
    for index in 0..12 {
        append(&mut log, vec![entry_of(id(1, index), CANARY)]).await.expect("an entry");
    }
    log.truncate_after(Some(id(1, 9))).await.expect("truncated");
    append(&mut log, vec![entry_of(id(2, 10), CANARY)]).await.expect("an entry");
    log.purge(id(1, 2)).await.expect("purged");
    append(&mut log, vec![entry_of(id(2, 11), CANARY)]).await.expect("an entry");
    let before = log_state(&mut log, 11).await;
    assert!(disk.contains_bytes(CANARY) && before.0.len() == 9 && disk.segments().len() > 3);
    disk.start_recording();
    seals.replace([EncryptionKey::new(1, &[1; 32])], false);
    log.reencrypt().await.expect("re-encrypted");
    assert!(!disk.contains_bytes(CANARY));
    append(&mut log, vec![entry(2, 12)]).await.expect("the log accepts writes");
    log.stop();
    let moments = disk.recorded_states();
    assert!(moments.len() > 10, "{}", moments.len());
    for pair in moments.windows(2) {
        for cut in pair[0].torn_writes_towards(&pair[1]).into_iter().step_by(7).chain([pair[1].copy()]) {
            let mut log = open(&cut).expect("a valid log");
            assert!(log_state(&mut log, 11).await == before);
            log.reencrypt().await.expect("re-encrypted");
            log.stop();
            assert!(!cut.contains_bytes(CANARY));
            let mut log = open(&cut).expect("a valid log");
            assert!(log_state(&mut log, 11).await == before);
            log.stop();
        }
    }
}

#[tokio::test]
async fn a_plaintext_frame_injected_into_an_encrypted_log_is_rejected() {
    let (disk, _) = written(2).await;
    let mut forged = frame::start();
    Record::Entry(entry(9, 2)).encode(&mut forged).expect("encoded");
    let (name, offset) = disk.frames().last().cloned().expect("frames");
    let (label, next) = (SegmentName::parse(&name).expect("a segment"), disk.frames().len() as u64 + 1);
    frame::finish(&mut forged, next, label.salt);
    let file = disk.open(&name).expect("the segment");
    let length =
        frame::read(&file.read_all().expect("bytes")[usize::try_from(offset).expect("small")..], label.salt).expect("it").body.len();
    file.write_at(offset + (frame::HEADER_LEN + length) as u64, &forged).expect("written");
    let strict = keyring();
    strict.replace([EncryptionKey::new(1, &[1; 32])], true);
    let opened = LogStore::open_with(Arc::new(disk.clone()), strict, SEGMENT);
    assert!(matches!(opened.err(), Some(LogError::Decrypt { .. })));
}

#[tokio::test]
async fn truncated_entries_stay_removed() {
    let disk = FaultyDisk::default();
    let mut log = open(&disk).expect("an empty log");
    append(&mut log, (0..10).map(|index| entry(1, index)).collect()).await.expect("entries");
    log.truncate_after(Some(id(1, 4))).await.expect("truncated");
    append(&mut log, vec![entry(2, 5)]).await.expect("an entry");
    log.stop();
    let mut log = open(&disk).expect("a valid log");
    assert_eq!(indexes(&mut log).await, (0..=5).collect::<Vec<_>>());
    assert_eq!(log.get_log_state().await.expect("a state").last_log_id, Some(id(2, 5)));
    log.stop();
}

#[tokio::test]
async fn a_failed_sync_is_fatal_and_never_retried() {
    let disk = FaultyDisk::default();
    let mut log = open(&disk).expect("an empty log");
    append(&mut log, vec![entry(1, 0)]).await.expect("an entry");
    disk.fail_syncs(true);
    assert!(append(&mut log, vec![entry(1, 1)]).await.is_err());
    // The disk works again, but the effect of the failed sync is unknown.
    disk.fail_syncs(false);
    let syncs = disk.syncs();
    assert!(append(&mut log, vec![entry(1, 2)]).await.is_err());
    assert_eq!(disk.syncs(), syncs, "nothing was synced after the failure");
    log.stop();
    let mut log = open(&disk).expect("the log on disk is valid");
    assert_eq!(indexes(&mut log).await[0], 0);
    log.stop();
}

/// Fills the disk, then writes until the log has taken its spare segment and cannot create another.
/// Returns the next index.
async fn use_up_spare_segment(disk: &FaultyDisk, log: &mut LogStore) -> u64 {
    append(log, vec![entry(1, 0)]).await.expect("an entry");
    // The spare segment is created by another thread, which may not have run yet.
    while !disk.has_spare_segment() {
        tokio::task::yield_now().await;
    }
    disk.set_free_space(0);
    let mut next = 1;
    while disk.segments().len() < 2 {
        append(log, vec![entry(1, next)]).await.expect("the preallocated space is available");
        next += 1;
    }
    log.full().wait_for(|full| *full).await.expect("it runs");
    next
}

#[tokio::test]
async fn a_full_disk_is_reported_early_and_writes_resume_when_space_returns() {
    let disk = FaultyDisk::default();
    let mut log = open(&disk).expect("an empty log");
    let next = use_up_spare_segment(&disk, &mut log).await;
    // Writes that fit into the active segment proceed, and the rest waits.
    let (sender, flushed) = <TypeConfig>::oneshot();
    let many: Vec<_> = (next..next + 400).map(|index| entry(1, index)).collect();
    log.append(many, IOFlushed::signal(sender)).await.expect("taken");
    let mut flushed = Box::pin(flushed);
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut flushed).await.is_err(), "the write waits for disk space");
    disk.set_free_space(u64::MAX);
    flushed.await.expect("an answer").expect("written, without a restart");
    log.full().wait_for(|full| !*full).await.expect("it runs");
    log.stop();
    let mut log = open(&disk).expect("a valid log");
    assert_eq!(indexes(&mut log).await, (0..next + 400).collect::<Vec<_>>());
    log.stop();
}

/// The remaining space in the active segment is reserved for votes.
#[tokio::test]
async fn a_log_is_not_reencrypted_while_its_disk_is_full() {
    let disk = FaultyDisk::default();
    let mut log = open(&disk).expect("an empty log");
    use_up_spare_segment(&disk, &mut log).await;
    assert_eq!(log.reencrypt().await.expect_err("the disk is full").kind(), io::ErrorKind::StorageFull);
    log.save_vote(&Vote::new(2, 1)).await.expect("a vote");
    log.stop();
}

#[tokio::test]
async fn a_log_shuts_down_even_when_its_disk_is_full() {
    let disk = FaultyDisk::default();
    let mut log = open(&disk).expect("an empty log");
    append(&mut log, vec![entry(1, 0)]).await.expect("an entry");
    disk.set_free_space(0);
    let (sender, flushed) = <TypeConfig>::oneshot();
    log.append((1..1_000).map(|index| entry(1, index)).collect::<Vec<_>>(), IOFlushed::signal(sender)).await.expect("taken");
    log.full().wait_for(|full| *full).await.expect("it runs");
    let ending = tokio::task::spawn_blocking(move || log.stop());
    tokio::time::timeout(Duration::from_secs(30), ending).await.expect("the log stops").expect("no panic");
    assert!(flushed.await.expect("an answer").is_err(), "a write that did not fit is not acknowledged");
    open(&disk).expect("a valid log").stop();
}

#[test]
fn recovery_never_panics_on_arbitrary_bytes() {
    use proptest::prelude::*;
    let mut runner = proptest::test_runner::TestRunner::default();
    let bytes = proptest::collection::vec(any::<u8>(), 0..600);
    runner
        .run(&bytes, |body| {
            let disk = FaultyDisk::default();
            let mut sealed = [frame::start(), body.clone()].concat();
            let label = SegmentName { first_frame: 1, salt: 5 };
            frame::finish(&mut sealed, 1, label.salt);
            disk.put(&label.file_name(), [sealed, body].concat());
            let _ = recover(&disk, &keyring());
            Ok(())
        })
        .expect("no panic");
}
