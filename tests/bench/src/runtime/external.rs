//! Measures an external OCI runtime. One shell per concurrent worker runs its share of the
//! containers in sequence.

use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Instant;

use futures::future::try_join_all;

use super::bundle::Bundle;
use super::{StartBench, StartBenchResult, figures, host_cpu_time};

/// Where the cgroup hierarchies are mounted.
const ROOT: &str = "/sys/fs/cgroup";

/// The shell script that runs one worker's containers. It runs in a private mount namespace, where
/// it mounts the overlay. On hosts with both cgroup v1 and v2, it first unmounts the empty v2
/// hierarchy, because crun 1.8 refuses to run if that hierarchy is visible.
const SCRIPT: &str = r#"
umount /sys/fs/cgroup/unified 2>/dev/null || true
mount -t overlay overlay -o "$OVERLAY" "$BUNDLE/rootfs" || exit 1
i=0
while [ $i -lt "$COUNT" ]; do
    "$TOOL" --root "$STATE" run --bundle "$BUNDLE" "bench-$WORKER-$i" </dev/null || exit 1
    i=$((i + 1))
done
"#;

pub(super) async fn measure(bench: &StartBench, name: &str, program: &Path) -> Result<StartBenchResult, String> {
    let dir = bench.runtime.data_dir().join("bench").join(name);
    let mut bundles = Vec::new();
    for worker in 0..bench.parallel {
        bundles.push(Bundle::create(bench, &dir, worker).await?);
    }
    let (begun, cpu) = (Instant::now(), host_cpu_time());
    let workers = bundles.iter().enumerate().map(|(worker, bundle)| {
        let share = bench.containers / bench.parallel + u32::from((worker as u64) < u64::from(bench.containers % bench.parallel));
        let command = command(program, &dir.join("state"), bundle, worker, share);
        async { cluster_async::spawn_blocking(move || run(command)).await.map_err(|error| error.to_string())? }
    });
    let outcome = try_join_all(workers).await;
    let (wall, cpu) = (begun.elapsed(), host_cpu_time().saturating_sub(cpu));
    let _ = std::fs::remove_dir_all(&dir);
    remove_parent(bench);
    outcome.map(|_| figures(bench, name, wall, cpu))
}

/// Removes the parent cgroup from every hierarchy. Other runtimes also create it in hierarchies
/// that the embedded runtime does not use.
fn remove_parent(bench: &StartBench) {
    let hierarchies = std::fs::read_dir(ROOT).into_iter().flatten().flatten().map(|entry| entry.path());
    for root in hierarchies.chain([ROOT.into()]) {
        let _ = std::fs::remove_dir(root.join(bench.runtime.cgroup_parent().trim_start_matches('/')));
    }
}

fn command(program: &Path, state: &Path, bundle: &Bundle, worker: usize, share: u32) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--propagation", "private", "sh", "-c", SCRIPT]);
    command.env("TOOL", program).env("STATE", state).env("BUNDLE", &bundle.dir).env("OVERLAY", &bundle.overlay);
    command.env("WORKER", worker.to_string()).env("COUNT", share.to_string());
    command.stdin(Stdio::null()).stdout(Stdio::null());
    command
}

fn run(mut command: Command) -> Result<String, String> {
    // The callers have already configured stdout.
    let child = command.stderr(Stdio::piped()).spawn().map_err(|error| error.to_string())?;
    let Output { status, stdout, stderr } = child.wait_with_output().map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if status.success() { Ok(text(&stdout)) } else { Err(text(&stderr).trim().to_owned()) }
}
