//! Fuzzes Raft log recovery with the data that a crash or a bad disk could leave. Recovery must
//! either reject the log or produce a state that a second recovery reproduces.
//!
//! An input is a sequence of chunks, each with a type byte, a two-byte length and its content. The
//! checksums of frames are computed here, because a fuzzer cannot guess them.

use std::fs;

use cluster_raft::KeySet;
use cluster_raft::disk::{Directory, Disk as _};
use cluster_raft::log::frame;
use cluster_raft::log::recovery::recover;
use cluster_raft::log::segment::SegmentName;

use crate::Target;

/// The only segment.
const SEGMENT: SegmentName = SegmentName { first_frame: 1, salt: 7 };
/// A chunk of this type becomes the body of a valid frame. Other chunks are written unchanged.
const FRAME: u8 = b'f';

pub(crate) fn open() -> Target {
    Box::new(|input| {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(SEGMENT.file_name()), segment_of(input)).expect("a segment");
        let disk = Directory::open(dir.path()).expect("the directory");
        assert!(disk.names().is_ok());
        let seals = KeySet::default();
        let Ok(first) = recover(&disk, &seals) else { return };
        let again = recover(&disk, &seals).expect("a second recovery accepts the recovered log");
        assert_eq!((first.next_frame, first.contents.last()), (again.next_frame, again.contents.last()));
        assert_eq!((again.torn_bytes, &first.contents.vote), (0, &again.contents.vote));
    })
}

fn segment_of(mut input: &[u8]) -> Vec<u8> {
    let (mut bytes, mut sequence) = (Vec::new(), 1);
    while let [mark, high, low, rest @ ..] = input {
        let (content, after) = rest.split_at(rest.len().min(usize::from(u16::from_be_bytes([*high, *low]))));
        if *mark == FRAME {
            let mut sealed = [frame::start().as_slice(), content].concat();
            frame::finish(&mut sealed, sequence, SEGMENT.salt);
            sequence += 1;
            bytes.extend(sealed);
        } else {
            bytes.extend_from_slice(content);
        }
        input = after;
    }
    bytes
}
