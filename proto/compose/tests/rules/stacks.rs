//! Tests of how local files next to a Compose file are converted.

use cluster_compose::stack::{LocalEntry, LocalFiles, LocalTree, MAX_UPLOAD_BYTES, Stack, stack};
use cluster_compose::{Diagnostics, load};
use cluster_types::{FileMount, MountKind, UploadStorage};

use super::{Files, request};

/// A fake machine on which `*.conf` are files, `data` and `*.d` are directories, and nothing else
/// exists.
struct Host;

impl LocalFiles for Host {
    fn read_entry(&self, path: &str) -> Result<LocalEntry, String> {
        Ok(match path.rsplit('/').next().unwrap_or_default() {
            name if name.ends_with(".conf") => LocalEntry::File(b"x".to_vec()),
            name if name == "data" || name.ends_with(".d") => LocalEntry::Directory,
            _ => LocalEntry::Missing,
        })
    }

    fn read_tree(&self, path: &str) -> Result<Option<LocalTree>, String> {
        let entry = self.read_entry(path)?;
        let size = if path.contains("large.") { MAX_UPLOAD_BYTES / 4 } else { 10 };
        let (is_file, data) = (matches!(entry, LocalEntry::File(_)), (!path.contains("huge.")).then(|| vec![0; size]));
        Ok((entry != LocalEntry::Missing).then(|| LocalTree { is_file, digest: "0".to_owned(), mode: 0o640, owner: (7, 8), data }))
    }
}

/// Converts a stack named `shop`, with one service per mount.
fn shop(mounts: &[&str]) -> Result<Stack, Diagnostics> {
    let service = |(number, mount): (usize, &&str)| format!("  s{number}: {{image: x, volumes: [\"{mount}\"]}}\n");
    let text: String = mounts.iter().enumerate().map(service).collect();
    let loaded = load(&request(&["shop/compose.yaml"]), &Files::new(&[("shop/compose.yaml", &format!("name: shop\nservices:\n{text}"))]));
    stack(&loaded.unwrap(), &Host)
}

/// Summarizes a service's mount: its type, the volume's name, and the configs that back it.
fn describe_mount(stack: &Stack, place: usize) -> String {
    let container = &stack.services[place].spec.task.container;
    let value = |value: &FileMount| format!("{}{}", if value.fills { "<" } else { "=" }, value.name);
    let values: Vec<String> = container.values.iter().map(value).collect();
    let mount = container.mounts.first().map(|mount| match &mount.kind {
        MountKind::Volume(volume) => format!("volume {}{}", volume.name, if mount.read_only { " ro" } else { "" }),
        other => format!("{other:?}"),
    });
    format!("{} {}", mount.unwrap_or_default(), values.join(" ")).trim().to_owned()
}

#[test]
fn local_files_are_uploaded_and_writable_directories_become_volumes() {
    for (mount, becomes) in [
        ("./web.conf:/etc/web.conf", "=shop_s0_web.conf"),
        ("../web.conf:/etc/web.conf:ro", "=shop_s0_.._web.conf"),
        ("./conf.d:/etc/conf.d:ro", "volume  ro <shop_conf.d.tar"),
        ("./data:/var/lib/x", "volume shop_data.folder <shop_data.tar"),
        ("../data:/var/lib/x", "volume shop_.._data.folder <shop_.._data.tar"),
        ("./new:/var/lib/x", "volume shop_new.folder"),
        ("./large.d:/x", "volume shop_large.d.folder <shop_large.d.tar <shop_large.d.tar.2 <shop_large.d.tar.3"),
        ("/srv/data:/x", "Bind { source: \"/srv/data\" }"),
    ] {
        assert_eq!(describe_mount(&shop(&[mount]).unwrap(), 0), becomes, "{mount}");
    }
}

#[test]
fn a_directory_with_a_writable_mount_becomes_one_volume_for_all_its_mounts() {
    let shop = shop(&["./data:/var/lib/x", "./data:/srv:ro"]).unwrap();
    let seen = [describe_mount(&shop, 0), describe_mount(&shop, 1)];
    assert_eq!(seen, ["volume shop_data.folder <shop_data.tar", "volume shop_data.folder ro <shop_data.tar"]);
    assert_eq!(shop.values.iter().map(|value| value.name.as_str()).collect::<Vec<_>>(), ["shop_data.tar"]);
}

fn storage(mounts: &[&str]) -> Vec<String> {
    let describe = |(target, upload): (&String, &cluster_types::Upload)| match &upload.storage {
        UploadStorage::Nested { directory, subpath } => format!("{target}: {subpath} in {directory}"),
        other => format!("{target}: {other:?}"),
    };
    shop(mounts).unwrap().services.iter().flat_map(|service| service.spec.task.container.uploads().map(describe)).collect()
}

#[test]
fn mounts_of_nested_paths_show_the_same_files() {
    let inside = ["./data:/a", "./data/x.d:/b:ro", "./data/x.d/y.conf:/c", "./data.d:/d:ro"];
    assert_eq!(storage(&inside), ["/a: Shared", "/b: x.d in data", "/c: x.d/y.conf in data", "/d: Private"]);
    assert_eq!(storage(&["./data:/a:ro", "./data/new:/b"]), ["/a: Private", "/a/new: Shared", "/b: Shared"]);
    assert_eq!(storage(&["./data:/a:ro", "./data/x.d:/b:ro"]), ["/a: Private", "/b: Private"]);
}

#[test]
fn a_writable_file_ties_services_together_only_if_one_reads_what_another_writes() {
    assert_eq!(storage(&["./a.conf:/a", "./a.conf:/b"]), ["/a: PerNode", "/b: PerNode"]);
    assert_eq!(storage(&["./a.conf:/a", "./a.conf:/b:ro"]), ["/a: Shared", "/b: Shared"]);
    let shop = shop(&["./a.conf:/a:ro"]).unwrap();
    let container = &shop.services[0].spec.task.container;
    assert_eq!((container.uploads().count(), container.values[0].mode, container.values[0].uid), (0, 0o640, 7));
}

#[test]
fn large_files_and_directories_travel_as_images() {
    let shop = shop(&["./huge.d:/a:ro", "./large.conf:/b", "./large.d:/c"]).unwrap();
    assert_eq!(shop.upload_images.keys().collect::<Vec<_>>(), ["shop-files:shop_huge.d", "shop-files:shop_large.conf"]);
    assert_eq!(shop.values.len(), 3, "only the third mount needs configs");
}

#[test]
fn a_missing_file_becomes_a_directory_with_a_warning() {
    let notes = shop(&["./app.pem:/certs/app.pem:ro"]).unwrap().notes;
    assert!(notes.len() == 1 && notes[0].what.contains("does not exist") && notes[0].help.is_some(), "{notes:?}");
}

#[test]
fn two_paths_never_share_a_volume_by_their_names() {
    let problems = shop(&["./a/b:/x", "./a_b:/x"]).unwrap_err().to_string();
    assert!(problems.contains("would both be stored as shop_a_b") && problems.contains("shop/compose.yaml:4"), "{problems}");
}

/// Build secrets are read locally and keyed by their target. A secret that only builds use is not
/// stored in the cluster.
#[test]
fn build_only_secrets_are_not_created_as_cluster_secrets() {
    let text = "name: shop\n\
                services:\n  \
                  a: {build: {context: ., secrets: [token, {source: both, target: other}]}, secrets: [both]}\n\
                secrets: {token: {file: ./token.conf}, both: {environment: BOTH}}\n";
    let files = Files::new(&[("shop/compose.yaml", text)]);
    let mut asked = request(&["shop/compose.yaml"]);
    asked.variables.insert("BOTH".to_owned(), "b".to_owned());
    let shop = stack(&load(&asked, &files).unwrap(), &Host).unwrap();
    let build = shop.services[0].build.clone().unwrap();
    assert_eq!(build.secrets, [("other".to_owned(), b"b".to_vec()), ("token".to_owned(), b"x".to_vec())].into());
    assert_eq!(shop.values.iter().map(|value| value.name.as_str()).collect::<Vec<_>>(), ["shop_both"]);

    let text = "services: {a: {build: {context: ., secrets: [token, gone]}}}\nsecrets: {token: {external: true}, gone: {file: ./gone}}\n";
    let loaded = load(&request(&["shop/compose.yaml"]), &Files::new(&[("shop/compose.yaml", text)])).unwrap();
    let problems = stack(&loaded, &Host).unwrap_err().to_string();
    assert!(problems.contains("the secret token cannot be used in a build") && problems.contains("file not found"), "{problems}");
}

#[test]
fn the_number_of_local_paths_is_limited() {
    let mounts: Vec<String> = (0..1_001).map(|number| format!("./{number}:/x")).collect();
    let problems = shop(&mounts.iter().map(String::as_str).collect::<Vec<_>>()).unwrap_err().0;
    assert!(problems.len() == 1 && problems[0].what.contains("more than 1000 local paths"), "{problems:?}");
}
