//! Compares the environment inside a container with that of other runtimes.

use std::collections::BTreeSet;
use std::path::Path;

use cluster_runtime::bench::{StartBench, other};

use super::fixture::Host;
use super::isolation::STATUS;

/// Prints the mounts and their flags, devices, masked paths, permitted operations and process
/// attributes.
const LOOK: &str = r#"
    sed -E 's/^([^ ]+ ){4}([^ ]+ [^ ]+) (.* )?- ([^ ]+) .*/mount \2 \3\4/' /proc/self/mountinfo | awk '{ top[$2] = $0 } END { for (at in top) print top[at] }'
    awk '$2 ~ "^/dev" { print "options", $2, $4 }' /proc/self/mounts
    for p in /dev/* /dev/pts/* /proc/keys /proc/kcore /proc/timer_list /proc/sysrq-trigger /sys/firmware; do stat -c '%N %F %a %u %g %t %T' $p; done 2>/dev/null
    for p in /proc/sys/kernel/panic /sys/x /sys/fs/cgroup/x /sys/firmware/x /dev/x /dev/shm/x /x; do (: >$p) 2>/dev/null && echo "writes $p"; done
    mount -t tmpfs none /tmp 2>/dev/null && echo mounts
    unshare -U true 2>/dev/null && echo unshares
    mknod /dev/disk b 254 0 && head -c1 /dev/disk >/dev/null 2>&1 && echo reads a disk
    sed 's/^/may use /' /sys/fs/cgroup/devices/devices.list 2>/dev/null | grep -v ' 10:200 '
    echo descriptors $(ls /proc/self/fd); echo oom $(cat /proc/self/oom_score_adj); echo umask $(umask); echo session $(cut -d' ' -f6 /proc/$$/stat)
    echo pid $$; echo most $(cat /sys/fs/cgroup/pids/pids.max /sys/fs/cgroup/pids.max 2>/dev/null); echo links $(ls /sys/class/net) $(cat /sys/class/net/lo/flags)
    grep -E ':(memory|pids|devices|freezer|cpu.*):' /proc/self/cgroup; grep SigBlk /proc/self/status; ulimit -c; env | grep -v ^HO
"#;

/// Returns the output lines that only this runtime produces, marked `+`, and those that only the
/// other one produces, marked `-`.
async fn differences(runtime: &str) -> Vec<String> {
    let (host, script) = (Host::new().await, format!("{STATUS}{LOOK}"));
    let command = ["sh", "-c", &script].map(str::to_owned).to_vec();
    let bench = StartBench { runtime: host.runtime().clone(), image: "busybox".to_owned(), command, containers: 1, parallel: 1 };
    let theirs = other(&bench, runtime, host.dir.path()).await.unwrap().unwrap_or_else(|| panic!("{runtime} is missing: see tests/run"));
    let (ours, _) = host.run(&script, |spec| spec.container.init = false).await;
    let [ours, theirs] = [&ours, &theirs].map(|text| text.lines().collect::<BTreeSet<_>>());
    assert!(ours.len() > 60, "{ours:#?}");
    ours.difference(&theirs).map(|line| format!("+{line}")).chain(theirs.difference(&ours).map(|line| format!("-{line}"))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_sees_what_it_sees_in_runc() {
    assert_eq!(differences("runc").await, [""; 0]);
}

/// libcontainer serves as a second reference implementation.
#[tokio::test(flavor = "multi_thread")]
async fn a_container_sees_what_it_sees_in_libcontainer() {
    let witness = Path::new(env!("CARGO_BIN_EXE_cluster-shim")).with_file_name("examples/witness");
    // Without libseccomp it applies no filter, and it leaves the loopback interface down.
    let known = ["+Seccomp:\t2", "+links lo 0x9", "-Seccomp:\t0", "-links lo 0x8", "-unshares"];
    assert_eq!(differences(witness.to_str().unwrap()).await, known);
}
