//! Tests the memory overhead of a running container.

use std::time::Duration;

use cluster_runtime::Runtime as _;

use super::fixture::Host;

/// Returns a process's proportional set size in KiB, which divides shared pages among their users.
fn pss(pid: i32) -> u64 {
    figure(&format!("/proc/{pid}/smaps_rollup"), "Pss:")
}

fn figure(file: &str, name: &str) -> u64 {
    let text = std::fs::read_to_string(file).unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    value.trim().trim_end_matches(" kB").parse().unwrap()
}

#[expect(clippy::print_stderr, reason = "prints the measurements")]
#[tokio::test(flavor = "multi_thread")]
async fn shim_processes_share_memory_across_containers() {
    let host = Host::new().await;
    let mut tasks = Vec::new();
    let mut figures = Vec::new();
    for count in [1, 20] {
        while tasks.len() < count {
            tasks.push(host.start("exec sleep 1000", |_| {}).await);
        }
        let (mut monitors, mut inits) = (0, 0);
        for task in &tasks {
            let observed = host.runtime().observe(*task).await.unwrap();
            monitors += pss(host.monitor_pid(*task));
            inits += pss(i32::try_from(observed.container.pid.unwrap()).unwrap());
        }
        let of = count as u64;
        eprintln!("{count} containers: monitor {} KiB, init {} KiB each", monitors / of, inits / of);
        figures.push((monitors + inits) / of);
    }
    assert!(figures[1] < figures[0], "the shim processes share no memory: {figures:?} KiB");
    for task in tasks {
        host.runtime().remove(task).await.unwrap();
    }
    host.assert_clean();
}

/// Returns how many KiB of the shim binary and its libraries a process has resident.
fn mapped(pid: i32) -> u64 {
    figure(&format!("/proc/{pid}/status"), "RssFile:")
}

/// The OOM killer picks a container's largest process, and mapped pages count toward the size.
#[tokio::test(flavor = "multi_thread")]
async fn the_init_releases_the_pages_of_the_shim_binary() {
    let host = Host::new().await;
    let task = host.start("exec sleep 1000", |_| {}).await;
    let init = i32::try_from(host.runtime().observe(task).await.unwrap().container.pid.unwrap()).unwrap();
    let is_slim = async {
        while mapped(init) * 2 > mapped(host.monitor_pid(task)) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), is_slim).await.expect("the init maps less than half as much as its monitor");
    host.runtime().remove(task).await.unwrap();
    host.assert_clean();
}
