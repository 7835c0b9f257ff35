//! Tests recovery after a crash of the agent, a shim process or the host.

use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_runtime::{EmbeddedRuntime, LogOptions, Runtime};
use cluster_types::{ContainerPhase, ObservedContainer, TaskId};
use futures::StreamExt as _;
use tokio::time::timeout;

use super::fixture::{Host, WAIT_TIMEOUT};

/// Prints increasing numbers, and exits with code 3 on SIGTERM.
const COUNTS: &str = "trap 'exit 3' TERM; i=0; while :; do echo $i; i=$((i+1)); sleep 0.02; done";

impl Host {
    /// Simulates an agent that is killed and restarted, without a clean shutdown.
    async fn restart(&mut self) {
        self.agent = None;
        self.agent = Some(EmbeddedRuntime::open(self.config.clone()).await.unwrap());
    }
}

fn kill(pid: i32) {
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::SIGKILL).unwrap();
}

/// Asserts that the numbers in the log have no gaps.
fn assert_no_gaps(text: &str) {
    let numbers: Vec<u64> = text.lines().map(|line| line.parse().unwrap()).collect();
    assert_eq!(numbers, (0..numbers.len() as u64).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_agent_recovers_running_and_prepared_containers() {
    let mut host = Host::new().await;
    let running = host.start(COUNTS, |_| {}).await;
    let prepared = host.prepare("echo later", |_| {}).await;
    let before = host.runtime().observe(running).await.unwrap();
    host.wait_for_line(running, "3").await;
    host.restart().await;
    assert_eq!(host.runtime().observe(running).await.unwrap(), before);
    assert_eq!(host.runtime().observe(prepared).await.unwrap().phase, ContainerPhase::Prepared);
    host.wait_for_line(running, "30").await;
    host.runtime().stop(running).await.unwrap();
    assert_eq!(host.wait_for_exit(running).await.container.exit_code, Some(3));
    assert_no_gaps(&host.output(running).await);
    host.runtime().start(prepared, &[]).await.unwrap();
    assert_eq!(host.wait_for_exit(prepared).await.container.exit_code, Some(0));
    for task in [running, prepared] {
        host.runtime().remove(task).await.unwrap();
    }
    host.assert_clean();
}

/// Freezing gives a consistent view of the writable layer. An agent that dies in the meantime must
/// not leave the container frozen.
#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_container_is_thawed_on_drop_or_by_a_new_agent() {
    let mut host = Host::new().await;
    let task = host.start("i=0; while :; do i=$((i+1)); echo $i >>/n; echo $i; sleep 0.01; done", |_| {}).await;
    for (wanted, is_read) in [("3", true), ("60", false), ("120", false)] {
        host.wait_for_line(task, wanted).await;
        let frozen = host.runtime().freeze(task, false).await.unwrap();
        let written = || std::fs::read_to_string(frozen.upper_dir().join("n")).unwrap();
        let before = written();
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert_eq!(written(), before);
        if is_read {
            drop(frozen);
        } else {
            let _killed = ManuallyDrop::new(frozen);
            host.restart().await;
        }
    }
    host.wait_for_line(task, "180").await;
    host.runtime().remove(task).await.unwrap();
    host.assert_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exit_status_survives_an_agent_restart() {
    let mut host = Host::new().await;
    let task = host.start("read line; exit 4", |_| {}).await;
    let ended = host.wait_for_exit(task).await;
    host.restart().await;
    assert_eq!(host.runtime().observe(task).await.unwrap(), ended);
    host.runtime().remove(task).await.unwrap();
    host.assert_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_monitor_is_replaced_and_no_line_is_lost() {
    let host = Host::new().await;
    let task = host.start(COUNTS, |_| {}).await;
    let pid = host.runtime().observe(task).await.unwrap().container.pid;
    host.wait_for_line(task, "3").await;
    let monitor = host.monitor_pid(task);
    kill(monitor);
    let mut follow = host.runtime().logs(task, LogOptions { follow: true, ..LogOptions::default() }).await.unwrap();
    let more = async { while follow.next().await.unwrap().unwrap().text != b"60" {} };
    timeout(WAIT_TIMEOUT, more).await.expect("the container stopped writing");
    assert_ne!(host.monitor_pid(task), monitor);
    assert_eq!(host.runtime().observe(task).await.unwrap().container.pid, pid);
    host.runtime().stop(task).await.unwrap();
    let ended = host.wait_for_exit(task).await;
    assert_eq!(ended.container.exit_code, Some(255));
    assert!(ended.error.unwrap().contains("exit code is unknown"));
    // One chunk that the dead monitor had already read may be lost, but unread output is not.
    let text = host.output(task).await;
    assert!(text.lines().count() >= 60, "{text}");
    host.runtime().remove(task).await.unwrap();
    host.assert_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_and_container_killed_while_no_agent_runs_is_an_unknown_exit() {
    let mut host = Host::new().await;
    let task = host.start("exec sleep 1000", |_| {}).await;
    let observed = host.runtime().observe(task).await.unwrap();
    let monitor = host.monitor_pid(task);
    host.agent = None;
    kill(monitor);
    kill(i32::try_from(observed.container.pid.unwrap()).unwrap());
    host.restart().await;
    assert_eq!(host.wait_for_exit(task).await.container.exit_code, Some(255));
    host.runtime().remove(task).await.unwrap();
    host.assert_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_spawner_is_replaced() {
    let host = Host::new().await;
    let first = host.start("exec sleep 1000", |_| {}).await;
    let spawner = parent(host.monitor_pid(first));
    kill(spawner);
    let second = host.start("exit 6", |_| {}).await;
    assert_eq!(host.wait_for_exit(second).await.container.exit_code, Some(6));
    assert_eq!(host.runtime().observe(first).await.unwrap().phase, ContainerPhase::Running);
    for task in [first, second] {
        host.runtime().remove(task).await.unwrap();
    }
    host.assert_clean();
}

/// The first spawner drops a request, and exits while the next one waits in its socket.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_survives_a_spawner_that_closes_its_socket_last() {
    let script = r#"[ -e "$1" ] && exec "$0"; : >"$1"; dd bs=64k count=1 2>&1; exec sleep 1"#;
    let host = Host::with(|config| {
        let marker = config.data_dir.with_file_name("has-died");
        config.shim.args = vec!["-c".into(), script.into(), config.shim.program.clone().into(), marker.into()];
        config.shim.program = "/bin/sh".into();
    })
    .await;
    let task = host.start("exit 6", |_| {}).await;
    assert_eq!(host.wait_for_exit(task).await.container.exit_code, Some(6));
    host.runtime().remove(task).await.unwrap();
    host.assert_clean();
}

/// The monitor is killed slightly later in each round, until the start completes first.
#[tokio::test(flavor = "multi_thread")]
async fn a_monitor_killed_at_any_moment_of_a_start_leaves_no_orphans() {
    let host = Host::new().await;
    let first = host.start("exec sleep 1000", |_| {}).await;
    let (known, spawner) = (host.monitor_pid(first), parent(host.monitor_pid(first)));
    let is_new = move |pid: &i32| *pid != known && children(spawner).contains(pid);
    let mut delay = Duration::ZERO;
    loop {
        let task = host.prepare("echo once; exec sleep 1000", |_| {}).await;
        let is_started = AtomicBool::new(false);
        let killer = || {
            let mut monitors = std::iter::repeat_with(|| children(spawner).into_iter().find(is_new));
            let monitor = monitors.find(|monitor| monitor.is_some() || is_started.load(Ordering::Relaxed)).flatten();
            #[expect(
                clippy::disallowed_methods,
                reason = "runs on its own thread, and the delay is below the resolution of tokio's timers"
            )]
            std::thread::sleep(delay);
            monitor.filter(|monitor| is_new(monitor) && !is_started.load(Ordering::Relaxed)).map(kill).is_some()
        };
        let (was_in_time, started) = std::thread::scope(|scope| {
            let killer = scope.spawn(killer);
            let start = timeout(WAIT_TIMEOUT, host.runtime().start(task, &[]));
            let started = tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(start));
            is_started.store(true, Ordering::Relaxed);
            (killer.join().unwrap(), started.expect("the start returns"))
        });
        let phase = host.runtime().observe(task).await.unwrap().phase;
        assert!(phase != ContainerPhase::Prepared, "after {delay:?}: {started:?}");
        assert!(host.output(task).await.matches("once").count() <= 1, "after {delay:?}");
        host.runtime().remove(task).await.unwrap();
        if !was_in_time && delay > Duration::from_millis(10) {
            break;
        }
        delay = delay * 9 / 8 + Duration::from_micros(100);
    }
    host.runtime().remove(first).await.unwrap();
    host.assert_clean();
}

fn children(pid: i32) -> Vec<i32> {
    let list = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
    list.split_whitespace().map(|child| child.parse().unwrap()).collect()
}

/// This can happen if the disk is full when the base layer is first created.
#[tokio::test(flavor = "multi_thread")]
async fn containers_run_without_the_base_layer() {
    let mut host = Host::new().await;
    let floor = host.config.data_dir.join("floor");
    std::fs::remove_dir_all(&floor).unwrap();
    std::fs::write(floor, "").unwrap();
    host.restart().await;
    assert!(host.run("cat /etc/hosts", |_| {}).await.0.contains("localhost"));
}

fn parent(pid: i32) -> i32 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    status.lines().find_map(|line| line.strip_prefix("PPid:")).unwrap().trim().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_started_before_a_reboot_are_reported_as_exited() {
    let mut host = Host::new().await;
    let started = host.start("exit 0", |_| {}).await;
    host.wait_for_exit(started).await;
    let prepared = host.prepare("true", |_| {}).await;
    // Simulate containers from an earlier boot that have no exit record.
    for task in [started, prepared] {
        let dir = host.config.data_dir.join("containers").join(task.to_string());
        let file = dir.join("container.json");
        let mut record: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        record["boot"] = "another".into();
        std::fs::write(file, record.to_string()).unwrap();
        let _ = std::fs::remove_file(dir.join("exit.json"));
    }
    host.restart().await;
    let ObservedContainer { phase, container, error, .. } = host.runtime().observe(started).await.unwrap();
    assert_eq!((phase, container.exit_code), (ContainerPhase::Exited, Some(255)));
    assert!(error.unwrap().contains("restarted"));
    assert_eq!(host.runtime().list().await.unwrap(), [started], "a container that was only prepared is removed");
    host.runtime().remove(started).await.unwrap();
    host.assert_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_and_processes_orphaned_by_a_crash_are_cleaned_up() {
    let mut host = Host::new().await;
    let task = host.start("exec sleep 1000", |_| {}).await;
    // Leave the directory of a half-prepared container, and a cgroup whose process belongs to no
    // container.
    let half = host.config.data_dir.join("containers").join(TaskId::from_bits(77).to_string());
    std::fs::create_dir_all(half.join("upper")).unwrap();
    let lost = host.config.data_dir.join("containers").join(task.to_string());
    host.agent = None;
    kill(host.monitor_pid(task));
    std::fs::remove_dir_all(&lost).unwrap();
    host.restart().await;
    assert_eq!(host.runtime().list().await.unwrap(), []);
    assert!(!half.exists());
    timeout(Duration::from_secs(20), async {
        while host.processes_in_groups() > 0 {
            tokio::task::yield_now().await;
        }
    })
    .await
    .unwrap();
    host.restart().await;
    host.assert_clean();
}
