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
    sender.finish(&source, Some(r#"{"items": [], "recorded": ["data"], "mounted": [], "applied": []}"#.into())).unwrap();
    assert!(fs::read_to_string(directory.path().join("uploads.json")).unwrap().contains(r#""recorded":["data"]"#));
    assert_eq!(sent.get() / BLOCK_BYTES, 1);
    receiver.into_inner().finish().unwrap();
    assert!(describe(&to) == describe(&from));
    assert!(fs::metadata(to.join("holes")).unwrap().blocks() < 100);
}

#[test]
fn a_hole_that_replaces_data_arrives() {
    let directory = tempfile::tempdir().unwrap();
    let [from, files, to] = ["from", "files", "to"].map(|name| directory.path().join(name));
    fs::create_dir(&from).and_then(|()| fs::create_dir(&files)).unwrap();
    let (file, size) = (File::create(from.join("sparse")).unwrap(), 64 << 30);
    file.set_len(size).and_then(|()| file.write_all_at(b"old", 0)).unwrap();
    let receiver = RefCell::new(Receiver::new(files, &to));
    let (mut sender, source) = (Sender::new(|what| receiver.borrow_mut().take(what)), Source::open(&from).unwrap());
    sender.round(&source, true).unwrap();
    file.set_len(0).and_then(|()| file.set_len(size)).and_then(|()| file.write_all_at(b"new", size / 2)).unwrap();
    sender.finish(&source, None).unwrap();
    let (copy, mut found) = (File::open(to.join("sparse")).unwrap(), [[1; 3]; 2]);
    copy.read_exact_at(&mut found[0], 0).and_then(|()| copy.read_exact_at(&mut found[1], size / 2)).unwrap();
    assert_eq!((found, copy.metadata().unwrap().len()), ([[0; 3], *b"new"], size));
}
