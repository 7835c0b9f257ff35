//! Compares small builds in real containers with the results of Docker's builder: the image
//! configuration, the history and the files in each layer.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::collections::BTreeSet;
use std::fs;
use std::io::Cursor;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use cluster_build::{BuildConcurrency, BuildRequest, Builder};
use cluster_dockerfile::{IgnorePatterns, Options};
use cluster_image::{Image, ImageStore};
use cluster_runtime::ShimCommand;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::mpsc;

/// The modification time of all context files.
const TIME: u64 = 1_000_000_000;

fn busybox() -> PathBuf {
    ["/bin/busybox", "/usr/bin/busybox"].map(PathBuf::from).into_iter().find(|path| path.exists()).unwrap()
}

/// Imports the base image that the cases use.
async fn import_base(images: &ImageStore) {
    let mut layer = tar::Builder::new(Vec::new());
    let add = |layer: &mut tar::Builder<Vec<u8>>, path: &str, mode: u32, kind: tar::EntryType, content: &[u8]| {
        let mut header = tar::Header::new_ustar();
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1);
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        layer.append_data(&mut header, path, content).unwrap();
    };
    for (path, mode) in [
        ("bin", 0o755),
        ("dev", 0o755),
        ("etc", 0o755),
        ("home", 0o755),
        ("home/app", 0o755),
        ("proc", 0o755),
        ("root", 0o755),
        ("run", 0o755),
        ("srv", 0o755),
        ("sys", 0o755),
        ("tmp", 0o1777),
        ("usr", 0o755),
        ("usr/bin", 0o755),
    ] {
        add(&mut layer, path, mode, tar::EntryType::Directory, &[]);
    }
    let accounts = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:1001:app:/home/app:/bin/sh\n";
    for (path, text) in [
        ("etc/passwd", accounts),
        ("etc/group", "root:x:0:\napp:x:1001:\nstaff:x:50:app\n"),
        ("etc/hosts", ""),
        ("etc/hostname", ""),
        ("etc/resolv.conf", ""),
    ] {
        add(&mut layer, path, 0o644, tar::EntryType::Regular, text.as_bytes());
    }
    add(&mut layer, "bin/busybox", 0o755, tar::EntryType::Regular, &fs::read(busybox()).unwrap());
    let applets = std::process::Command::new(busybox()).arg("--list").output().unwrap().stdout;
    for name in String::from_utf8(applets).unwrap().lines().filter(|name| *name != "busybox") {
        let mut header = tar::Header::new_ustar();
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1);
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_mode(0o777);
        header.set_size(0);
        layer.append_link(&mut header, format!("bin/{name}"), "busybox").unwrap();
    }
    let layer = layer.into_inner().unwrap();
    let digest = images_digest(&layer);
    let settings = json!({ "Env": ["PATH=/bin:/usr/bin", "FROMBASE=1"], "Cmd": ["/bin/sh", "-l"], "WorkingDir": "/srv" });
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let config =
        json!({ "architecture": architecture, "os": "linux", "config": settings, "rootfs": { "type": "layers", "diff_ids": [digest] } });
    let manifest = json!([{ "Config": "config.json", "RepoTags": ["base:latest"], "Layers": ["layer.tar"] }]);
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in
        [("config.json", config.to_string().into_bytes()), ("manifest.json", manifest.to_string().into_bytes()), ("layer.tar", layer)]
    {
        add(&mut archive, name, 0o644, tar::EntryType::Regular, &content);
    }
    images.import(Cursor::new(archive.into_inner().unwrap()), None).await.unwrap();
}

fn images_digest(bytes: &[u8]) -> String {
    let mut child =
        std::process::Command::new("sha256sum").stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped()).spawn().unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), bytes).unwrap();
    let said = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
    format!("sha256:{}", said.split(' ').next().unwrap())
}

/// Creates a case's build context, without the files that its `.dockerignore` excludes.
fn context(case: &Value) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("Dockerfile"), case["dockerfile"].as_str().unwrap()).unwrap();
    let files = case["context"].as_object().cloned().unwrap_or_default();
    let (mut directories, mut links) = (Vec::new(), Vec::new());
    for (name, what) in &files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        if let Some(text) = what["text"].as_str() {
            fs::write(&path, text).unwrap();
        } else if let Some(link) = what["link"].as_str() {
            symlink(link, &path).unwrap();
            continue;
        } else if let Some(first) = what["hard"].as_str() {
            links.push((directory.path().join(first), path));
            continue;
        } else if what["dir"].as_bool() == Some(true) {
            fs::create_dir_all(&path).unwrap();
            directories.push((path, what));
            continue;
        } else if let Some(text) = what["gztext"].as_str() {
            fs::write(&path, gzip(text.as_bytes())).unwrap();
        } else {
            let tar = archive(what["tar"].as_object().unwrap());
            fs::write(&path, if what["gz"] == json!(true) { gzip(&tar) } else { tar }).unwrap();
        }
        apply_metadata(&path, what);
    }
    links.into_iter().for_each(|(first, path)| fs::hard_link(first, path).unwrap());
    directories.into_iter().for_each(|(path, what)| apply_metadata(&path, what));
    let ignored = IgnorePatterns::parse(&fs::read_to_string(directory.path().join(".dockerignore")).unwrap_or_default());
    for path in below(directory.path(), "") {
        let whole = directory.path().join(&path);
        if ignored.is_ignored(&path) && !(whole.is_dir() && ignored.may_include_below(&path)) && whole.symlink_metadata().is_ok() {
            let _ = if whole.is_dir() { fs::remove_dir_all(whole) } else { fs::remove_file(whole) };
        }
    }
    directory
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut packed, bytes).unwrap();
    packed.finish().unwrap()
}

/// Builds a tar archive of files and symlinks.
fn archive(members: &serde_json::Map<String, Value>) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (path, what) in members {
        let mut header = tar::Header::new_ustar();
        header.set_mode(u32::try_from(what["mode"].as_u64().unwrap_or(0o644)).unwrap());
        header.set_uid(what["uid"].as_u64().unwrap_or(0));
        header.set_gid(what["gid"].as_u64().unwrap_or(0));
        header.set_mtime(TIME);
        header.set_size(0);
        if let Some(link) = what["link"].as_str() {
            header.set_entry_type(tar::EntryType::Symlink);
            tar.append_link(&mut header, path, link).unwrap();
            continue;
        }
        let text = what["text"].as_str().unwrap();
        header.set_size(text.len() as u64);
        tar.append_data(&mut header, path, text.as_bytes()).unwrap();
    }
    tar.into_inner().unwrap()
}

fn apply_metadata(path: &Path, what: &Value) {
    fs::File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(TIME)).unwrap();
    let id = |key: &str| Some(u32::try_from(what[key].as_u64().unwrap_or(0)).unwrap());
    chown(path, id("uid"), id("gid")).unwrap();
    if let Some(mode) = what["mode"].as_u64() {
        fs::set_permissions(path, fs::Permissions::from_mode(u32::try_from(mode).unwrap())).unwrap();
    }
}

fn below(directory: &Path, from: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory.join(from)).unwrap() {
        let entry = entry.unwrap();
        let path = Path::new(from).join(entry.file_name()).to_str().unwrap().to_owned();
        found.push(path.clone());
        if entry.file_type().unwrap().is_dir() {
            found.extend(below(directory, &path));
        }
    }
    found.sort();
    found
}

/// Lists a layer's entries in the format of the golden cases, without times.
fn entries(layer: &Path) -> BTreeSet<String> {
    let mut names = std::collections::BTreeMap::new();
    let entry = |path: &String| {
        let what = fs::symlink_metadata(layer.join(path)).unwrap();
        let (kind, owner) = (what.file_type(), format!("{:o} {}:{} /{path}", what.mode() & 0o7777, what.uid(), what.gid()));
        if kind.is_char_device() && what.rdev() == 0 {
            let (directory, name) = path.rsplit_once('/').map_or(("", path.as_str()), |(directory, name)| (directory, name));
            return format!("f 0 0:0 {}/.wh.{name} \"\"", if directory.is_empty() { String::new() } else { format!("/{directory}") });
        }
        if what.nlink() > 1
            && !kind.is_dir()
            && let Some(first) = names.insert(what.ino(), path.clone())
        {
            names.insert(what.ino(), first.clone());
            return format!("h {owner} -> {first}");
        }
        match () {
            () if kind.is_dir() => format!("d {owner}"),
            () if kind.is_symlink() => format!("l {owner} -> {}", fs::read_link(layer.join(path)).unwrap().display()),
            () if kind.is_fifo() => format!("p {owner}"),
            () if kind.is_char_device() || kind.is_block_device() => {
                let kind = if kind.is_block_device() { "b" } else { "c" };
                format!("{kind} {owner} {}:{}", rustix::fs::major(what.rdev()), rustix::fs::minor(what.rdev()))
            }
            () => match fs::read_to_string(layer.join(path)) {
                Ok(text) if text.len() <= 4096 && !text.contains('\0') => format!("f {owner} {}", json!(text)),
                // The content of large or binary files is not compared.
                _ => format!("f {owner} <big>"),
            },
        }
    };
    below(layer, "").iter().map(entry).collect()
}

/// Removes the directories that only serve as parents of other entries.
fn plain(entries: impl IntoIterator<Item = String>) -> BTreeSet<String> {
    let entries: Vec<String> = entries.into_iter().collect();
    let leads = |entry: &String| {
        let path = entry.splitn(4, ' ').nth(3).unwrap_or_default().to_owned() + "/";
        entry.starts_with("d ") && entries.iter().any(|other| other.splitn(4, ' ').nth(3).is_some_and(|below| below.starts_with(&path)))
    };
    entries.iter().filter(|entry| !leads(entry)).cloned().collect()
}

fn expected(layer: &Value) -> Vec<String> {
    let plain = |entry: &Value| {
        let text = entry.as_str().unwrap();
        let (head, content) = text.split_once(" \"").map_or((text, None), |(head, content)| (head, Some(content)));
        let words: Vec<&str> = head.split(' ').filter(|word| !word.starts_with('@')).collect();
        let head = words.join(" ").split(" <").next().unwrap().to_owned();
        match content {
            Some(content) => format!("{head} \"{content}"),
            None if text.contains(" <") => format!("{head} <big>"),
            None => head,
        }
    };
    layer.as_array().unwrap().iter().map(plain).collect()
}

/// Returns an image's configuration and history.
fn config_and_history(config: &Value) -> (Value, Vec<String>) {
    let mut settings = config["config"].clone();
    settings.as_object_mut().unwrap().retain(|_, value| *value != json!([]));
    let entry = |entry: &Value| {
        format!("{}{}", entry["created_by"].as_str().unwrap(), if entry["empty_layer"] == json!(true) { " [empty]" } else { "" })
    };
    (settings, config["history"].as_array().into_iter().flatten().map(entry).collect())
}

fn compare_config(case: &Value, image: &Image, store: &Path) -> Vec<String> {
    let config = fs::read(store.join("blobs/sha256").join(image.id.trim_start_matches("sha256:"))).unwrap();
    let (settings, history) = config_and_history(&serde_json::from_slice(&config).unwrap());
    let mut wanted = case["config"].clone();
    // This field only matters on Windows.
    wanted.as_object_mut().unwrap().remove("ArgsEscaped");
    let pairs = [(settings, wanted), (json!(history), case["history"].clone())];
    pairs
        .into_iter()
        .filter(|(found, wanted)| found != wanted)
        .map(|(found, wanted)| format!("  expected (Docker): {wanted}\n  actual: {found}"))
        .collect()
}

/// Reports files whose modification time Docker preserves but this builder does not.
fn compare_times(layer: &Value, directory: &Path) -> Vec<String> {
    let kept = |entry: &Value| {
        let entry = entry.as_str().unwrap();
        let (head, _) = entry.split_once(" @kept").filter(|_| entry.starts_with("f "))?;
        let path = head.splitn(4, ' ').nth(3).unwrap();
        let time = fs::symlink_metadata(directory.join(path.trim_start_matches('/'))).ok()?.mtime();
        (time != TIME.cast_signed()).then(|| format!("  {path} has another time: {time}"))
    };
    layer.as_array().unwrap().iter().filter_map(kept).collect()
}

fn compare(case: &Value, image: &Image) -> Vec<String> {
    let mut layers: Vec<&Value> = case["layers"].as_array().unwrap().iter().filter(|layer| **layer != json!("base")).collect();
    // An overlay contains a repeated layer only once.
    layers.dedup_by_key(|layer| plain(expected(layer)));
    let found = &image.layers[image.layers.len().saturating_sub(layers.len())..];
    let differs = |(layer, path): (&&Value, &PathBuf)| {
        let (mut wanted, found) = (plain(expected(layer)), plain(entries(path)));
        // An opaque directory has no whiteouts on disk. They appear only in the tar from which the
        // digest is computed.
        wanted.retain(|entry| !entry.contains("/.wh.") || found.iter().any(|other| other.contains("/.wh.")));
        (wanted != found).then(|| {
            let only = |one: &BTreeSet<String>, other: &BTreeSet<String>| one.difference(other).cloned().collect::<Vec<_>>().join(", ");
            format!("  only in Docker's layer: {}\n  only in this layer: {}", only(&wanted, &found), only(&found, &wanted))
        })
    };
    let times = layers.iter().zip(found).flat_map(|(layer, path)| compare_times(layer, path));
    layers.iter().zip(found).filter_map(differs).chain(times).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn layers_contain_the_same_files_as_docker_builds() {
    let directory = tempfile::tempdir().unwrap();
    let store = directory.path().join("images");
    let images = ImageStore::open(&store).unwrap();
    import_base(&images).await;
    let shim = ShimCommand {
        program: std::env::var_os("CLUSTER_BIN").map_or_else(|| PathBuf::from("/proc/self/exe"), PathBuf::from),
        args: vec!["shim".into()],
    };
    let builder = Builder { images, shim, tag: format!("g{}", std::process::id()), turns: BuildConcurrency::default() };
    let cases: Vec<Value> =
        include_str!("../../../../proto/dockerfile/tests/golden.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let (mut wrong, mut same) = (Vec::new(), 0);
    for case in &cases {
        let name = case["name"].as_str().unwrap();
        let arguments = case["args"].as_object().into_iter().flatten();
        let options = Options {
            arguments: arguments.map(|(name, value)| (name.clone(), value.as_str().unwrap().to_owned())).collect(),
            target: case["target"].as_str().map(str::to_owned),
            architecture: "amd64".to_owned(),
            ..Options::default()
        };
        let context = context(case);
        let order = BuildRequest {
            recipe: case["dockerfile"].as_str().unwrap().to_owned(),
            context: vec![context.path().to_owned()],
            options,
            secrets: case["secrets"]
                .as_object()
                .into_iter()
                .flatten()
                .map(|(id, text)| (id.clone(), text.as_str().unwrap().as_bytes().to_vec().into()))
                .collect(),
            ..BuildRequest::default()
        };
        let (say, mut said) = mpsc::channel(16);
        let listen = tokio::spawn(async move { while said.recv().await.is_some() {} });
        match (builder.build(&order, say).await, &case["error"]) {
            (Ok(image), Value::Null) => match [compare_config(case, &image, &store), compare(case, &image)].concat() {
                found if found.is_empty() => same += 1,
                found => wrong.push(format!("{name}:\n{}", found.join("\n"))),
            },
            (Err(_), Value::String(_)) => same += 1,
            (Ok(_), error) => wrong.push(format!("{name}: expected this error, but the build succeeded: {error}")),
            (Err(error), _) => wrong.push(format!("{name}: {error}")),
        }
        listen.await.unwrap();
    }

    assert!(wrong.is_empty(), "{} are the same, {} differ:\n{}", same, wrong.len(), wrong.join("\n"));
}
