//! Tests the behavior that containers from Compose files share with Docker's, and that other
//! services keep theirs.

use std::path::{Path, PathBuf};

use cluster_runtime::{EmbeddedRuntime, Exec, Runtime as _, TerminalSize};
use cluster_types::{
    CgroupOptions, ComposeOptions, DeviceIo, DeviceMount, HostNamespace, Mount, MountKind, MountOptions, TaskId, TaskSpec,
};
use tokio::io::AsyncReadExt as _;

use super::fixture::Host;

fn compose(spec: &mut TaskSpec) -> &mut ComposeOptions {
    spec.container.compose.get_or_insert_default()
}

/// Returns the output of a script in a container from a Compose file, and then in another service.
async fn run_both(host: &Host, script: &str, change: impl Fn(&mut TaskSpec)) -> [String; 2] {
    let from_compose = |spec: &mut TaskSpec| {
        compose(spec);
        change(spec);
    };
    [host.run(script, from_compose).await.0, host.run(script, &change).await.0].map(|text| text.trim().to_owned())
}

async fn exec(host: &Host, task: TaskId, script: &str, exec: Exec) -> String {
    let command = ["sh", "-c", script].map(str::to_owned).to_vec();
    let mut execution = host.runtime().exec(task, Exec { command, ..exec }).await.unwrap();
    let mut output = Vec::new();
    // Reading a terminal fails after its process has exited.
    let _ = execution.output.read_to_end(&mut output).await;
    String::from_utf8_lossy(&output).trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn below_an_init_the_command_leads_the_foreground_process_group() {
    let host = Host::new().await;
    let script = "read -r _ _ _ _ group session _ foreground _ </proc/$$/stat; echo $((group == $$)) $((foreground == $$)) $session $(cat /proc/1/comm)";
    for (tty, expected) in [(false, ["1 0 1 docker-init", "0 0 1 init"]), (true, ["1 1 1 docker-init", "1 1 2 init"])] {
        assert_eq!(run_both(&host, script, |spec| (spec.container.init, spec.container.tty) = (true, tty)).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_has_term_only_with_its_own_terminal_and_keeps_the_containers_value() {
    let host = Host::new().await;
    for (env, expected) in [("A=1", ["[]", "[xterm]"]), ("TERM=vt100", ["[vt100]", "[vt100]"])] {
        let task = host
            .start("sleep 1000", |spec| {
                (spec.container.tty, spec.container.env) = (true, vec![env.to_owned()]);
                let options = compose(spec);
                (options.oom_score, options.unset_env) = (300, ["B".to_owned()].into());
            })
            .await;
        for (terminal, expected) in [None, Some(TerminalSize { rows: 24, columns: 80 })].into_iter().zip(expected) {
            let request = Exec { terminal, env: vec!["B=2".to_owned()], ..Exec::default() };
            assert_eq!(
                exec(&host, task, "echo \"[$TERM]\" $B $(cat /proc/self/oom_score_adj)", request).await,
                format!("{expected} 2 300")
            );
        }
    }
    let service = host.start("sleep 1000", |spec| spec.container.tty = true).await;
    assert_eq!(exec(&host, service, "echo $TERM", Exec::default()).await, "xterm");
}

#[tokio::test(flavor = "multi_thread")]
async fn mtab_leads_to_the_mount_table_unless_it_is_a_mount_target() {
    let host = Host::new().await;
    let script = "echo $(stat -c %a /.dockerenv) $(busybox readlink /etc/mtab)";
    assert_eq!(run_both(&host, script, |_| {}).await, ["755 /proc/mounts", "755"]);
    let stale = host.dir.path().join("image/etc/mtab");
    std::fs::write(&stale, "stale").unwrap();
    assert_eq!(run_both(&host, script, |_| {}).await, ["755 /proc/mounts", "755"]);
    let mount = Mount {
        kind: MountKind::Bind { source: stale.display().to_string() },
        target: "/etc/mtab".to_owned(),
        read_only: true,
        sharing: Default::default(),
    };
    assert_eq!(run_both(&host, "cat /etc/mtab", |spec| spec.container.mounts = vec![mount.clone()]).await, ["stale", "stale"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn device_nodes_in_a_volume_work_if_the_device_rules_allow_them() {
    let host = Host::new().await;
    let script = "cd /cache; for minor in 5 11; do mknod $minor c 1 $minor; (: <$minor) 2>/dev/null && echo $minor; done";
    assert_eq!(run_both(&host, script, |spec| spec.container.image = "busybox-with-volume".to_owned()).await, ["5", ""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tmpfs_has_the_requested_flags() {
    let host = Host::new().await;
    let script = "grep ' /t ' /proc/self/mountinfo | cut -d' ' -f6- | tr -d 0-9";
    for (options, expected) in [
        ("exec,noatime,nodiratime", "rw,nosuid,nodev,noatime,nodiratime - tmpfs tmpfs rw"),
        ("noatime,strictatime,sync,dirsync,rshared", "rw,nosuid,nodev,noexec shared: - tmpfs tmpfs rw,sync,dirsync"),
        ("suid,dev,unbindable,nr_blocks=4", "rw,noexec,relatime unbindable - tmpfs tmpfs rw,size=k"),
    ] {
        let (text, _) = host
            .run(script, |spec| {
                spec.container.mounts = vec![Mount {
                    kind: MountKind::Tmpfs { size: None, mode: None },
                    target: "/t".into(),
                    read_only: false,
                    sharing: Default::default(),
                }];
                let tmpfs = options.split(',').map(str::to_owned).collect();
                compose(spec).mounts.insert("/t".to_owned(), MountOptions { tmpfs, ..MountOptions::default() });
            })
            .await;
        // Some kernels add the option `inode64`.
        assert_eq!(text.trim().trim_end_matches(",inode"), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mount_at_dev_replaces_the_default_mounts_below_it_except_the_hosts_shared_memory() {
    let host = Host::new().await;
    let source = host.dir.path().join("devices");
    std::fs::create_dir(&source).unwrap();
    let script = "cut -d' ' -f5 /proc/self/mountinfo | grep ^/dev/ | sort -u; ls /dev";
    for (shares, expected) in [(None, ""), (Some(HostNamespace::Ipc), "/dev/shm\nshm")] {
        let change = |spec: &mut TaskSpec| {
            let kind = MountKind::Bind { source: source.display().to_string() };
            spec.container.mounts = vec![Mount { kind, target: "/dev".to_owned(), read_only: false, sharing: Default::default() }];
            spec.container.isolation.shares = shares.into_iter().collect();
        };
        assert_eq!(run_both(&host, script, change).await, [expected; 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_that_replaces_dev_null_does_not_become_the_mask_or_the_input() {
    let host = Host::new().await;
    let script = "echo $(stat -L -c %T /dev/null /dev/random /zigbee /proc/timer_list /proc/self/fd/0) $(busybox readlink /dev/ptmx)";
    for (source, minor) in [("/dev/null", 3), ("/dev/zero", 5)] {
        let device = |target: &str| DeviceMount { source: source.to_owned(), target: target.to_owned(), access: "rwm".to_owned() };
        let devices = ["/dev/null", "/dev/random", "/zigbee", "/dev/ptmx"].map(device).to_vec();
        let (text, _) = host.run(script, |spec| spec.container.isolation.devices = devices).await;
        assert_eq!(text, format!("{minor} {minor} {minor} 3 3 pts/ptmx\n"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_systemd_hierarchy_of_cgroup_v1_is_mounted() {
    let host = Host::new().await;
    let expected = if Path::new("/sys/fs/cgroup/systemd/tasks").exists() { "member" } else { "" };
    assert_eq!(run_both(&host, "grep -qsx $$ /sys/fs/cgroup/systemd/tasks && echo member", |_| {}).await, [expected, ""]);
    host.assert_clean();
}

fn limit_reads(path: &str) -> CgroupOptions {
    CgroupOptions { devices: [(path.to_owned(), DeviceIo { read_bps: 1 << 30, ..DeviceIo::default() })].into(), ..CgroupOptions::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn cgroup_settings_are_applied_if_the_kernel_has_them() {
    let host = Host::new().await;
    let script = "cd /sys/fs/cgroup; { cat cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us memory/memory.swappiness blkio/blkio.throttle.read_bps_device \
                  cpu.max; grep disable memory/memory.oom_control; cut -d' ' -f1,2 io.max; } 2>/dev/null | tr '\\n' ' '";
    let (text, _) = host
        .run(script, |spec| {
            spec.limits.nano_cpus = 800_000_000;
            compose(spec).cgroup = CgroupOptions {
                cpu_period: 50_000,
                swappiness: Some(10),
                disables_oom_kill: true,
                io_weight: 300,
                ..limit_reads("/dev/loop7")
            };
        })
        .await;
    let (v1, v2) = ("40000 50000 10 7:7 1073741824 oom_kill_disable 1", "40000 50000 7:7 rbps=1073741824");
    assert_eq!(text.trim(), if cluster_runtime::embedded::has_cgroup_v2() { v2 } else { v1 });
    for (path, reason) in [("/dev/missing", "No such file"), ("/dev/null", "not a block device")] {
        let task = host.prepare("true", |spec| compose(spec).cgroup = limit_reads(path)).await;
        let error = host.runtime().start(task, &[]).await.unwrap_err().to_string();
        assert!(error.contains(path) && error.contains(reason), "{error}");
        host.runtime().remove(task).await.unwrap();
    }
    host.assert_clean();
}

/// Returns the cgroups with a name directly below the root of each hierarchy.
fn top_level_groups(name: &str) -> Vec<PathBuf> {
    let hierarchies = std::fs::read_dir("/sys/fs/cgroup").unwrap().flatten().map(|entry| entry.path());
    let hierarchies = hierarchies.filter(|path| !path.is_symlink()).chain(["/sys/fs/cgroup".into()]);
    hierarchies.map(|hierarchy| hierarchy.join(name)).filter(|group| group.exists()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_below_another_parent_cgroup_is_adopted_measured_and_removed() {
    let mut host = Host::new().await;
    let parent = format!("{}.slice", host.config.tag);
    let task = host
        .start("sleep 1000", |spec| {
            spec.container.isolation.shares = [HostNamespace::Cgroup].into();
            compose(spec).cgroup.parent.clone_from(&parent);
        })
        .await;
    host.agent = None;
    host.agent = Some(EmbeddedRuntime::open(host.config.clone()).await.unwrap());
    let groups = exec(&host, task, "grep -E '^0:|:pids:' /proc/1/cgroup", Exec::default()).await;
    let usage = host.runtime().usage(None).await;
    host.runtime().remove(task).await.unwrap();
    let removed: Vec<_> = top_level_groups(&parent).into_iter().map(std::fs::remove_dir).collect();
    assert!(groups.contains(&format!("/{parent}/cluster-{}-web-", host.config.tag)), "{groups}");
    assert!(usage.containers.len() == 1 && usage.containers[0].1.cpu_ns > 0, "{usage:?}");
    // systemd removes a scope shortly after its last process has exited.
    let uses_systemd = cluster_runtime::embedded::has_cgroup_v2() && Path::new("/run/systemd/system").is_dir();
    assert!(!removed.is_empty() && (uses_systemd || removed.iter().all(Result::is_ok)), "{removed:?}");
    host.assert_clean();
}
