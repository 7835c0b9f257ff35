//! Tests a host with only cgroup v2. If this machine binds its controllers to v1, the v2 tree has
//! none.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::fixture::Host;

const GROUPS: &str = "/sys/fs/cgroup";

/// Mounts the v2 tree on `/sys/fs/cgroup` for this thread. The runtime and its processes inherit
/// that view.
fn leave_only_the_unified_tree() {
    let none: Option<&str> = None;
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    let tree = mounts.lines().find_map(|line| line.split_once(" cgroup2 ")?.0.split(' ').nth(1)).unwrap();
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
    mount(Some(tree), GROUPS, none, MsFlags::MS_BIND, none).unwrap();
}

#[tokio::test]
async fn a_container_starts_in_its_cgroup_with_device_rules_enforced() {
    leave_only_the_unified_tree();
    let host = Host::new().await;
    let script = "grep ^0: /proc/self/cgroup; grep -qx $$ /sys/fs/cgroup/cgroup.procs && echo member; mkdir /sys/fs/cgroup/x 2>/dev/null || echo fixed; \
                  head -c1 /dev/zero | wc -c; mknod /dev/log c 1 11 && (: </dev/log) 2>/dev/null || echo held";
    // A container with a volume joins its cgroup later.
    for image in ["busybox", "busybox-with-volume"] {
        let (text, _) = host.run(script, |spec| spec.container.image = image.to_owned()).await;
        assert_eq!(text, "0::/\nmember\nfixed\n1\nheld\n", "{image}");
    }
    host.assert_clean();
}
