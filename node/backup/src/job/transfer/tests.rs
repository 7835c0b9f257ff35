//! Tests of a sender and a receiver that are connected directly.

use std::cell::{Cell, RefCell};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use super::*;
use crate::tree::tests::{describe, populate};

#[test]
fn the_last_round_sends_only_changed_blocks_and_yields_an_equal_tree() {
    let directory = tempfile::tempdir().unwrap();
    let [from, files, to] = ["from", "files", "to"].map(|name| directory.path().join(name));
    populate(&from);
    fs::create_dir(&files).unwrap();
    let (receiver, sent) = (RefCell::new(Receiver::new(files, &to)), Cell::new(0));
    let mut sender = Sender::new(|what| {
        sent.set(sent.get() + if let What::Block(block) = &what { block.data.len() } else { 0 });
        receiver.borrow_mut().take(what)
    });
    let source = Source::open(&from).unwrap();
    sender.round(&source, true).unwrap();
    assert!(sent.take() < 5 * BLOCK_BYTES, "holes are not sent");

    File::options().write(true).open(from.join("deep/large")).unwrap().write_all_at(b"changed", BLOCK_BYTES as u64).unwrap();
    fs::rename(from.join("deep"), from.join("renamed")).unwrap();
    fs::write(from.join("note"), "less").unwrap();
    fs::remove_file(from.join("pipe")).unwrap();
    sender.finish(&source).unwrap();
    assert_eq!(sent.get() / BLOCK_BYTES, 1);
    receiver.into_inner().finish().unwrap();
    assert!(describe(&to) == describe(&from));
    assert!(fs::metadata(to.join("holes")).unwrap().blocks() < 100);
}
