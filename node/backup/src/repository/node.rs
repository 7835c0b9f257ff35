//! Converts between entries and the nodes of restic's trees.

use std::ffi::OsStr;
use std::path::PathBuf;

use jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustix::fs::FileType;
use serde_json::json;

use crate::tree::{Entry, FileTime, Stamp};

/// restic stores modes as Go's `FileMode`, which has other bits for types and special permissions.
const SPECIAL_BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
const GO_DIRECTORY: u32 = 1 << 31;
const GO_SYMLINK: u32 = 1 << 27;
const GO_FIFO: u32 = 1 << 25;
/// restic's JSON has no form for times outside the years 0 to 9999.
const TIME_RANGE: std::ops::RangeInclusive<i64> = -62_167_219_200..=253_402_207_200;

pub(super) fn to_node(name: &OsStr, entry: &Entry) -> Node {
    let (kind, type_bit) = match entry.kind() {
        FileType::Directory => (NodeType::Dir, GO_DIRECTORY),
        FileType::Symlink => (NodeType::from_link(&entry.link_target), GO_SYMLINK),
        FileType::Fifo => (NodeType::Fifo, GO_FIFO),
        _ => (NodeType::File, 0),
    };
    let special = SPECIAL_BITS.iter().filter(|(unix, _)| entry.mode & unix != 0).map(|(_, go)| go).sum::<u32>();
    // The next backup skips a file with the same change time. That would be wrong for a file that was
    // still being written, so such a file gets a time that it never had.
    let changed = if entry.is_settled || !entry.is_file() { to_time(entry.stamp.changed) } else { Timestamp::now() };
    let mut meta = Metadata {
        mode: Some(entry.mode & 0o777 | special | type_bit),
        mtime: Some(to_time(entry.stamp.modified)),
        atime: Some(to_time(entry.stamp.modified)),
        ctime: Some(changed),
        uid: Some(entry.user),
        gid: Some(entry.group),
        inode: entry.stamp.inode,
        // restic recognizes hard links by device and inode.
        device_id: u64::from(entry.is_file() && entry.links > 1),
        size: entry.stamp.size,
        links: if entry.is_file() { entry.links } else { 0 },
        ..Metadata::default()
    };
    for (name, value) in &entry.attributes {
        // rustic does not export the type of an attribute, so one can only be deserialized.
        meta.extended_attributes.extend(serde_json::from_value(json!({ "name": name.to_string_lossy(), "value": null })).ok());
        meta.extended_attributes.last_mut().into_iter().for_each(|attribute| attribute.value = Some(value.clone()));
    }
    Node::new_node(name, kind, meta)
}

pub(super) fn to_entry(path: PathBuf, node: &Node) -> Entry {
    let (meta, go_mode) = (&node.meta, node.meta.mode.unwrap_or(0o700));
    let kind = match node.node_type {
        NodeType::File => FileType::RegularFile,
        NodeType::Dir => FileType::Directory,
        NodeType::Symlink { .. } => FileType::Symlink,
        NodeType::Fifo => FileType::Fifo,
        NodeType::Dev { .. } | NodeType::Chardev { .. } | NodeType::Socket => FileType::Socket,
    };
    let special = SPECIAL_BITS.iter().filter(|(_, go)| go_mode & go != 0).map(|(unix, _)| unix).sum::<u32>();
    Entry {
        path,
        stamp: Stamp { inode: meta.inode, size: meta.size, modified: from_time(meta.mtime), changed: from_time(meta.ctime) },
        is_settled: true,
        mode: kind.as_raw_mode() | special | go_mode & 0o777,
        user: meta.uid.unwrap_or(0),
        group: meta.gid.unwrap_or(0),
        links: meta.links,
        link_target: if node.is_symlink() { node.node_type.to_link().to_owned() } else { PathBuf::new() },
        attributes: meta.extended_attributes.iter().map(|it| (it.name.clone().into(), it.value.clone().unwrap_or_default())).collect(),
    }
}

fn to_time((seconds, nanoseconds): FileTime) -> Timestamp {
    let seconds = seconds.clamp(*TIME_RANGE.start(), *TIME_RANGE.end());
    Timestamp::from_nanosecond(i128::from(seconds) * 1_000_000_000 + i128::from(nanoseconds)).unwrap_or_default()
}

fn from_time(time: Option<Timestamp>) -> FileTime {
    let nanoseconds = time.unwrap_or_default().as_nanosecond();
    (i64::try_from(nanoseconds.div_euclid(1_000_000_000)).unwrap_or(0), u32::try_from(nanoseconds.rem_euclid(1_000_000_000)).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_survives_the_conversion_to_json_and_back() {
        let stamp = Stamp { inode: 7, size: 9, modified: (-5, 250), changed: (1_700_000_000, 999_999_999) };
        let attributes = vec![("user.note".into(), vec![0, 255])];
        let file = Entry { stamp, is_settled: true, mode: 0o107_654, user: 70, group: 71, links: 2, attributes, ..Entry::default() };
        let node = serde_json::from_str(&serde_json::to_string(&to_node("a".as_ref(), &file)).unwrap()).unwrap();
        assert_eq!(to_entry(PathBuf::new(), &node), file);
    }

    #[test]
    fn a_file_that_is_still_being_written_matches_no_later_scan() {
        let file = Entry { stamp: Stamp { changed: (5, 0), ..Stamp::default() }, ..Entry::private("a", FileType::RegularFile) };
        assert_ne!(to_entry(PathBuf::new(), &to_node("a".as_ref(), &file)).stamp, file.stamp);
    }
}
