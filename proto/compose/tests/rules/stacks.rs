//! Tests of how local files next to a Compose file are converted.

use cluster_compose::stack::{LocalEntry, LocalFiles, MAX_UPLOAD_BYTES, Stack, stack};
use cluster_compose::{Diagnostics, load};
use cluster_types::{FileMount, MountKind};

use super::{Files, request};

/// A fake machine on which `*.conf` are files, `data` and `*.d` are directories, and nothing else
/// exists.
struct Host;

impl LocalFiles for Host {
    fn read_entry(&self, path: &str) -> Result<LocalEntry, String> {
        Ok(match path.rsplit('/').next().unwrap_or_default() {
            name if name.ends_with(".conf") => LocalEntry::File(b"x".to_vec(), false),
            name if name == "data" || name.ends_with(".d") => LocalEntry::Directory,
            _ => LocalEntry::Missing,
        })
    }

    fn tar_directory(&self, directory: &str, is_plain: bool) -> Result<Vec<u8>, String> {
        let size = if directory.ends_with("large.d") { MAX_UPLOAD_BYTES / 4 } else { 10 };
        Ok(vec![u8::from(is_plain); size])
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
    let values: Vec<_> = shop.values.iter().map(|value| (value.name.as_str(), value.volume.as_deref(), value.data[0])).collect();
    assert_eq!(values, [("shop_data.tar", Some("shop_data.folder"), 0)]);
}

/// Docker would create a directory in its place, which the program then finds instead of its file.
#[test]
fn a_missing_bind_mounted_file_is_reported_with_its_source_location() {
    for mount in ["./nginx.cnf:/etc/nginx/nginx.conf:ro", "./app.sqlite:/data/app.sqlite"] {
        let problems = shop(&[mount]).unwrap_err().to_string();
        assert!(problems.contains("does not exist") && problems.contains("shop/compose.yaml:3"), "{problems}");
    }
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
