//! Sets up and uninstalls a cluster over ssh, on hosts that only have an ssh server.

use cluster_lab::Lab;

/// Lists the traces of `cluster` on a host: files, processes, interfaces, rules and cgroups. The
/// patterns are narrow because other programs on the machine also have "cluster" in their names.
const TRACES: &str = "ls -d /usr/bin/cluster /usr/bin/cluster.* /usr/bin/.cluster* /var/lib/cluster/* /run/cluster /var/log/cluster* 2>/dev/null; \
    find /etc/needrestart 2>/dev/null; \
    pgrep -ax cluster; nft list tables; ls /sys/class/net; find /sys/fs/cgroup -name 'cluster*'; getent group cluster";

fn traces(lab: &Lab, host: &str) -> String {
    lab.shell(host, TRACES).out
}

#[test]
fn bare_hosts_are_set_up_and_uninstalled_with_one_command_each() {
    let lab = Lab::bare(&["h1", "h2", "h3", "h4"]);
    let nothing = traces(&lab, "h2");
    let at = |host: &str| format!("root@{}", lab.ip(host));
    let made = lab.run_with_ssh("admin", &format!("init --name bare {}", at("h1")));
    assert!(made.code == 0 && made.err.contains("Cluster bare is ready"), "{made:?}");
    let cluster = |words: &str| lab.run_with_ssh("admin", &format!("-H ssh://{} {words}", at("h1")));

    // If one host fails its checks, no host is changed.
    lab.shell("h4", "busybox nc -ll -p 4740 -e /bin/true >/dev/null 2>&1 &");
    let refused = cluster(&format!("node add {} {}", at("h2"), at("h4")));
    assert!(refused.code == 1 && refused.err.contains("FAIL") && refused.err.contains("Nothing was changed"), "{refused:?}");
    assert_eq!((&traces(&lab, "h2"), &traces(&lab, "h4")), (&nothing, &nothing), "{refused:?}");
    // If the daemon fails to start, the whole installation on that host is rolled back.
    lab.shell("h4", "pkill busybox; touch /run/cluster");
    let refused = cluster(&format!("node add {}", at("h4")));
    assert!(refused.code == 1 && refused.err.contains("the daemon failed to start") && refused.err.contains("rolled back"), "{refused:?}");
    lab.shell("h4", "rm -f /run/cluster");
    assert_eq!(traces(&lab, "h4"), nothing, "{refused:?}");

    let both = format!("node add --label disk=ssd {} {}", at("h2"), at("h3"));
    let added = cluster(&both);
    assert_eq!((added.code, added.out.lines().count()), (0, 2), "{added:?}");
    let nodes = cluster("node ls --filter node.label=disk=ssd --format '{{.Hostname}} {{.Status}}'").out;
    assert_eq!(nodes.lines().collect::<std::collections::BTreeSet<_>>(), ["h2 Ready", "h3 Ready"].into(), "{nodes}");
    // needrestart evaluates the file as Perl, and leaves alone the units whose pattern has the value 0.
    let exempt = r#"do "/etc/needrestart/conf.d/cluster.conf"; $rules = $nrconf{override_rc};
        for $unit (@ARGV) { print "$unit\n" if grep { $unit =~ $_ && !$rules->{$_} } keys %$rules }"#;
    assert_eq!(lab.shell("h2", &format!("perl -e '{exempt}' cluster.service mysql-cluster.service")).out, "cluster.service\n");
    let daemons = || ["h1", "h2", "h3"].map(|host| lab.shell(host, "pgrep -xf '.*cluster daemon'").out);
    let before = daemons();
    let again = cluster(&both);
    assert!(
        again.code == 0 && again.err.matches("is already a node of the cluster").count() == 2 && again.out.len() == added.out.len(),
        "{again:?}"
    );
    assert_eq!(daemons(), before, "repeating the command changes nothing");

    let last = lab.run_with_ssh("admin", &format!("uninstall {}", at("h1")));
    assert!(last.code == 1 && last.err.contains("last manager") && last.err.contains("--force"), "{last:?}");
    let all = lab.run_with_ssh("admin", &format!("uninstall {} {} {}", at("h3"), at("h2"), at("h1")));
    assert!(all.code == 1 && all.err.contains("Nothing was changed.") && all.err.contains("--force"), "{all:?}");
    assert_eq!(daemons(), before, "no host is uninstalled if the last one would be refused");
    lab.shell("h2", "mkdir -p /var/lib/cluster/volumes/db");
    let gone = lab.run_with_ssh("admin", &format!("uninstall {} {}", at("h2"), at("h3")));
    assert_eq!(gone.code, 0, "{gone:?}");
    let but_volumes = format!("/var/lib/cluster/volumes\n{nothing}");
    assert_eq!((traces(&lab, "h2"), traces(&lab, "h3")), (but_volumes, nothing), "{gone:?}");
    assert_eq!(cluster("node ls -q").out.lines().count(), 1, "the nodes were removed from the cluster");
}

#[test]
fn managers_with_autolock_get_a_new_binary_one_at_a_time() {
    let lab = Lab::bare(&["h1", "h2", "h3"]);
    let [h1, h2, h3] = ["h1", "h2", "h3"].map(|host| format!("root@{}", lab.ip(host)));
    assert_eq!(lab.run_with_ssh("admin", &format!("init --autolock {h1}")).code, 0);
    let cluster = |words: &str| lab.run_with_ssh("admin", &format!("-H ssh://{h1} {words}"));
    assert_eq!(cluster(&format!("node add --manager {h2} {h3}")).code, 0);
    let key = cluster("unlock-key -q").out.trim().to_owned();
    for host in ["h2", "h3"] {
        lab.until("its disk is locked", || (lab.shell(host, "grep -q locked_with /var/lib/cluster/keyring.json").code == 0).then_some(()));
    }
    let next = lab.directory().join("next").display().to_string();
    lab.shell("admin", &format!("cp {} {next} && echo next >>{next}", cluster_lab::binary().display()));
    let has_next = || ["h2", "h3"].map(|host| lab.shell(host, &format!("cmp -s {next} /usr/bin/cluster")).code == 0);
    let upgrade = format!("node add --binary {next} {h2} {h3}");

    // The second attempt finds h2 locked.
    for _ in 0..2 {
        let stopped = cluster(&upgrade);
        assert!(stopped.code == 1 && stopped.err.contains("run `cluster unlock` on h2"), "{stopped:?}");
        assert_eq!(has_next(), [true, false]);
    }
    assert_eq!(lab.shell("h2", &format!("echo {key} | cluster unlock")).code, 0);
    assert!(cluster(&upgrade).err.contains("run `cluster unlock` on h3"));
    assert_eq!(lab.shell("h3", &format!("echo {key} | cluster unlock")).code, 0);
    assert_eq!((cluster(&upgrade).code, has_next()), (0, [true, true]));
}
