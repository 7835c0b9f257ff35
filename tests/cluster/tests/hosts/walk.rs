//! The basic scenario: a five-host cluster runs a service, scales it, and loses a host.

use std::collections::BTreeSet;
use std::time::Instant;

use cluster_lab::{Lab, Project, Report, containers};

/// The gate runs this test in an emulated server too, so it has few hosts.
#[test]
fn a_stack_is_deployed_scaled_and_limited() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "shop");
    project.write("compose.yaml", "services:\n  web: {image: web, mem_limit: 64m, x-route: 'http://shop.test'}\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    project.run_ok(&lab, "m1", "scale web=2");
    let limit = "cat /sys/fs/cgroup/cluster-*/*/memory.max /sys/fs/cgroup/memory/cluster-*/*/memory.limit_in_bytes";
    assert_eq!(lab.shell("w1", limit).out, "67108864\n");

    lab.power_off("w1");
    lab.power_on("w1");
    lab.until_running("m1", "shop-web", 2);
    let request = format!("curl -sSf --noproxy '*' -H 'Host: shop.test' http://{}/cgi-bin/index.cgi", lab.ip("w1"));
    lab.until("w1 serves the site", || lab.shell("m1", &request).out.starts_with("container").then_some(()));
}

#[test]
fn a_service_runs_scales_and_survives_the_loss_of_a_host() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &["w1", "w2"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "3", "web"]);
    assert_eq!(lab.running("m1", "web").len(), 3);
    lab.run_ok("m2", &["service", "scale", "web=5"]);
    let tasks = lab.running("m3", "web");
    let hosts: BTreeSet<_> = tasks.iter().map(|task| task["Node"].as_str().unwrap().to_owned()).collect();
    assert_eq!((tasks.len(), hosts.len()), (5, 5), "five replicas on five hosts: {tasks:?}");

    let before = containers(&lab, "m1", "web");
    assert_eq!(before.len(), 5);
    let mut report = Report::default();
    let cut = Instant::now();
    lab.power_off("w1");
    lab.until("five tasks run without w1", || {
        let tasks = lab.running("m1", "web");
        (tasks.len() == 5 && tasks.iter().all(|task| task["Node"] != "w1")).then_some(())
    });
    report.add(cut.elapsed());
    report.print("worker host killed -> its tasks run elsewhere");
    let after = containers(&lab, "m1", "web");
    assert_eq!(before.intersection(&after).count(), 4, "the other four were not touched: {before:?} {after:?}");

    lab.power_on("w1");
    lab.until("w1 is ready again", || {
        lab.list("m1", &["node", "ls"]).iter().any(|node| node["Hostname"] == "w1" && node["Status"] == "Ready").then_some(())
    });
    assert_eq!(lab.running("m1", "web").len(), 5);
    lab.run_ok("m1", &["service", "rm", "web"]);
    for host in ["m1", "m2", "m3", "w1", "w2"] {
        lab.until(&format!("nothing of web is left on {host}"), || {
            // Prepared network namespaces remain, because they do not belong to a task yet.
            let left = lab.shell(host, "grep 'overlay.*/var/lib/cluster' /proc/mounts; find /sys/fs/cgroup -type d -path '*/cluster-*/*'");
            left.out.is_empty().then_some(())
        });
    }
}
