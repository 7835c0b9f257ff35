//! Compares the environment inside a container with that of other runtimes.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::fixture::Host;
use super::isolation::STATUS;

/// Prints the mounts and their flags, devices, masked paths, permitted operations and process
/// attributes.
const INSPECT_SCRIPT: &str = r#"
    sed -E 's/^([^ ]+ ){4}([^ ]+ [^ ]+) (.* )?- ([^ ]+) .*/mount \2 \3\4/' /proc/self/mountinfo | awk '{ top[$2] = $0 } END { for (at in top) print top[at] }'
    awk '$2 ~ "^/dev" { print "options", $2, $4 }' /proc/self/mounts
    for p in /dev/* /dev/pts/* /proc/keys /proc/kcore /proc/timer_list /proc/sysrq-trigger /sys/firmware; do stat -c '%N %F %a %u %g %t %T' $p; done 2>/dev/null
    for p in /proc/sys/kernel/panic /sys/x /sys/fs/cgroup/x /sys/firmware/x /dev/x /dev/shm/x /x; do (: >$p) 2>/dev/null && echo "writes $p"; done
    mount -t tmpfs none /tmp 2>/dev/null && echo mounts
    unshare -U true 2>/dev/null && echo unshares
    mknod /dev/disk b 254 0 && head -c1 /dev/disk >/dev/null 2>&1 && echo reads a disk
    sed 's/^/may use /' /sys/fs/cgroup/devices/devices.list 2>/dev/null
    echo descriptors $(ls /proc/self/fd); echo oom $(cat /proc/self/oom_score_adj); echo umask $(umask); echo session $(cut -d' ' -f6 /proc/$$/stat)
    echo pid $$; echo most $(cat /sys/fs/cgroup/pids/pids.max /sys/fs/cgroup/pids.max 2>/dev/null); echo links $(ls /sys/class/net) $(cat /sys/class/net/lo/flags)
    grep -E ':(memory|pids|devices|freezer|cpu.*):' /proc/self/cgroup; grep SigBlk /proc/self/status; ulimit -c; env | grep -v ^HO
"#;

/// Mounts the bundle's overlay and runs it. runc is confused by the empty v2 tree of a hybrid layout.
const RUNC: &str = r#"
    umount /sys/fs/cgroup/unified 2>/dev/null
    mount -t overlay overlay -o "lowerdir=$LOWER,upperdir=upper,workdir=work" rootfs && runc --root "$PWD/state" run --bundle . compared
"#;

/// Returns the output of a script in runc, with the spec and the image that the embedded runtime would use.
async fn run_in_runc(host: &Host, script: &str) -> String {
    let (config, bundle) = (host.config_of(script, |spec| spec.container.init = false), host.dir.path().join("bundle"));
    let layers = host.runtime().write_bundle(&config, "compared", &bundle).await.unwrap();
    let lower: Vec<String> = layers.iter().rev().map(|layer| layer.display().to_string()).collect();
    let mut command = Command::new("unshare");
    command.args(["--mount", "--propagation", "private", "sh", "-c", RUNC]).env("LOWER", lower.join(":"));
    let output = command.current_dir(bundle).stdin(Stdio::null()).output().await.unwrap();
    // runc creates the parent cgroup in hierarchies that the embedded runtime does not clean up.
    let root = Path::new("/sys/fs/cgroup");
    for hierarchy in std::fs::read_dir(root).unwrap().flatten().map(|entry| entry.path()).chain([root.into()]) {
        let _ = std::fs::remove_dir(hierarchy.join(host.runtime().cgroup_parent().trim_start_matches('/')));
    }
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_environment_inside_a_container_matches_runc() {
    let (host, script) = (Host::new().await, format!("{STATUS}{INSPECT_SCRIPT}"));
    let theirs = run_in_runc(&host, &script).await;
    let (ours, _) = host.run(&script, |spec| spec.container.init = false).await;
    let [ours, theirs] = [&ours, &theirs].map(|text| text.lines().collect::<BTreeSet<_>>());
    assert!(ours.len() > 60, "{ours:#?}");
    let (only_ours, only_theirs): (Vec<_>, Vec<_>) = (ours.difference(&theirs).collect(), theirs.difference(&ours).collect());
    assert_eq!((only_ours, only_theirs), (Vec::new(), Vec::new()));
}
