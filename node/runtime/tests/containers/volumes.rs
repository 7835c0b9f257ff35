//! Tests volumes: populating them from the image, keeping named ones, and removing unnamed ones
//! with their task.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::Path;

use cluster_archive::pack_directory;
use cluster_runtime::{Execution, Runtime as _};
use cluster_types::volume::Deletion;
use cluster_types::{FileKind, FileMount, Mount, MountKind, Payload, TaskSpec, VolumeMount};
use tokio::io::AsyncReadExt as _;

use super::fixture::Host;

fn volume(name: &str, target: &str) -> Mount {
    let kind = MountKind::Volume(VolumeMount { name: name.to_owned(), ..VolumeMount::default() });
    Mount { kind, target: target.to_owned(), read_only: false, sharing: Default::default() }
}

fn with(name: &'static str, target: &'static str) -> impl FnOnce(&mut TaskSpec) {
    move |spec| spec.container.mounts = vec![volume(name, target)]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_volume_is_populated_from_the_image_and_persists_writes() {
    let host = Host::new().await;
    let seed = host.dir.path().join("image/seed");
    fs::create_dir_all(seed.join("sub")).unwrap();
    fs::write(seed.join("sub/file"), "from the image").unwrap();
    symlink("/etc/passwd", seed.join("link")).unwrap();
    chown(seed.join("sub/file"), Some(7), Some(8)).unwrap();
    rustix::fs::setxattr(seed.join("sub/file"), "user.note", b"of\nthe image", rustix::fs::XattrFlags::empty()).unwrap();
    fs::set_permissions(seed.join("sub"), fs::Permissions::from_mode(0o2751)).unwrap();
    fs::set_permissions(&seed, fs::Permissions::from_mode(0o711)).unwrap();
    let look = "stat -c '%a %u %g' /data /data/sub /data/sub/file; readlink /data/link; cat /data/sub/file; echo +new >>/data/sub/file";
    let (text, _) = host.run(&look.replace("/data", "/seed"), with("db", "/seed")).await;
    assert_eq!(text, "711 0 0\n2751 0 0\n644 7 8\n/etc/passwd\nfrom the image\n");
    let (text, _) = host.run("cat /data/sub/file", with("db", "/data")).await;
    assert_eq!(text, "from the image+new\n", "the same volume is mounted at another target");
    assert_eq!(fs::read_to_string(seed.join("sub/file")).unwrap(), "from the image");
    let own = host.config.volumes_dir.join("db");
    assert_eq!(fs::metadata(&own).unwrap().mode() & 0o777, 0o700);
    assert_eq!(note(&own.join("data/sub/file")), "of\nthe image");
    let empty = |spec: &mut TaskSpec| {
        let kind = MountKind::Volume(VolumeMount { name: "bare".to_owned(), no_copy: true, ..VolumeMount::default() });
        spec.container.mounts = vec![Mount { kind, target: "/seed".to_owned(), read_only: false, sharing: Default::default() }];
    };
    assert_eq!(host.run("ls -A /seed", empty).await.0, "");

    // Check its size, and that it cannot be removed while in use.
    let sizes = host.runtime().volume_sizes(&["db".to_owned(), "other".to_owned()]).await;
    assert!(sizes.len() == 1 && sizes["db"].bytes > 0 && !sizes["db"].is_partial, "{sizes:?}");
    let task = host.start("sleep 1000", with("db", "/data")).await;
    let refused = host.runtime().remove_volume("db", Deletion::ByName).await.unwrap_err().to_string();
    assert!(refused.contains("is in use by"), "{refused}");
    host.runtime().remove(task).await.unwrap();
    // A prepared container counts as a user too, because it would write to the removed directory.
    let next = host.prepare("true", with("db", "/data")).await;
    assert!(host.runtime().remove_volume("db", Deletion::ByName).await.is_err());
    host.runtime().remove(next).await.unwrap();
    host.runtime().remove_volume("db", Deletion::ByName).await.unwrap();
    host.runtime().remove_volume("db", Deletion::ByName).await.unwrap();
    assert!(!own.exists() && host.runtime().remove_volume("../image", Deletion::ByName).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_is_created_first_gets_the_files_of_the_image_and_is_deleted_only_by_its_generation() {
    let host = Host::new().await;
    let seed = host.dir.path().join("image/seed");
    fs::create_dir_all(&seed).unwrap();
    fs::write(seed.join("file"), "from the image").unwrap();
    chown(&seed, Some(7), Some(8)).unwrap();
    fs::set_permissions(&seed, fs::Permissions::from_mode(0o751)).unwrap();
    let (task, runtime) = (host.prepare("true", with("db", "/seed")).await, host.runtime());
    runtime.create_volumes(task, &["db".to_owned()], &[]).await.unwrap();
    let (own, other) = (runtime.volume_inventory().unwrap()["db"].generation.unwrap(), cluster_types::Generation::from_bits(1));
    runtime.remove(task).await.unwrap();
    assert_eq!(host.run("stat -c '%a %u %g' /seed; cat /seed/file", with("db", "/seed")).await.0, "751 7 8\nfrom the image\n");
    assert!(runtime.check_generation("db", other).is_err());
    for (deletion, is_kept) in [(Deletion::Transfers, true), (Deletion::Only(other), true), (Deletion::Only(own), false)] {
        runtime.remove_volume("db", deletion).await.unwrap();
        assert_eq!(runtime.check_generation("db", own).is_ok(), is_kept, "{deletion:?}");
    }
}

/// Files uploaded with the task populate a new volume, but never an existing one.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_volume_is_populated_from_the_files_sent_with_the_task() {
    let host = Host::new().await;
    let directory = host.dir.path().join("folder");
    fs::create_dir_all(directory.join("empty/deep")).unwrap();
    fs::write(directory.join("nothing"), "").unwrap();
    fs::write(directory.join("run"), "first").unwrap();
    symlink("run", directory.join("link")).unwrap();
    chown(directory.join("run"), Some(7), Some(8)).unwrap();
    chown(&directory, Some(7), Some(8)).unwrap();
    fs::set_permissions(directory.join("run"), fs::Permissions::from_mode(0o750)).unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o711)).unwrap();
    let pieces = |is_plain| {
        let mut tar = Vec::new();
        pack_directory(&directory, is_plain, &mut tar).unwrap();
        let (one, other) = tar.split_at(700);
        [b"a file".to_vec(), one.to_vec(), other.to_vec()].map(Payload::from)
    };
    let with = |name: &'static str| {
        move |spec: &mut TaskSpec| {
            let value = |target, fills| FileMount { fills, ..FileMount::newest(FileKind::Config, "c", target) };
            spec.container.values = vec![value("/file", false), value("/data", true), value("/data", true)];
            spec.container.mounts = vec![volume(name, "/data")];
        }
    };
    let look = "cat /file; echo; cd /data; stat -c '%n %a %u %g' . empty/deep nothing run; cat link; echo +more >>run";
    let text = host.run_with(&pieces(false), look, with("db")).await;
    assert_eq!(text, "a file\n. 711 7 8\nempty/deep 755 0 0\nnothing 644 0 0\nrun 750 7 8\nfirst\n");
    fs::write(directory.join("run"), "other").unwrap();
    assert_eq!(host.run_with(&pieces(false), "cat /data/run", with("db")).await, "first+more\n");
    // An unnamed volume belongs to the task. A reproducible tar has no owners, and its files get
    // the current time.
    let look = "cd /data; stat -c '%n %a %u' . run; cat run; test $(stat -c %Y run) -gt 1000 || echo old";
    assert_eq!(host.run_with(&pieces(true), look, with("")).await, ". 755 0\nrun 755 0\nother\n");
}

/// Reads the `user.note` extended attribute of a file.
fn note(path: &Path) -> String {
    let mut value = vec![0; 100];
    let length = rustix::fs::getxattr(path, "user.note", value.as_mut_slice()).unwrap();
    String::from_utf8_lossy(&value[..length]).into_owned()
}

/// Exports a volume and returns the tar archive.
async fn exported(host: &Host, name: &str) -> Vec<u8> {
    let mut execution = host.runtime().export_volume(name).await.unwrap();
    let mut tar = Vec::new();
    let (read, ended) = tokio::join!(execution.output.read_to_end(&mut tar), execution.ended);
    assert_eq!((read.unwrap(), ended.unwrap()), (tar.len(), 0));
    tar
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_is_atomic_and_rejected_while_the_volume_is_in_use() {
    let host = Host::new().await;
    host.run("echo one >/data/file; ln /data/file /data/too", with("db", "/data")).await;
    let one = exported(&host, "db").await;
    let import = async |tar: &[u8], replace| {
        let taken = host.runtime().import_volume("db", Box::new(std::io::Cursor::new(tar.to_vec())), replace).await;
        taken.map_err(|error| error.to_string())
    };
    let file = || fs::read_to_string(host.config.volumes_dir.join("db/data/file")).unwrap();
    host.run("echo two >/data/file", with("db", "/data")).await;
    assert!(import(&one, false).await.unwrap_err().contains("has data"));
    assert!(import(&one[..one.len() / 2], true).await.is_err());
    let mut damaged = one.clone();
    let header = one.chunks(512).rposition(|block| block[257..].starts_with(b"ustar")).unwrap();
    damaged[header * 512..][..512].fill(0);
    damaged[(header + 1) * 512] = 1;
    for tar in [damaged, one.repeat(2)] {
        assert!(import(&tar, true).await.unwrap_err().contains("data follows its end marker"));
    }
    assert_eq!(file(), "two\n", "a bad archive must not change the volume");
    let task = host.start("sleep 1000", with("db", "/data")).await;
    assert!(import(&one, true).await.unwrap_err().contains("is using volume"));
    host.runtime().remove(task).await.unwrap();
    import(&one, true).await.unwrap();
    assert_eq!(file(), "one\n");
    assert_eq!(host.run("stat -c %h /data/file; cat /data/too", with("db", "/data")).await.0, "2\none\n");
    // The replaced data and the failed import are deleted in the background.
    let left = || fs::read_dir(&host.config.volumes_dir).unwrap().count();
    while left() > 1 {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    assert!(host.runtime().import_volume("../x", Box::new(std::io::empty()), true).await.is_err());
}

/// An export must fail if its data is deleted or about to be replaced.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_fails_if_its_volume_is_removed_or_replaced() {
    let host = Host::new().await;
    host.run("head -c 2000000 /dev/urandom >/data/large", with("db", "/data")).await;
    let tar = exported(&host, "db").await;
    let import = |tar: Box<dyn std::io::Read + Send>| host.runtime().import_volume("db", tar, true);
    let said = async |mut export: Execution| {
        let mut tar = Vec::new();
        let (read, ended) = tokio::join!(export.output.read_to_end(&mut tar), export.ended);
        read.unwrap();
        ended.map_err(|error| error.to_string())
    };
    // The volume is larger than the pipe, so the export blocks partway through.
    let begun = host.runtime().export_volume("db").await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    import(Box::new(std::io::Cursor::new(tar))).await.unwrap();
    assert!(said(begun).await.unwrap_err().contains("removed or replaced"));

    let (reader, writer) = std::io::pipe().unwrap();
    let meanwhile = async {
        while !fs::read_dir(&host.config.volumes_dir)
            .unwrap()
            .any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with(".comes-"))
        {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        let refused = said(host.runtime().export_volume("db").await.unwrap()).await.unwrap_err();
        drop(writer);
        refused
    };
    let (broken, refused) = tokio::join!(import(Box::new(reader)), meanwhile);
    assert!(broken.is_err() && refused.contains("an import into the volume is in progress"), "{refused}");

    let begun = host.runtime().export_volume("db").await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    host.runtime().remove_volume("db", Deletion::ByName).await.unwrap();
    assert!(said(begun).await.is_err());
}

/// The sender may have disconnected silently, and the managers stop tracking the copy once this
/// node has deleted it.
#[tokio::test(flavor = "multi_thread")]
async fn removing_a_volume_discards_an_import_in_progress() {
    assert_cancels_import(async |host| host.runtime().remove_volume("db", Deletion::ByName).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_on_another_node_discards_the_first_import_of_a_volume() {
    assert_cancels_import(async |host| host.runtime().rename_volume("db", "db-replaced", true).await.unwrap()).await;
}

async fn assert_cancels_import(interrupt: impl AsyncFnOnce(&Host)) {
    let host = Host::new().await;
    host.run("echo one >/data/file", with("db", "/data")).await;
    let tar = exported(&host, "db").await;
    host.runtime().remove_volume("db", Deletion::ByName).await.unwrap();
    let (reader, mut writer) = std::io::pipe().unwrap();
    let comes = || {
        fs::read_dir(&host.config.volumes_dir).unwrap().flatten().any(|entry| entry.file_name().to_string_lossy().starts_with(".comes-"))
    };
    let meanwhile = async {
        writer.write_all(&tar[..100]).unwrap();
        while !comes() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        interrupt(&host).await;
        writer.write_all(&tar[100..]).unwrap();
        drop(writer);
    };
    let (taken, ()) = tokio::join!(host.runtime().import_volume("db", Box::new(reader), false), meanwhile);
    assert!(taken.unwrap_err().to_string().contains("restored or removed during the import"));
    assert!(!host.config.volumes_dir.join("db/data").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn image_declared_volumes_are_writable_and_removed_with_their_task() {
    let host = Host::new().await;
    fs::create_dir(host.dir.path().join("image/cache")).unwrap();
    let sealed = |spec: &mut TaskSpec| {
        spec.container.image = "busybox-with-volume".to_owned();
        spec.container.read_only = true;
    };
    let script =
        "echo a >/cache/a; cat /cache/a; { echo b >/b || echo sealed; mknod /cache/disk b 8 0; head -c 1 /cache/disk; } 2>/dev/null";
    for _ in 0..2 {
        let (text, _) = host.run(&format!("ls -A /cache; {script}"), sealed).await;
        assert_eq!(text, "a\nsealed\n", "no data from another task is visible, and devices are unusable");
    }
    assert_eq!(fs::read_dir(&host.config.volumes_dir).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn image_symlinks_cannot_populate_a_volume_with_host_files() {
    let host = Host::new().await;
    let (image, canary) = (host.dir.path().join("image"), host.dir.path().join("canary"));
    fs::create_dir(&canary).unwrap();
    fs::write(canary.join("secret"), "of the host").unwrap();
    symlink(&canary, image.join("out")).unwrap();
    symlink(format!("/../../../..{}", canary.display()), image.join("up")).unwrap();
    for target in ["/out", "/up"] {
        // It does not matter here whether the mount succeeds.
        let task = host.prepare("true", with("stolen", if target == "/out" { "/out" } else { "/up" })).await;
        let _ = host.runtime().start(task, &[]).await;
        host.runtime().remove(task).await.unwrap();
        let found = fs::read_dir(host.config.volumes_dir.join("stolen/data")).map_or(0, Iterator::count);
        assert_eq!(found, 0, "{target} led to the host");
        host.runtime().remove_volume("stolen", Deletion::ByName).await.unwrap();
    }
}
