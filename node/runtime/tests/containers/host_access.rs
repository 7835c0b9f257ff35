//! Tests that containers get exactly the host access that their spec grants.

use cluster_runtime::{Exec, Runtime as _};
use cluster_types::{DeviceMount, HostNamespace, Isolation, Mount, MountKind, Protection};
use tokio::io::AsyncReadExt as _;

use super::fixture::Host;

const STATUS: &str = "grep -E '^(CapEff|Seccomp:)' /proc/self/status | tr -s '\\t\\n' ' '; echo";

/// Returns whether the host uses cgroup v2, where these tests skip the per-access device checks.
fn is_unified() -> bool {
    std::path::Path::new("/sys/fs/cgroup/cgroup.controllers").exists()
}

fn device(target: &str, access: &str) -> Isolation {
    let device = DeviceMount { source: "/dev/loop7".to_owned(), target: target.to_owned(), access: access.to_owned() };
    Isolation { devices: vec![device], ..Isolation::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn device_access_is_limited_to_the_granted_permissions() {
    let host = Host::new().await;
    let script = "stat -c '%F %t:%T' /dev/disk/a; : </dev/disk/a && echo read; (: >>/dev/disk/a) 2>/dev/null && echo written; \
                  ls /dev | tr '\\n' ' '; busybox mknod /tmp/b b 7 6 && (: </tmp/b) 2>/dev/null && echo another";
    if is_unified() {
        let (text, _) = host.run(script, |spec| spec.container.isolation = device("/dev/disk/a", "rwm")).await;
        assert!(text.starts_with("block special file 7:7\nread\nwritten\n") && !text.contains("another"), "{text}");
        return;
    }
    let (text, _) = host.run(script, |spec| spec.container.isolation = device("/dev/disk/a", "r")).await;
    assert!(text.starts_with("block special file 7:7\nread\n") && !text.contains("written") && !text.contains("another"), "{text}");
    let rules = Isolation { device_rules: vec!["b 7:* rwm".to_owned()], ..device("/dev/disk/a", "rw") };
    let (text, _) = host.run(script, |spec| spec.container.isolation = rules).await;
    assert!(text.contains("written") && text.contains("another"), "{text}");
}

/// A mount below `/dev` may be a host directory or one that another container can write to.
#[tokio::test(flavor = "multi_thread")]
async fn device_nodes_are_not_created_inside_bind_mounts() {
    let host = Host::new().await;
    let shared = host.dir.path().join("shared");
    std::fs::create_dir_all(&shared).unwrap();
    std::os::unix::fs::symlink("/dev/shm", host.dir.path().join("image/data")).unwrap();
    for (target, place) in [("/dev/snd", "/dev/snd"), ("/data", "/dev/shm")] {
        let mount = Mount {
            kind: MountKind::Bind { source: shared.display().to_string() },
            target: target.to_owned(),
            read_only: false,
            sharing: Default::default(),
        };
        let (text, _) = host
            .run(&format!("ls {place} | wc -l"), |spec| {
                spec.container.isolation = device(&format!("{place}/card"), "rwm");
                spec.container.mounts = vec![mount];
            })
            .await;
        assert_eq!((text.as_str(), std::fs::read_dir(&shared).unwrap().count()), ("0\n", 0), "{target}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_privileged_container_has_all_host_capabilities_and_no_restrictions() {
    let host = Host::new().await;
    let script = format!(
        "exec 2>&1; {STATUS}; busybox mount -t tmpfs none /tmp && echo mounted; (: </dev/loop7) && echo device; \
         cat /proc/timer_list | head -c 5; \
         test -w /proc/sys/kernel/panic && busybox mount | grep -E ' /(sys|proc/sys) ' | cut -d' ' -f3,6 | cut -d, -f1"
    );
    // A privileged container gets all the capabilities that the host has.
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let own = status.lines().find_map(|line| line.strip_prefix("CapPrm:")).unwrap().trim();
    for init in [true, false] {
        let (text, _) = host
            .run(&script, |spec| {
                spec.container.init = init;
                spec.container.isolation.privileged = true;
            })
            .await;
        assert_eq!(text, format!("CapEff: {own} Seccomp: 0 \nmounted\ndevice\nTimer/sys (rw\n"), "init: {init}");
    }
    let without = Isolation { without: [Protection::Seccomp, Protection::Paths].into(), ..Isolation::default() };
    let (text, _) = host.run(&script, |spec| spec.container.isolation = without).await;
    assert!(text.starts_with("CapEff: 00000000") && text.contains("Seccomp: 0 \n") && !text.contains("mounted"), "{text}");
    assert!(text.contains("Timer") && text.ends_with("/sys (ro\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_requested_namespaces_are_shared_with_the_host() {
    let host = Host::new().await;
    let kinds = ["pid", "ipc", "uts", "cgroup"];
    let script = "for n in pid ipc uts cgroup; do busybox readlink /proc/self/ns/$n; done; hostname";
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    for (shared, number) in HostNamespace::ALL.into_iter().zip(0..) {
        let (text, _) = host.run(script, |spec| spec.container.isolation.shares = [shared].into()).await;
        let lines: Vec<&str> = text.lines().collect();
        for (other, kind) in kinds.iter().enumerate() {
            let own = std::fs::read_link(format!("/proc/self/ns/{kind}")).unwrap().display().to_string();
            assert_eq!(lines[other] == own, other == number, "{kind} with {shared:?}: {text}");
        }
        assert_eq!(lines[4] == name, shared == HostNamespace::Uts, "{text}");
    }
}

/// In the host's PID namespace, only the cgroup identifies the container's processes.
#[tokio::test(flavor = "multi_thread")]
async fn stopping_a_container_in_the_host_pid_namespace_kills_all_its_processes() {
    let host = Host::new().await;
    let script = "(trap '' TERM; while :; do sleep 1; done) & echo up; exec sleep 1000";
    for init in [true, false] {
        let task = host
            .start(script, |spec| {
                spec.container.init = init;
                spec.container.isolation.shares = [HostNamespace::Pid].into();
            })
            .await;
        host.wait_for_line(task, "up").await;
        let command = ["sh", "-c", &format!("test -d /proc/{} && echo seen", std::process::id())].map(str::to_owned).to_vec();
        let mut execution = host.runtime().exec(task, Exec { command, ..Exec::default() }).await.unwrap();
        let mut text = String::new();
        execution.output.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "seen\n");
        assert!(host.processes_in_groups() > 0);
        host.runtime().stop(task).await.unwrap();
        host.wait_for_exit(task).await;
        assert_eq!(host.processes_in_groups(), 0, "init: {init}");
        host.runtime().remove(task).await.unwrap();
    }
    host.assert_clean();
}
