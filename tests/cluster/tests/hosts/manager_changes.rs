//! Managers that are replaced automatically, and managers whose address changes.

use cluster_lab::Lab;

use crate::firewalls::sh;

/// Waits until the cluster has exactly three managers, and all are up.
fn until_three_managers(lab: &Lab, host: &str, without: &str) {
    lab.until(&format!("there are three managers without {without}"), || {
        let cluster = &lab.list(host, &["status"])[0]["Cluster"];
        let role = lab.try_run(host, &["node", "inspect", "--format", "{{.Spec.Role}}", without]).out;
        (cluster["Managers"] == 3 && cluster["ManagersPresent"] == 3 && role.trim() == "worker").then_some(())
    });
}

fn until_writable(lab: &Lab, host: &str) {
    lab.until("the cluster accepts a change", || (lab.try_run(host, &["join-token", "worker", "--rotate"]).code == 0).then_some(()));
}

fn change_address(lab: &Lab, host: &str, to: &str) {
    sh(lab, host, &format!("ip address del {}/24 dev eth0; ip address add {to}/24 dev eth0", lab.ip(host)));
}

#[test]
fn five_hosts_outlive_all_three_original_managers() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &["w1", "w2"]);
    for host in ["w1", "w2"] {
        lab.run_ok("m1", &["node", "update", "--label-add", "cluster.manager=eligible", host]);
    }
    assert!(lab.try_run("m1", &["update", "--managers", "2"]).err.contains("use 3, 5 or 7"));
    lab.run_ok("m1", &["update", "--managers", "3", "--manager-timeout", "5s"]);
    for lost in ["m1", "m2"] {
        lab.power_off(lost);
        until_three_managers(&lab, "m3", lost);
    }
    lab.power_on("m1");
    lab.until("m1 returns as a worker and erases the state", || (!lab.disk("m1").join("raft").exists()).then_some(()));
    lab.power_off("m3");
    until_writable(&lab, "w1");
}

#[test]
fn a_manager_keeps_its_vote_at_a_new_address() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &[]);
    change_address(&lab, "m3", "10.77.0.33");
    let moved = || lab.try_run("m3", &["node", "inspect", "m3"]).out.contains("10.77.0.33:4740");
    lab.until("the state has the new address", || moved().then_some(()));
    lab.until("Raft has the new address", || lab.logs().contains("membership changed task=UpdateAddress").then_some(()));
    lab.power_off("m1");
    until_writable(&lab, "m3");
}

#[test]
fn a_worker_finds_its_only_manager_by_name_after_it_has_moved() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    sh(&lab, "w1", "echo 10.77.0.1 manager.test >/run/hosts; mount --bind /run/hosts /etc/hosts");
    ["m1", "w1"].into_iter().for_each(|host| lab.start(host));
    lab.run_ok("m1", &["init"]);
    let token = lab.run_ok("m1", &["join-token", "worker", "-q"]).out;
    lab.run_ok("w1", &["join", "--token", token.trim(), "manager.test"]);
    change_address(&lab, "m1", "10.77.0.33");
    sh(&lab, "w1", "echo 10.77.0.33 manager.test >/run/hosts");
    crate::overlay_paths::until_path(&lab, "w1", "m1", |path| path["Via"] == "10.77.0.33:4789");
    lab.until("new nodes are given the new address", || {
        lab.run_ok("m1", &["join-token", "worker"]).out.contains("10.77.0.33:4740").then_some(())
    });
}
