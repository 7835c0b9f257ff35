//! Tests individual build steps in real containers.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use cluster_build::{BuildConcurrency, BuildError, BuildRequest, Builder, ProgressEvent, ProgressKind, RunSettings};
use cluster_dockerfile::{Network, Options};
use cluster_image::{Image, ImageStore};
use cluster_runtime::ShimCommand;
use cluster_types::{Limits, Ulimit};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use tokio::sync::mpsc;

/// The start of every Dockerfile, which installs busybox and its applets.
const BASE_STAGE: &str = "FROM scratch AS base\nCOPY busybox /bin/busybox\nRUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]\n";

/// A builder with one context directory.
struct Host {
    context: TempDir,
    _store: TempDir,
    builder: Builder,
}

impl Host {
    fn new(name: &str) -> Self {
        let (context, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let busybox = ["/bin/busybox", "/usr/bin/busybox"].map(Path::new).into_iter().find(|path| path.exists()).unwrap();
        fs::copy(busybox, context.path().join("busybox")).unwrap();
        let program = std::env::var_os("CLUSTER_BIN").map_or_else(|| PathBuf::from("/proc/self/exe"), PathBuf::from);
        let shim = ShimCommand { program, args: vec!["shim".into()] };
        let images = ImageStore::open(store.path()).unwrap();
        Self {
            context,
            _store: store,
            builder: Builder { images, shim, tag: format!("{name}{}", std::process::id()), turns: BuildConcurrency::default() },
        }
    }

    /// Returns a request that runs `steps` after [`BASE_STAGE`].
    fn order(&self, steps: &str) -> BuildRequest {
        BuildRequest {
            recipe: format!("{BASE_STAGE}{steps}"),
            context: vec![self.context.path().to_owned()],
            options: Options { architecture: "amd64".to_owned(), ..Options::default() },
            ..BuildRequest::default()
        }
    }

    async fn build(&self, steps: &str, secrets: &[(&str, &str)]) -> (Result<Image, BuildError>, String) {
        let secrets = secrets.iter().map(|(name, text)| ((*name).to_owned(), text.as_bytes().to_vec().into()));
        self.run_build(BuildRequest { secrets: secrets.collect(), ..self.order(steps) }).await
    }

    /// Runs a build and returns its result and output.
    async fn run_build(&self, order: BuildRequest) -> (Result<Image, BuildError>, String) {
        let (say, mut said) = mpsc::channel::<ProgressEvent>(16);
        let listen = async {
            let mut all = String::new();
            while let Some(event) = said.recv().await {
                match event.what {
                    ProgressKind::Line(line) => all += &format!("{line}\n"),
                    ProgressKind::ErrorLine(line) => all += &format!("stderr: {line}\n"),
                    _ => {}
                }
            }
            all
        };
        tokio::join!(self.builder.build(&order, say), listen)
    }

    /// Builds `steps` and returns the files that they created, with their contents.
    async fn built_files(&self, steps: &str, secrets: &[(&str, &str)]) -> BTreeMap<String, String> {
        let (built, said) = self.build(steps, secrets).await;
        let image = built.unwrap_or_else(|error| panic!("{error}\n{said}"));
        // Skip the two layers of the base stage.
        image.layers[2..].iter().flat_map(|layer| below(layer, "")).collect()
    }
}

fn below(directory: &Path, from: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory.join(from)).unwrap() {
        let entry = entry.unwrap();
        let path = format!("{from}/{}", entry.file_name().to_str().unwrap()).trim_start_matches('/').to_owned();
        if entry.file_type().unwrap().is_dir() {
            found.push((path.clone(), "folder".to_owned()));
            found.extend(below(directory, &path));
        } else {
            found.push((path, String::from_utf8_lossy(&fs::read(entry.path()).unwrap()).into_owned()));
        }
    }
    found
}

fn files<const N: usize>(files: [(&str, &str); N]) -> BTreeMap<String, String> {
    files.map(|(path, text)| (path.to_owned(), text.to_owned())).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cache_mount_persists_across_builds_and_is_not_in_any_layer() {
    let host = Host::new("sa");
    let count = "RUN --mount=type=cache,target=/srv/.cache/count,id=c,sharing=locked echo 1 >> /srv/.cache/count/n && cat /srv/.cache/count/n > /n\n";
    assert_eq!(host.built_files(count, &[]).await, files([("n", "1\n")]));
    assert_eq!(host.built_files(&format!("ENV A=1\n{count}"), &[]).await, files([("n", "1\n1\n")]));
    let private = "RUN --mount=type=cache,target=/c,id=c,sharing=private ls /c > /n\n";
    assert_eq!(host.built_files(private, &[]).await, files([("n", "")]));
    let filled =
        "FROM base AS a\nRUN mkdir /a && echo 5 > /a/b\nFROM base\nRUN --mount=type=cache,target=/c,from=a,source=/a cat /c/b > /n\n";
    assert_eq!(host.built_files(filled, &[]).await, files([("n", "5\n")]));
}

/// The commands would deadlock if they locked their caches in the order written.
#[tokio::test(flavor = "multi_thread")]
async fn commands_locking_the_same_caches_in_opposite_order_do_not_deadlock() {
    let host = Host::new("sb");
    let mounts = ["a", "b"].map(|id| format!("--mount=type=cache,target=/{id},sharing=locked "));
    let step = |mounts: String| {
        format!("RUN {mounts} for i in 1 2 3; do ! test -e /a/x && touch /a/x /b/x && sleep 0.02 && rm /a/x /b/x || exit 1; done\n")
    };
    let (one, other) = (step(mounts.concat()).repeat(5), step(mounts.iter().rev().cloned().collect()).repeat(5));
    let (one, other) = tokio::join!(host.build(&one, &[]), host.build(&other, &[]));
    one.0.unwrap();
    other.0.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_is_mounted_as_requested_and_does_not_leak_into_logs_or_the_image() {
    let host = Host::new("sc");
    let secret = ("token", "correct horse\nbattery\n");
    let steps = "RUN --mount=type=secret,id=token,required --mount=type=secret,id=token,env=T --mount=type=secret,id=other \
                 cat /run/secrets/token; test \"$(echo \"$T\")\" = \"$(cat /run/secrets/token)\" && ls /run/secrets | wc -l > /n\n";
    let (built, _) = host.build(steps, &[]).await;
    assert!(built.unwrap_err().to_string().contains("build with --secret id=token"));
    let (built, said) = host.build(steps, &[secret]).await;
    let image = built.unwrap();
    assert_eq!(below(image.layers.last().unwrap(), ""), [("n".to_owned(), "1\n".to_owned())]);
    assert!(said.contains("***") && !said.contains("horse") && !said.contains("battery"), "{said}");
    // The secret appears neither in the image configuration nor anywhere else in the store.
    let found = std::process::Command::new("grep").args(["-r", "correct horse"]).arg(host._store.path()).output().unwrap();
    assert_eq!(String::from_utf8(found.stdout).unwrap(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_to_bind_mounts_are_discarded() {
    let host = Host::new("sd");
    fs::write(host.context.path().join("f"), "f\n").unwrap();
    let steps = "RUN --mount=source=f,target=/etc/x/f,rw --mount=target=/w,rw --mount=type=tmpfs,target=/w/t,size=64k \
                 cat /etc/x/f > /n && echo 2 > /w/f && cp /bin/busybox /w/t || cat /w/f >> /n\n";
    assert_eq!(host.built_files(steps, &[]).await, files([("n", "f\n2\n")]));
    assert_eq!(fs::read_to_string(host.context.path().join("f")).unwrap(), "f\n");
    // A symlink in the context cannot escape it.
    std::os::unix::fs::symlink("/etc/passwd", host.context.path().join("l")).unwrap();
    let (built, _) = host.build("RUN --mount=source=l,target=/l cat /l\n", &[]).await;
    assert!(built.is_err());
}

fn run(program: &str, arguments: &[&str], directory: &Path) {
    let ended = std::process::Command::new(program).args(arguments).current_dir(directory).output().unwrap();
    assert!(ended.status.success(), "{program}: {}", String::from_utf8_lossy(&ended.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn archives_are_extracted_in_every_supported_compression_format() {
    let host = Host::new("se");
    let context = host.context.path();
    fs::create_dir(context.join("d")).unwrap();
    fs::write(context.join("d/f"), "f\n").unwrap();
    run("tar", &["-C", "d", "-cf", "a", "f"], context);
    for (program, name) in [("gzip", "gz"), ("bzip2", "bz"), ("xz", "x"), ("zstd", "zst")] {
        run("sh", &["-c", &format!("{program} -c a > {name}")], context);
    }
    let steps = "ADD a /a\nADD gz /gz\nADD bz /bz\nADD x /x\nADD zst /zst\nADD --unpack=false --chmod=600 d/f gz /plain/\nRUN head -c 2 /plain/gz | od -An -tx1 > /magic\n";
    let mut made = host.built_files(steps, &[]).await;
    made.retain(|path, text| text != "folder" && path != "plain/gz");
    let f = |path| (path, "f\n");
    assert_eq!(made, files([f("a/f"), f("gz/f"), f("bz/f"), f("x/f"), f("zst/f"), f("plain/f"), ("magic", " 1f 8b\n")]));
}

/// Archives that try to escape the destination through a symlink or a `..` path.
#[tokio::test(flavor = "multi_thread")]
async fn malicious_archives_cannot_escape_the_destination() {
    let host = Host::new("sf");
    let out = tempfile::tempdir().unwrap();
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(0);
    header.set_mode(0o777);
    tar.append_link(&mut header, "l", out.path()).unwrap();
    let mut header = tar::Header::new_gnu();
    header.set_size(2);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    tar.append_data(&mut header, "l/owned", &b"x\n"[..]).unwrap();
    fs::write(host.context.path().join("a.tar"), tar.into_inner().unwrap()).unwrap();
    let (built, _) = host.build("ADD a.tar /t/\n", &[]).await;
    assert_eq!(fs::read_dir(out.path()).unwrap().count(), 0);
    assert!(built.is_err());

    let mut header = tar::Header::new_gnu();
    header.as_old_mut().name[..4].copy_from_slice(b"../e");
    header.set_size(0);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_cksum();
    let mut tar = tar::Builder::new(Vec::new());
    tar.append(&header, std::io::empty()).unwrap();
    fs::write(host.context.path().join("a.tar"), tar.into_inner().unwrap()).unwrap();
    let (built, _) = host.build("ADD a.tar /t/\n", &[]).await;
    assert!(built.unwrap_err().to_string().contains("outside the destination directory"));
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_supports_exclude_and_parents_and_invalid_steps_are_rejected() {
    let host = Host::new("sg");
    for (path, text) in [("p/a/one.log", "1"), ("p/a/one.txt", "2"), ("p/b/c/two.txt", "3"), ("p/b/keep.log", "4")] {
        let path = host.context.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let steps = "COPY --exclude=**/*.log --exclude=!b/keep.log p /x/\nCOPY --parents p/./*/*.txt /y/\n";
    let mut made = host.built_files(steps, &[]).await;
    made.retain(|_, text| text != "folder");
    assert_eq!(made, files([("x/a/one.txt", "2"), ("x/b/c/two.txt", "3"), ("x/b/keep.log", "4"), ("y/a/one.txt", "2")]));
    for (step, why) in [
        ("COPY --chown=nobody-here p /x/", "nobody-here"),
        ("COPY --unpack=false p /x/", "COPY does not support the flag --unpack"),
        ("ADD --checksum=sha256:00 p /x/", "--checksum applies only to remote sources"),
        ("COPY --parents=maybe p /x/", "true or false"),
        ("RUN --mount=source=q,target=/q true", "q does not exist in the build context, or is excluded by .dockerignore"),
        ("FROM base\nCOPY --from=base /q /", "/q does not exist"),
        ("FROM a.invalid/b", "image a.invalid/b"),
    ] {
        let (built, _) = host.build(&format!("{step}\n"), &[]).await;
        let error = built.unwrap_err().to_string();
        assert!(error.contains(why), "{step}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_works_on_a_scratch_image() {
    let host = Host::new("sh");
    let steps = "FROM scratch\nRUN --mount=from=base,source=/bin,target=/bin [\"/bin/busybox\", \"touch\", \"/x\"]\n";
    let (built, said) = host.build(steps, &[]).await;
    let image = built.unwrap_or_else(|error| panic!("{error}\n{said}"));
    let made = below(image.layers.last().unwrap(), "").into_iter().filter(|(_, text)| text != "folder");
    assert_eq!(made.collect::<Vec<_>>(), [("x".to_owned(), String::new())]);
    let (built, _) = host.build("FROM scratch\nRUN [\"/x\"]\n", &[]).await;
    assert!(built.unwrap_err().to_string().contains("/x"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_node_is_not_read_by_a_copy() {
    let (built, _) = Host::new("sv").build("RUN mknod /zero c 1 5\nFROM scratch\nCOPY --from=base /zero /copy\n", &[]).await;
    assert!(built.unwrap_err().to_string().contains("devices and sockets cannot be copied"));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_obey_the_network_mode_and_memory_limit() {
    let host = Host::new("si");
    let links = "grep -c : /proc/net/dev > /n";
    assert_eq!(host.built_files(&format!("RUN --network=none {links}\n"), &[]).await, files([("n", "1\n")]));
    let mut order = host.order(&format!("RUN {links}\nRUN --network=host {links}\n"));
    order.options.network = Network::None;
    let image = host.run_build(order).await.0.unwrap();
    let links: Vec<String> = image.layers[2..].iter().flat_map(|layer| below(layer, "")).map(|(_, text)| text).collect();
    let here = fs::read_to_string("/proc/net/dev").unwrap().lines().filter(|line| line.contains(':')).count();
    assert_eq!(links, ["1\n".to_owned(), format!("{here}\n")]);
    let hungry = "RUN head -c 200000000 /dev/zero | tail -n 1 | wc -c\n";
    let limits = Limits { memory: 64 << 20, ..Limits::default() };
    assert!(
        host.run_build(BuildRequest { limits, ..host.order(&format!("SHELL [\"/bin/sh\", \"-o\", \"pipefail\", \"-c\"]\n{hungry}")) })
            .await
            .0
            .is_err()
    );
    host.build(hungry, &[]).await.0.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_get_the_settings_of_the_build_and_their_primary_group() {
    let host = Host::new("sm");
    let steps = "USER 7:8\nRUN id; ulimit -n; grep -w db /etc/hosts; df -k /dev/shm | awk 'END {print $2}'; echo warning >&2\n";
    let (built, _) = host.build(steps, &[]).await;
    assert_eq!(below(built.unwrap().layers.last().unwrap(), ""), [], "the runtime's own files must not be in the layer");
    let ulimits = vec![Ulimit { name: "nofile".to_owned(), soft: 100, hard: 200 }];
    let containers = RunSettings { hosts: vec!["db:192.0.2.1".to_owned()], shm_size: 8 << 20, ulimits };
    let (built, output) = host.run_build(BuildRequest { containers, ..host.order(steps) }).await;
    built.unwrap();
    for line in ["uid=7 gid=8 groups=8", "100", "192.0.2.1\tdb", "8192", "stderr: warning"] {
        assert!(output.lines().any(|found| found == line), "{line}: {output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_context_is_a_source_and_a_heredoc_stays_in_the_image() {
    let (host, outside) = (Host::new("sn"), tempfile::tempdir().unwrap());
    let path = outside.path().join("f").display().to_string();
    let image = host.build(&format!("COPY <<{path} /d/\ntext\n{path}\n"), &[]).await.0.unwrap();
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    let (contexts, recipe) = ([("files".to_owned(), image.id)].into(), "FROM scratch\nCOPY --from=files /d/f /g\n".to_owned());
    let image = host.run_build(BuildRequest { contexts, recipe, pull: true, ..host.order("") }).await.0.unwrap();
    assert_eq!(below(&image.layers[0], ""), [("g".to_owned(), "text\n".to_owned())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn excessive_steps_fail_with_a_short_error_without_passwords() {
    let host = Host::new("so");
    for letter in ["a", "b", "c"] {
        std::os::unix::fs::symlink(".", host.context.path().join(letter.repeat(200))).unwrap();
    }
    let web = serve("");
    for (step, cause) in [
        (format!("COPY {}x /", "*/".repeat(18)), "too many paths"),
        (format!("RUN mkdir -p {}", "d/".repeat(1_900)), "nested more than 256 levels"),
        (format!("ENV A={}\n{}", "a".repeat(500_000), "LABEL l=$A\n".repeat(17)), "larger than 8 MiB"),
        (format!("ADD http://me:hunter2@{web}/r.git#v1 /"), "git fetch"),
    ] {
        let error = host.build(&step, &[]).await.0.unwrap_err().to_string();
        assert!(error.contains(cause) && error.len() < 2_000 && !error.contains("hunter2"), "{error}");
    }
}

/// Sparse files that claim to be larger than any disk.
#[tokio::test(flavor = "multi_thread")]
async fn huge_sparse_files_are_rejected() {
    let host = Host::new("sj");
    fs::File::create(host.context.path().join("large")).unwrap().set_len(1 << 40).unwrap();
    run("tar", &["--sparse", "--format=gnu", "-cf", "large.tar", "large"], host.context.path());
    for steps in ["COPY large /x\n", "ADD large.tar /x/\n", "RUN truncate -s 1099511627776 /x\n"] {
        let error = host.build(steps, &[]).await.0.unwrap_err().to_string();
        assert!(error.contains("larger") || error.contains("more than") || error.contains("size limit"), "{error}");
    }
}

/// If system directories are symlinks out of the image, nothing is written there, and the command
/// either runs or fails with a clear error.
#[tokio::test(flavor = "multi_thread")]
async fn symlinks_replacing_system_directories_cannot_escape_to_the_host() {
    let host = Host::new("sl");
    let out = tempfile::tempdir().unwrap();
    for (name, runs) in [("dev", false), ("proc", false), ("sys", false), ("etc", true), ("run", true)] {
        let evil = host.context.path().join(name).join(name);
        fs::create_dir(evil.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(out.path(), &evil).unwrap();
        let steps = format!(
            "FROM scratch\nCOPY --from=base /bin /bin\nCOPY {name} /\nWORKDIR /{name}/made\nRUN --mount=type=cache,target=/{name}/c echo 1 > /{name}/f\n"
        );
        let (built, said) = host.build(&steps, &[]).await;
        assert_eq!(fs::read_dir(out.path()).unwrap().count(), 0, "{name}: {built:?} {said}");
        match built {
            Ok(_) => assert!(runs, "{name}"),
            Err(error) => assert!(!runs && error.to_string().contains("invalid image: /"), "{name}: {error}"),
        }
    }
}

/// Remote sources: a file, and a repository with a tag and a subdirectory.
#[tokio::test(flavor = "multi_thread")]
async fn files_and_repositories_are_fetched() {
    let host = Host::new("sk");
    let served = tempfile::tempdir().unwrap();
    let git = |arguments: &[&str]| {
        let who = ["-c", "user.name=a", "-c", "user.email=a@example.org"];
        run("git", &[who.as_slice(), arguments].concat(), &served.path().join("r.git"));
    };
    fs::create_dir_all(served.path().join("r.git/d")).unwrap();
    fs::write(served.path().join("r.git/d/f"), "old").unwrap();
    git(&["init", "-q"]);
    git(&["add", "."]);
    git(&["commit", "-qm", "a"]);
    git(&["tag", "v1"]);
    fs::write(served.path().join("r.git/d/f"), "new").unwrap();
    git(&["commit", "-qam", "b"]);
    let (repository, web) = (serve_git(served.path().to_owned()), serve("the file\n"));
    let steps = format!(
        "ADD git://{repository}/r.git /new/\nADD git://{repository}/r.git#v1:d /old/\nADD --keep-git-dir git://{repository}/r.git#v1 /kept/\n\
         RUN test -d /kept/.git\nADD http://{web}/a.txt /web/\nADD --chmod=755 http://{web}/a.txt /b\nRUN stat -c '%a %Y' /web/a.txt /b > /modes\n"
    );
    let (built, said) = host.build(&steps, &[]).await;
    let image = built.unwrap_or_else(|error| panic!("{error}\n{said}"));
    let mut made: BTreeMap<_, _> = image.layers[2..].iter().flat_map(|layer| below(layer, "")).collect();
    made.retain(|path, text| text != "folder" && !path.contains(".git"));
    let file = "the file\n";
    assert_eq!(
        made,
        files([
            ("new/d/f", "new"),
            ("old/f", "old"),
            ("kept/d/f", "old"),
            ("web/a.txt", file),
            ("b", file),
            ("modes", "600 1000000000\n755 1000000000\n"),
        ])
    );
    let wrong = format!("ADD --checksum=sha256:{} http://{web}/a.txt /\n", "0".repeat(64));
    assert!(host.build(&wrong, &[]).await.0.unwrap_err().to_string().contains("its digest is sha256:"));
    let missing = format!("ADD git://{repository}/r.git#v9 /\n");
    assert!(host.build(&missing, &[]).await.0.unwrap_err().to_string().contains("v9"));
}

/// A file is not downloaded again if its checksum or ETag is unchanged, and the following steps
/// stay cached.
#[tokio::test(flavor = "multi_thread")]
async fn an_unchanged_remote_file_is_not_downloaded_again() {
    let host = Host::new("sv");
    let (asked, sent) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let web = server.local_addr().unwrap();
    let counts = (Arc::clone(&asked), Arc::clone(&sent));
    std::thread::spawn(move || {
        for client in server.incoming() {
            let (mut client, version) = (client.unwrap(), counts.0.fetch_add(1, Ordering::SeqCst) / 2);
            let _ = client.read(&mut [0; 4096]);
            // The body exceeds the socket buffers, so the write completes only if the client reads
            // it.
            let text = version.to_string().repeat(16 << 20);
            let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nETag: \"{version}\"\r\nContent-Length: {}\r\n\r\n", text.len());
            if client.write_all(head.as_bytes()).and_then(|()| client.write_all(text.as_bytes())).is_ok() {
                counts.1.fetch_add(1, Ordering::SeqCst);
            }
        }
    });
    let steps = format!("ADD http://{web}/a /a\nRUN head -c 1 /a >/b; cat /proc/sys/kernel/random/uuid >/c\n");
    let mut images = Vec::new();
    for (version, fetched) in [("0", 1), ("0", 1), ("1", 2), ("1", 2)] {
        let image = host.build(&steps, &[]).await.0.unwrap();
        assert_eq!(fs::read_to_string(image.layers[image.layers.len() - 1].join("b")).unwrap(), version);
        assert_eq!(sent.load(Ordering::SeqCst), fetched);
        images.push(image.layers);
    }
    assert!(images[0] == images[1] && images[1] != images[2] && images[2] == images[3]);

    let digest = Sha256::digest("2".repeat(16 << 20)).iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let steps = format!("ADD --checksum=sha256:{digest} http://{web}/a /a\n");
    assert_eq!(host.build(&steps, &[]).await.0.unwrap().layers, host.build(&steps, &[]).await.0.unwrap().layers);
    assert_eq!(asked.load(Ordering::SeqCst), 5, "with a checksum, a cached file needs no request");
}

/// A `COPY --link` layer is independent of the layers below it, but later steps depend on all of
/// them.
#[tokio::test(flavor = "multi_thread")]
async fn the_cache_key_of_a_step_after_copy_link_includes_earlier_layers() {
    let host = Host::new("sl");
    fs::write(host.context.path().join("p"), "p").unwrap();
    for text in ["1", "2"] {
        let steps = format!("RUN echo {text} >/n\nCOPY --link p /p\nRUN cat /n >/seen\n");
        let image = host.build(&steps, &[]).await.0.unwrap();
        assert_eq!(fs::read_to_string(image.layers[image.layers.len() - 1].join("seen")).unwrap(), format!("{text}\n"));
    }
}

/// Starts a server on a free port that responds to every request with `text`.
fn serve(text: &'static str) -> SocketAddr {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in server.incoming() {
            let mut client = client.unwrap();
            let _ = client.read(&mut [0; 4096]);
            let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nLast-Modified: Sun, 09 Sep 2001 01:46:40 GMT\r\n";
            let _ = write!(client, "{head}Content-Length: {}\r\n\r\n{text}", text.len());
        }
    });
    address
}

fn serve_git(directory: PathBuf) -> SocketAddr {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in server.incoming() {
            let client = OwnedFd::from(client.unwrap());
            let base = format!("--base-path={}", directory.display());
            let mut git = std::process::Command::new("git");
            git.args(["daemon", "--inetd", "--export-all", &base]).stdin(client.try_clone().unwrap()).stdout(client);
            git.status().unwrap();
        }
    });
    address
}
