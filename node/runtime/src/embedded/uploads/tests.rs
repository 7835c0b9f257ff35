//! Tests of merging uploads into a volume that containers write to.

use std::cell::Cell;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use cluster_archive::inventory::{self, Content};
use tempfile::TempDir;

use super::manifest::{Manifest, UPLOAD_RECORD, mark_upload_record_as_restored};
use super::merge::{Merge, is_changed};
use super::source::Source;

type Files<'a> = &'a [(&'a str, &'a str)];

/// A volume's directory, and the time of the request to overwrite that its uploads carry.
struct Volume(TempDir, Cell<u64>);

fn write(root: &Path, files: Files<'_>) {
    for (name, text) in files {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

fn local(files: Files<'_>) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), files);
    directory
}

impl Volume {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap(), Cell::new(0))
    }

    fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn merge(&self, user: &str, path: &str, source: Option<&Path>, baseline: Option<&Path>) -> Vec<PathBuf> {
        let digest = source.map(|source| inventory::digest(&inventory::inventory(source).unwrap())).unwrap_or_default();
        let [source, baseline] = [source, baseline].map(|path| path.map(|path| Source::Layer(path.to_owned())));
        Merge {
            directory: self.0.path(),
            path: path.into(),
            user: user.to_owned(),
            digest: &digest,
            overwrite_ms: self.1.get(),
            source,
            baseline,
        }
        .run()
        .unwrap()
    }

    fn upload(&self, files: Files<'_>) -> Vec<PathBuf> {
        self.merge("web", "data", Some(local(files).path()), None)
    }

    fn files(&self) -> String {
        let items = inventory::inventory(&self.data()).unwrap().into_iter().filter(|(_, item)| matches!(item.content, Content::File(_)));
        let describe = |(path, _): (PathBuf, _)| format!("{}={}", path.display(), fs::read_to_string(self.data().join(&path)).unwrap());
        items.map(describe).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn edits_arrive_unless_a_container_has_changed_a_file_in_their_directory_or_above() {
    let volume = Volume::new();
    volume.upload(&[("edited", "1"), ("erased", "1"), ("same", "1"), ("turns", "1"), ("db/written", "1"), ("db/sub/a", "1")]);
    write(&volume.data(), &[("own", "c"), ("same", "2"), ("db/written", "c")]);
    fs::remove_file(volume.data().join("erased")).unwrap();
    let next = [("edited", "2"), ("erased", "1"), ("new/a", "2"), ("same", "2"), ("turns/a", "2"), ("db/written", "1")];
    let before = volume.files();
    for change in [&[("db/sub/a", "2")][..], &[("db/sub/a", "1"), ("db/sub/b", "2")], &[]] {
        assert_eq!((volume.upload(&[&next, change].concat()).len(), volume.files()), (1, before.clone()));
    }
    assert!(volume.upload(&[&next[..], &[("db/sub/a", "1")]].concat()).is_empty());
    assert_eq!(volume.files(), "db/sub/a=1 db/written=c edited=2 new/a=2 own=c same=2 turns/a=2");
}

#[test]
fn a_deletion_arrives_only_if_containers_have_added_no_data() {
    for (written, expected) in [("__pycache__/a.pyc", "__pycache__/a.pyc=c edited=2"), ("log/own", "edited=2 log/own=c tables/a=1")] {
        let volume = Volume::new();
        volume.upload(&[("edited", "1"), ("tables/a", "1")]);
        write(&volume.data(), &[(written, "c")]);
        assert_eq!(volume.upload(&[("edited", "2")]).len(), usize::from(expected.contains("tables")));
        assert_eq!((volume.files().as_str(), volume.data().join("tables").exists()), (expected, expected.contains("tables")));
    }
}

#[test]
fn a_request_to_overwrite_applies_only_the_local_changes_and_only_once() {
    let volume = Volume::new();
    volume.upload(&[("app.db", "1"), ("gone", "1"), ("kept", "1")]);
    write(&volume.data(), &[("app.db", "c"), ("app.db-wal", "c"), ("kept", "c"), ("own", "c")]);
    let next = [("app.db", "2"), ("kept", "1")];
    assert!(!volume.upload(&next).is_empty());
    volume.1.set(7);
    assert!(volume.upload(&next).is_empty());
    assert_eq!(volume.files(), "app.db=2 kept=c own=c");
    write(&volume.data(), &[("app.db", "d")]);
    assert_eq!(volume.upload(&[("app.db", "3"), ("kept", "1")]), [Path::new("app.db")]);

    // A restore outdates even a request that its record has not seen.
    volume.1.set(8);
    mark_upload_record_as_restored(&volume.0.path().join(UPLOAD_RECORD)).unwrap();
    assert_eq!(volume.upload(&[("app.db", "3"), ("kept", "1")]), [Path::new("app.db")]);
}

#[test]
fn a_file_is_not_replaced_while_it_is_open_for_writing() {
    let volume = Volume::new();
    volume.upload(&[("db", "1"), ("read", "1")]);
    let _reader = fs::File::open(volume.data().join("read")).unwrap();
    let writer = fs::File::options().append(true).open(volume.data().join("db")).unwrap();
    for overwrite_ms in [0, 7] {
        volume.1.set(overwrite_ms);
        assert_eq!(volume.upload(&[("db", "2"), ("read", "2")]), [Path::new("db")]);
    }
    drop(writer);
    write(&volume.data(), &[("db", "c")]);
    assert!(volume.upload(&[("db", "2"), ("read", "2")]).is_empty());
    assert_eq!(volume.files(), "db=2 read=2");
}

#[test]
fn a_restored_record_must_not_name_files_outside_the_volume() {
    let volume = Volume::new();
    volume.upload(&[("name", "1")]);
    let file = volume.0.path().join(UPLOAD_RECORD);
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("data/name", "data/../../name")).unwrap();
    assert!(mark_upload_record_as_restored(&file).unwrap_err().to_string().contains("outside the volume"));
}

#[test]
fn a_file_in_place_of_a_directory_that_a_container_uses_is_a_conflict_until_it_is_removed() {
    let volume = Volume::new();
    volume.upload(&[("edited", "1"), ("sub/a", "1")]);
    write(&volume.data(), &[("sub/own", "c")]);
    assert_eq!(volume.upload(&[("edited", "2"), ("sub", "2")]), [Path::new("sub")]);
    assert_eq!(volume.files(), "edited=1 sub/a=1 sub/own=c");
    assert_eq!(volume.upload(&[("edited", "3")]), [Path::new("sub/a")]);
    assert_eq!(volume.files(), "edited=3 sub/a=1 sub/own=c");
}

#[test]
fn one_conflict_holds_back_the_whole_upload_until_it_is_resolved() {
    let volume = Volume::new();
    volume.upload(&[("both", "1"), ("edited", "1"), ("gone/a", "1"), ("kept", "1")]);
    write(&volume.data(), &[("both", "c"), ("kept", "c"), ("own", "c")]);
    let next = [("both", "2"), ("edited", "2"), ("new/a", "2"), ("own", "2")];
    for _ in 0..2 {
        assert_eq!(volume.upload(&next), ["both", "kept", "own"].map(PathBuf::from));
        assert_eq!(volume.files(), "both=c edited=1 gone/a=1 kept=c own=c");
    }
    write(&volume.data(), &[("both", "2"), ("own", "2")]);
    fs::remove_file(volume.data().join("kept")).unwrap();
    assert!(volume.upload(&next).is_empty());
    assert_eq!(volume.files(), "both=2 edited=2 new/a=2 own=2");
}

#[test]
fn a_database_never_gets_the_journal_of_another() {
    let cases: [(Files<'_>, Files<'_>, &str); 2] = [
        (&[("app.db", "c")], &[("app.db", "1"), ("app.db-wal", "2")], "app.db=c"),
        (&[("app.db-wal", "c")], &[("app.db", "2")], "app.db=1 app.db-wal=c"),
    ];
    for (written, next, expected) in cases {
        let volume = Volume::new();
        volume.upload(&[("app.db", "1")]);
        write(&volume.data(), written);
        assert_eq!((volume.upload(next).len(), volume.files().as_str()), (1, expected));
    }
}

#[test]
fn a_directory_that_started_empty_gets_no_upload_once_containers_have_filled_it() {
    for first in [None, Some(local(&[])), Some(local(&[(".gitkeep", "")]))] {
        for (written, conflicts) in [(&[("base/1", "c")][..], 1), (&[("mount-point", "")], 0)] {
            let volume = Volume::new();
            volume.merge("web", "data", first.as_ref().map(TempDir::path), None);
            write(&volume.data(), written);
            assert_eq!(volume.upload(&[("base/2", "2")]).len(), conflicts);
            assert_eq!(volume.data().join("base/2").exists(), conflicts == 0);
        }
    }
}

#[test]
fn equal_files_end_a_conflict_in_a_directory_that_started_empty() {
    let volume = Volume::new();
    volume.upload(&[]);
    write(&volume.data(), &[("own", "c")]);
    assert_eq!(volume.upload(&[("seed", "1")]), [Path::new("seed")]);
    write(&volume.data(), &[("seed", "1")]);
    assert!(volume.upload(&[("seed", "1")]).is_empty());
    assert!(volume.upload(&[("seed", "2")]).is_empty());
    assert_eq!(volume.files(), "own=c seed=2");
}

#[test]
fn writes_that_an_upload_has_matched_are_replaced_only_on_request() {
    let volume = Volume::new();
    volume.upload(&[("db", "0")]);
    volume.upload(&[("db", "1")]);
    write(&volume.data(), &[("db", "c")]);
    assert_eq!(volume.upload(&[("db", "refused")]), [Path::new("db")]);
    assert!(volume.upload(&[("db", "c")]).is_empty());
    assert!(is_changed(volume.0.path(), Path::new("data/db")).unwrap());
    for next in [&[("db", "refused")][..], &[("db", "1")], &[("db", "0")], &[("db", "new"), ("other", "2")]] {
        assert_eq!((volume.upload(next), volume.files().as_str()), (vec!["db".into()], "db=c"), "{next:?}");
    }
    volume.upload(&[]);
    assert_eq!(volume.files(), "db=c");
    // After a request to overwrite, the file is no longer data.
    for (text, overwrite_ms) in [("1", 7), ("0", 7)] {
        volume.1.set(overwrite_ms);
        assert_eq!((volume.upload(&[("db", text)]).len(), volume.files()), (0, format!("db={text}")));
    }
}

#[test]
fn a_mode_that_a_container_chose_survives_an_edit_and_a_local_mode_arrives() {
    let (volume, files) = (Volume::new(), local(&[("chosen", "1"), ("local", "1")]));
    volume.merge("web", "data", Some(files.path()), None);
    fs::set_permissions(volume.data().join("chosen"), Permissions::from_mode(0o600)).unwrap();
    fs::set_permissions(files.path().join("local"), Permissions::from_mode(0o751)).unwrap();
    write(files.path(), &[("chosen", "2")]);
    volume.merge("web", "data", Some(files.path()), None);
    assert_eq!(volume.files(), "chosen=2 local=1");
    assert_eq!(["chosen", "local"].map(|name| fs::metadata(volume.data().join(name)).unwrap().mode() & 0o777), [0o600, 0o751]);
}

#[test]
fn a_restart_with_older_files_undoes_nothing_but_a_rollback_does() {
    let (volume, old, new) = (Volume::new(), local(&[("a", "1")]), local(&[("a", "2")]));
    for (user, files, expected) in
        [("web", &old, "a=1"), ("cron", &old, "a=1"), ("web", &new, "a=2"), ("cron", &old, "a=2"), ("web", &old, "a=1")]
    {
        volume.merge(user, "data", Some(files.path()), None);
        assert_eq!(volume.files(), expected);
    }
}

#[test]
fn nested_uploads_can_arrive_in_any_order() {
    let (volume, files) = (Volume::new(), local(&[("media/img/a", "1"), ("top", "1")]));
    volume.merge("static", "data/media/img", Some(&files.path().join("media/img")), None);
    volume.merge("cache", "data/cache", None, None);
    assert!(volume.merge("shop", "data", Some(files.path()), None).is_empty());
    assert_eq!(volume.files(), "media/img/a=1 top=1");
    assert!(volume.data().join("cache").is_dir(), "a mounted directory is not removed");
}

#[test]
fn a_volume_without_a_manifest_is_compared_with_its_baseline_or_left_alone() {
    let (first, next) = (local(&[("a", "1"), ("db/b", "1"), ("erased", "1")]), local(&[("a", "2"), ("db/b", "1"), ("erased", "1")]));
    for (baseline, expected) in [(Some(first.path()), "a=2 db/b=c"), (None, "a=1 db/b=c")] {
        let volume = Volume::new();
        write(&volume.data(), &[("a", "1"), ("db/b", "c")]);
        volume.merge("web", "data", Some(next.path()), baseline);
        assert_eq!(volume.files(), expected);
    }
}

#[test]
fn an_empty_checkout_removes_nothing_from_live_data() {
    for (written, expected) in [(&[("log", "c")][..], "log=c table=1"), (&[], ".gitkeep=")] {
        let volume = Volume::new();
        volume.upload(&[("log", "1"), ("table", "1")]);
        write(&volume.data(), written);
        volume.upload(&[(".gitkeep", "")]);
        assert_eq!(volume.files(), expected);
    }
}

#[test]
fn a_symlink_that_a_container_planted_is_not_followed() {
    let (volume, outside) = (Volume::new(), local(&[("a", "1")]));
    volume.upload(&[("sub/a", "1")]);
    fs::remove_dir_all(volume.data().join("sub")).unwrap();
    symlink(outside.path(), volume.data().join("sub")).unwrap();
    assert_eq!(volume.upload(&[("sub/a", "2"), ("sub/b", "2")]), [PathBuf::from("sub/a")]);
    assert_eq!(volume.upload(&[("sub/a", "1"), ("sub/b", "2")]), [PathBuf::from("sub/b")]);
    assert_eq!((fs::read_to_string(outside.path().join("a")).unwrap().as_str(), fs::read_dir(outside.path()).unwrap().count()), ("1", 1));
}

#[test]
fn a_single_file_counts_as_changed_only_if_its_content_differs() {
    let (volume, files, path) = (Volume::new(), local(&[("app.ini", "1")]), Path::new("data/file"));
    volume.merge("web", "data/file", Some(&files.path().join("app.ini")), None);
    for (text, expected) in [("1", false), ("c", true)] {
        write(&volume.data(), &[("file", text)]);
        assert_eq!(is_changed(volume.0.path(), path).unwrap(), expected);
    }
}

#[test]
fn manifests_of_every_earlier_version_are_loaded() {
    let paths = cluster_golden::golden_paths("uploads.json");
    assert!(paths.iter().any(|path| Manifest::read(path).unwrap().written.contains(Path::new("data/caf\u{e9}"))));
    assert!(paths.iter().any(|path| Manifest::read(path).unwrap().is_imported));
    for manifest in paths.iter().map(|path| Manifest::read(path).unwrap()) {
        assert!(manifest.is_recorded(Path::new("data/caf\u{e9}")) && manifest.items.contains_key(Path::new("data/caf\u{e9}")));
    }
}

#[test]
fn the_volume_of_a_file_uses_imported_data_of_any_name_and_never_ignores_it() {
    let seed = local(&[("app.db", "seed")]);
    let cases: [(Files<'_>, _); 3] = [
        (&[("app.db", "data")], (true, "file=data")),
        (&[("a", "1"), ("b", "2")], (false, "a=1 b=2")),
        (&[("db/app.db", "data")], (false, "db/app.db=data")),
    ];
    for (imported, expected) in cases {
        let volume = Volume(tempfile::Builder::new().suffix(".file").tempdir().unwrap(), Cell::new(0));
        write(&volume.data(), imported);
        let (directory, source) = (volume.0.path(), Some(Source::Layer(seed.path().join("app.db"))));
        let merge =
            Merge { directory, path: "data/file".into(), user: String::new(), digest: "1", overwrite_ms: 0, source, baseline: None };
        assert_eq!((merge.run().is_ok(), volume.files().as_str()), expected);
    }
}
