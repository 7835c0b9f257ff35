//! Tests a container's isolation from the host and its privileges.

use cluster_runtime::Runtime as _;
use cluster_types::{Mount, MountKind, NetworkMode};

use super::fixture::Host;

pub(crate) const STATUS: &str = "grep -E '^(Cap|NoNewPrivs|Seccomp:|Uid|Gid|Groups)' /proc/self/status";

fn fields(text: &str) -> std::collections::BTreeMap<String, String> {
    let split =
        |line: &str| line.split_once(':').map(|(name, value)| (name.to_owned(), value.split_whitespace().collect::<Vec<_>>().join(" ")));
    text.lines().filter_map(split).collect()
}

/// Docker's default set, as runc shows it: chown, dac_override, fowner, fsetid, kill, setgid,
/// setuid, setpcap, net_bind_service, net_raw, sys_chroot, mknod, audit_write, setfcap.
const DEFAULT_CAPABILITIES: &str = "00000000a80425fb";

#[tokio::test(flavor = "multi_thread")]
async fn root_has_dockers_default_capabilities_and_a_seccomp_filter() {
    let host = Host::new().await;
    for init in [true, false] {
        let (text, _) = host.run(STATUS, |spec| spec.container.init = init).await;
        let seen = fields(&text);
        for set in ["CapPrm", "CapEff", "CapBnd"] {
            assert_eq!(seen[set], DEFAULT_CAPABILITIES, "{set}");
        }
        assert_eq!((seen["CapInh"].as_str(), seen["CapAmb"].as_str()), ("0000000000000000", "0000000000000000"));
        assert_eq!((seen["NoNewPrivs"].as_str(), seen["Seccomp"].as_str()), ("0", "2"));
        assert_eq!(seen["Uid"], "0 0 0 0");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_non_root_user_has_its_groups_and_no_capabilities() {
    let host = Host::new().await;
    let (text, _) = host
        .run(&format!("{STATUS}; echo home $HOME; id -u"), |spec| {
            spec.container.user = Some("shop".to_owned());
            spec.container.groups = vec!["video".to_owned(), "77".to_owned()];
            spec.container.no_new_privileges = true;
        })
        .await;
    let seen = fields(&text);
    assert_eq!((seen["Uid"].as_str(), seen["Gid"].as_str()), ("1000 1000 1000 1000", "1001 1001 1001 1001"));
    assert_eq!(seen["Groups"], "29 44 77 1001");
    assert_eq!((seen["CapEff"].as_str(), seen["CapPrm"].as_str()), ("0000000000000000", "0000000000000000"));
    assert_eq!(seen["CapBnd"], DEFAULT_CAPABILITIES);
    assert_eq!((seen["NoNewPrivs"].as_str(), seen["Seccomp"].as_str()), ("1", "2"));
    assert!(text.ends_with("home /home/shop\n1000\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn capabilities_are_added_and_dropped() {
    let host = Host::new().await;
    let (text, _) = host
        .run(STATUS, |spec| {
            spec.container.cap_drop = vec!["ALL".to_owned()];
            spec.container.cap_add = vec!["NET_ADMIN".to_owned(), "CAP_CHOWN".to_owned()];
        })
        .await;
    assert_eq!(fields(&text)["CapBnd"], "0000000000001001");
}

#[tokio::test(flavor = "multi_thread")]
async fn mounting_is_refused_by_the_filter_and_allowed_with_the_capability() {
    let host = Host::new().await;
    let script = "mount -t tmpfs none /tmp && echo mounted";
    let (text, _) = host.run(script, |_| {}).await;
    assert!(text.contains("permitted") || text.contains("denied"), "{text}");
    let (text, _) = host.run(script, |spec| spec.container.cap_add = vec!["SYS_ADMIN".to_owned()]).await;
    assert_eq!(text, "mounted\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn host_descriptors_devices_and_kernel_paths_are_hidden_or_read_only() {
    let host = Host::new().await;
    let script = "ls /proc/self/fd | wc -l; cat /proc/timer_list | wc -c; ls /sys/firmware | wc -l; echo x 2>/dev/null > /proc/sys/kernel/panic || echo ro; \
                  touch /sys/x 2>/dev/null || echo ro; ls /dev | sort | grep -v core | tr '\\n' ' '; echo; cat /proc/1/cgroup | grep -c cluster-";
    let (text, _) = host.run(script, |_| {}).await;
    // Descriptors 0, 1 and 2, plus the one for the directory itself.
    let mut lines = text.lines();
    assert_eq!(lines.next(), Some("4"), "{text}");
    assert_eq!([lines.next(), lines.next(), lines.next(), lines.next()], [Some("0"), Some("0"), Some("ro"), Some("ro")], "{text}");
    assert_eq!(lines.next().map(str::trim), Some("fd full mqueue null ptmx pts random shm stderr stdin stdout tty urandom zero"));
    assert_eq!(lines.next(), Some("0"), "the container must see its own cgroup as the root: {text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_executable_of_pid_1_is_not_writable() {
    let host = Host::new().await;
    let script = "echo x 2>/dev/null >> /proc/1/exe && echo written || echo refused";
    let (text, _) = host.run(script, |spec| spec.container.cap_add = vec!["SYS_PTRACE".to_owned(), "DAC_READ_SEARCH".to_owned()]).await;
    assert_eq!(text, "refused\n");

    // That write also fails merely because the binary is running, so check what protects it afterward.
    let task = host.start("exec sleep 1000", |_| {}).await;
    let init = host.runtime().observe(task).await.unwrap().container.pid.unwrap();
    let exe = std::fs::File::open(format!("/proc/{init}/exe")).unwrap();
    assert!(rustix::fs::fstatvfs(&exe).unwrap().f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY));
    let path = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&exe));
    let remount = rustix::mount::mount_remount(&path, rustix::mount::MountFlags::BIND, "");
    assert_eq!(remount, Err(rustix::io::Errno::INVAL), "not even root on the host can make the mount writable");
    let inode = |path: &str| rustix::fs::stat(path).map(|stat| (stat.st_dev, stat.st_ino)).unwrap();
    assert_eq!(inode(&path), inode(env!("CARGO_BIN_EXE_cluster-shim")), "the binary is not copied");
    host.runtime().remove(task).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn files_and_mounts_match_the_spec() {
    let host = Host::new().await;
    let source = host.dir.path().join("data");
    std::fs::create_dir_all(&source).unwrap();
    std::fs::write(source.join("in"), "from the host").unwrap();
    let bind = |target: &str, read_only| Mount {
        kind: MountKind::Bind { source: source.display().to_string() },
        target: target.to_owned(),
        read_only,
        sharing: Default::default(),
    };
    let tmpfs = Mount {
        kind: MountKind::Tmpfs { size: Some(1 << 20), mode: Some(0o700) },
        target: "/run/cache".to_owned(),
        read_only: false,
        sharing: Default::default(),
    };
    let script = "cat /data/in; echo; echo back > /data/out; touch /fixed/x 2>/dev/null || echo fixed; touch /x 2>/dev/null || echo readonly; \
                  touch /run/cache/x && stat -c %a /run/cache; hostname; cat /etc/hostname; grep shop.db /etc/hosts; cat /etc/resolv.conf; pwd; echo $A $B";
    let (text, _) = host
        .run(script, |spec| {
            let container = &mut spec.container;
            container.mounts = vec![bind("/data", false), bind("/fixed", true), tmpfs];
            container.read_only = true;
            container.hostname = Some("till".to_owned());
            container.hosts = vec!["shop.db:10.1.2.3".to_owned()];
            container.dns = vec!["192.0.2.1".to_owned()];
            container.dir = Some("/work/deep".to_owned());
            container.env = vec!["A=1".to_owned(), "B=2".to_owned(), "A=3".to_owned()];
        })
        .await;
    let wanted = "from the host\nfixed\nreadonly\n700\ntill\ntill\n10.1.2.3\tshop.db\nnameserver 192.0.2.1\n/work/deep\n3 2\n";
    assert_eq!(text, wanted);
    assert_eq!(std::fs::read_to_string(source.join("out")).unwrap(), "back\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn network_modes_choose_the_namespace() {
    let host = Host::new().await;
    let script = "ls -l /proc/self/ns/net | grep -o 'net:.*'; ls /sys/class/net | wc -l";
    let own = std::fs::read_link("/proc/self/ns/net").unwrap().display().to_string();
    let (text, _) = host.run(script, |spec| spec.network = NetworkMode::Host).await;
    assert_eq!(text.lines().next(), Some(own.as_str()));
    let (text, _) = host.run(script, |spec| spec.network = NetworkMode::None).await;
    assert_ne!(text.lines().next(), Some(own.as_str()));
}

#[tokio::test(flavor = "multi_thread")]
async fn symlinks_in_a_hostile_image_cannot_escape_the_container_root() {
    let host = Host::new().await;
    let image = host.dir.path().join("image");
    // Add symlinks that point outside the root, for an account file and a directory.
    std::fs::remove_file(image.join("etc/group")).unwrap();
    std::os::unix::fs::symlink("/../../../../etc/group", image.join("etc/group")).unwrap();
    std::os::unix::fs::symlink("/../../../../", image.join("up")).unwrap();
    let (text, _) = host.run("ls -d /up/bin/busybox; pwd", |spec| spec.container.dir = Some("/up/tmp".to_owned())).await;
    assert_eq!(text, "/up/bin/busybox\n/tmp\n");
}

/// Creates a directory with the same path on the host and in the image, so that a symlink to it
/// resolves in both.
fn mirrored_dir(host: &Host, name: &str) -> std::path::PathBuf {
    let outside = host.dir.path().join(name);
    std::fs::create_dir_all(&outside).unwrap();
    std::fs::create_dir_all(host.dir.path().join("image").join(outside.strip_prefix("/").unwrap())).unwrap();
    outside
}

/// Returns the error message of a start that must fail.
async fn start_error(host: &Host, change: impl FnOnce(&mut cluster_types::TaskSpec)) -> String {
    let task = host.prepare("true", change).await;
    let outcome = cluster_runtime::Runtime::start(host.runtime(), task, &[]).await;
    cluster_runtime::Runtime::remove(host.runtime(), task).await.unwrap();
    outcome.expect_err("the container started").to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_with_symlinked_system_directories_is_rejected_without_host_writes() {
    let host = Host::new().await;
    let (image, canary) = (host.dir.path().join("image"), mirrored_dir(&host, "canary"));
    for name in ["proc", "dev", "sys"] {
        std::fs::remove_dir(image.join(name)).unwrap();
        std::os::unix::fs::symlink(&canary, image.join(name)).unwrap();
        let text = start_error(&host, |_| {}).await;
        assert_eq!(std::fs::read_dir(&canary).unwrap().count(), 0, "a symlinked /{name} caused a write on the host");
        assert!(text.contains(&format!("invalid image: /{name} is not a directory")), "{text}");
        std::fs::remove_file(image.join(name)).unwrap();
        std::fs::create_dir(image.join(name)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_symlink_cannot_redirect_a_mount_to_a_forbidden_path() {
    let host = Host::new().await;
    let (image, canary) = (host.dir.path().join("image"), mirrored_dir(&host, "canary"));
    let bind = |source: &std::path::Path, target: &str| Mount {
        kind: MountKind::Bind { source: source.display().to_string() },
        target: target.to_owned(),
        read_only: false,
        sharing: Default::default(),
    };
    for (link, place) in [("/proc/sys", "/proc/sys/kernel"), ("../../dev/.", "/dev"), ("/sys", "/sys/kernel")] {
        let _ = std::fs::remove_file(image.join("data"));
        std::os::unix::fs::symlink(link, image.join("data")).unwrap();
        let target = if place == "/dev" { "/data" } else { "/data/kernel" };
        let text = start_error(&host, |spec| spec.container.mounts = vec![bind(&canary, target)]).await;
        assert!(text.contains(&format!("resolves to {place} in this image")), "{text}");
    }
    // Another container can plant a symlink in a shared directory (CVE-2021-30465). It must resolve
    // inside the container's own root.
    let shared = host.dir.path().join("shared");
    std::fs::create_dir_all(&shared).unwrap();
    std::os::unix::fs::symlink(&canary, shared.join("out")).unwrap();
    std::fs::write(image.join("etc/inner"), "").unwrap();
    let (text, _) = host
        .run(&format!("ls {}", canary.display()), |spec| {
            spec.container.mounts = vec![bind(&shared, "/shared"), bind(&image.join("etc"), "/shared/out/deep")];
        })
        .await;
    assert_eq!((text.as_str(), std::fs::read_dir(&canary).unwrap().count()), ("deep\n", 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn image_symlinks_cannot_redirect_generated_files_or_mounts_to_unsafe_paths() {
    let host = Host::new().await;
    let (image, canary) = (host.dir.path().join("image"), mirrored_dir(&host, "canary"));
    let link = |target: &std::path::Path, name: &str| {
        let _ = std::fs::remove_file(image.join(name));
        std::os::unix::fs::symlink(target, image.join(name)).unwrap();
    };
    // Dangling symlinks are common, for example in systemd images.
    link(&canary.join("deep/names"), "etc/resolv.conf");
    let (text, _) = host.run("cat /etc/resolv.conf", |spec| spec.container.dns = vec!["192.0.2.1".to_owned()]).await;
    assert!(text.contains("nameserver 192.0.2.1"), "{text}");
    assert_eq!(std::fs::read_dir(&canary).unwrap().count(), 0, "the mount point was created on the host");
    for target in ["/proc/sys/kernel/core_pattern", "/proc/self/attr/exec", "/sys/kernel/uevent_helper", "/"] {
        link(std::path::Path::new(target), "etc/resolv.conf");
        assert!(start_error(&host, |_| {}).await.contains("where mounts are not allowed"), "{target}");
    }
    host.assert_clean();
}

/// CVE-2024-21626: a leaked host descriptor could be used as the working directory.
#[tokio::test(flavor = "multi_thread")]
async fn the_working_directory_cannot_be_a_leaked_file_descriptor() {
    let host = Host::new().await;
    for number in 3..24 {
        let text = start_error(&host, |spec| spec.container.dir = Some(format!("/proc/self/fd/{number}"))).await;
        assert!(text.contains("No such file") || text.contains("Not a directory"), "{number}: {text}");
    }
    host.assert_clean();
}

/// Even a container that may unmount its root finds no host files underneath.
#[tokio::test(flavor = "multi_thread")]
async fn unmounting_the_root_reveals_only_an_empty_read_only_file_system() {
    let host = Host::new().await;
    let task = host
        .start("umount -l / && echo gone; read line", |spec| {
            spec.container.cap_add = vec!["SYS_ADMIN".to_owned()];
            spec.container.interactive = true;
        })
        .await;
    host.wait_for_line(task, "gone").await;
    let pid = cluster_runtime::Runtime::observe(host.runtime(), task).await.unwrap().container.pid.unwrap();
    let namespace = std::fs::File::open(format!("/proc/{pid}/ns/mnt")).unwrap();
    let look = std::thread::spawn(move || {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS).unwrap();
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
        (std::fs::read_dir("/").unwrap().count(), std::fs::create_dir("/x").unwrap_err().kind())
    });
    assert_eq!(look.join().unwrap(), (0, std::io::ErrorKind::ReadOnlyFilesystem));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_non_root_user_can_reopen_stdout_and_inherits_no_ignored_signals() {
    let host = Host::new().await;
    let script = "[ /proc/self/fd/0 -ef /dev/null ] && echo own >/dev/stdout; grep SigIgn /proc/self/status; true";
    let (text, _) = host.run(script, |spec| spec.container.user = Some("shop".to_owned())).await;
    assert_eq!(text, "own\nSigIgn:\t0000000000000000\n");
}

/// CVE-2021-30465: another container repeatedly swaps a directory in a shared volume for a symlink
/// while this one starts.
#[tokio::test(flavor = "multi_thread")]
async fn a_mount_target_swapped_during_the_start_cannot_cover_proc() {
    use cluster_runtime::Runtime as _;
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    let host = Host::new().await;
    let (shared, source) = (host.dir.path().join("shared"), mirrored_dir(&host, "source"));
    let (directory, link) = (shared.join("sub"), shared.join("link"));
    std::fs::create_dir_all(directory.join("kernel")).unwrap();
    std::os::unix::fs::symlink("/proc/sys", &link).unwrap();
    let (_goes_on, ended) = std::sync::mpsc::channel::<()>();
    std::thread::spawn(move || {
        while ended.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
            let _ = renameat_with(CWD, &directory, CWD, &link, RenameFlags::EXCHANGE);
        }
    });
    let bind = |source: &std::path::Path, target: &str| Mount {
        kind: MountKind::Bind { source: source.display().to_string() },
        target: target.to_owned(),
        read_only: false,
        sharing: Default::default(),
    };
    let (mut started, mut refused) = (0, 0);
    while started < 10 || refused < 10 {
        let mounts = vec![bind(&shared, "/shared"), bind(&source, "/shared/sub/kernel")];
        let task = host.prepare("grep -c ' /proc/sys/kernel ' /proc/mounts", |spec| spec.container.mounts = mounts).await;
        if host.runtime().start(task, &[]).await.is_ok() {
            host.wait_for_exit(task).await;
            assert_eq!(host.output(task).await, "0\n");
            started += 1;
        } else {
            refused += 1;
        }
        host.runtime().remove(task).await.unwrap();
        assert!(started + refused < 2_000, "{started} started and {refused} were refused");
    }
}
