//! Takeovers and handovers.

use super::{MANAGERS, Shop, assert_nothing_lost};
use crate::overlay_paths::cluster_behind_strict_nats;

#[test]
fn the_standby_takes_over_after_a_power_cut_and_a_drain_loses_nothing() {
    let Some(mut shop) = Shop::new(&MANAGERS, &[]) else { return };
    assert!(shop.deploy("true", "node.role==manager").contains("volume shop_data gets a standby"));
    let [owner, standby] = shop.until_state("current");
    assert_eq!(shop.until_writing(&owner).len(), 1, "a new volume is converted before its first start");
    assert_eq!(shop.volume()["Standby"]["Volumes"], serde_json::json!(["shop_data", "shop_extra"]));
    assert!(shop.run(&format!("what-if lose {owner}")).contains(&format!("The standby on {standby} would take over the volume shop_data")));
    assert!(shop.refused("volume takeover --yes shop_data").contains("cluster volume move"));

    let written = shop.runs()[0].last;
    shop.lab.until("the standby has those writes", || {
        let copies = shop.lab.shell(&standby, "tail -qn 1 /var/lib/cluster/volumes/.standby/pool/*/snapshots/[0-9]*/shop_data/data/log");
        copies.out.lines().any(|line| line.parse().is_ok_and(|number: u64| number >= written)).then_some(())
    });
    shop.avoid(&owner);
    shop.lab.power_off(&owner);
    let runs = shop.until_writing(&standby);
    assert!(runs.len() == 2 && runs[1].first > written, "{runs:?}");
    assert!(shop.run("events --since 10m --until 0s").contains(&format!("was taken over by {standby}, which lacks up to")));

    shop.lab.power_on(&owner);
    assert!(shop.replaced_writes(&owner) >= runs[0].last);

    let [_, next] = shop.until_state("current");
    let drained = shop.run(&format!("node drain {standby}"));
    assert!(!drained.contains("remain on") && !drained.contains("cannot move"), "the command waits for the handover: {drained}");
    assert_nothing_lost(&shop.until_writing(&next));
    assert_eq!(shop.volumes().len(), 4, "a handover leaves no copy behind");

    shop.run("down --volumes --yes");
    shop.run(&format!("volume rm --yes {}", shop.run("volume ls -q").replace('\n', " ")));
    shop.lab.until("the pools are removed", || MANAGERS.iter().all(|host| !shop.has_pool(host)).then_some(()));
    assert_eq!(shop.volumes(), [] as [serde_json::Value; 0]);
}

#[test]
fn an_owner_that_leaves_hands_its_volumes_over() {
    let Some(shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    let left = shop.lab.run_ok(&owner, &["leave"]);
    assert!(left.err.contains("is being handed over"), "{left:?}");
    assert_nothing_lost(&shop.until_writing(&standby));
    assert!(shop.run("events --since 10m --until 0s").contains("without a loss"));
}

#[test]
fn a_standby_that_is_too_far_behind_takes_over_only_on_request() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("{max_loss: 20s}", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.lab.power_off(&standby);
    shop.until_state("behind");
    assert_eq!(shop.until_writing(&owner).len(), 1, "a dead standby does not stop the service");
    shop.until_status(&format!("the standby of volume shop_data is on {standby}, which is down"));

    shop.lab.power_off(&owner);
    shop.lab.power_on(&standby);
    shop.until_status("to accept the loss of those writes: cluster volume takeover shop_data");
    assert!(shop.refused("volume takeover shop_data").contains("--yes"));
    assert_eq!(shop.runs().len(), 1);
    assert!(shop.run("volume takeover --yes shop_data").contains("seconds old"));
    shop.until_writing(&standby);

    // The user prefers the data with the lost writes.
    let last = shop.runs()[0].last;
    shop.lab.power_on(&owner);
    shop.run(&format!("volume restore --yes --from {} shop_data", shop.replaced()));
    assert_eq!(shop.until_state("current"), [owner.clone(), standby]);
    let runs = shop.until_writing(&owner);
    assert!(runs.last().unwrap().first > last, "{runs:?}");
}

#[test]
fn workers_behind_strict_nats_replicate_and_hand_over_through_a_manager() {
    let lab = cluster_behind_strict_nats();
    lab.import("m1");
    let Some(shop) = Shop::on(lab, "m1") else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    shop.run(&format!("volume move --to {standby} shop_data shop_extra"));
    assert_nothing_lost(&shop.until_writing(&standby));
    assert_eq!(shop.until_state("current"), [standby, owner]);
}

#[test]
fn a_deploy_waits_for_a_takeover_and_a_removed_owner_lists_its_data_when_it_joins_again() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    shop.lab.power_off(&owner);
    shop.deploy("true", "node.role!=manager");
    let last = shop.until_writing(&standby)[0].last;

    shop.run(&format!("node rm --force {owner}"));
    shop.lab.power_on(&owner);
    shop.lab.run_ok(&owner, &["leave", "--force"]);
    shop.lab.join("m1", "worker", &[&owner]);
    assert_eq!(shop.until_state("current"), [standby, owner.clone()]);
    assert!(shop.replaced_writes(&owner) >= last);
}

#[test]
fn the_standby_takes_over_from_a_removed_owner_that_is_still_running() {
    let Some(shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    shop.run(&format!("node rm --force {owner}"));
    assert_eq!(shop.until_writing(&standby).len(), 2);
}

#[test]
fn the_status_announces_no_takeover_from_an_owner_that_reaches_only_its_standby() {
    let Some(shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    assert_eq!(shop.lab.shell(&owner, &format!("ip route add blackhole {}", shop.lab.ip("m1"))).code, 0);
    shop.until_status(&format!("does not take over by itself, because {owner} is cut off from the managers"));
    assert_eq!(shop.until_writing(&owner).len(), 1);
    shop.lab.unplug(&owner);
    assert_eq!(shop.until_writing(&standby).len(), 2);
}

#[test]
fn a_move_that_ends_in_a_takeover_reports_the_loss() {
    cut_the_power_during(|_, standby| format!("volume move --to {standby} shop_data shop_extra"));
}

#[test]
fn a_drain_that_ends_in_a_takeover_reports_the_loss() {
    cut_the_power_during(|owner, _| format!("node drain {owner}"));
}

fn cut_the_power_during(command: impl Fn(&str, &str) -> String) {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    // The container ignores that signal, so the handover lasts.
    shop.project.write("compose.override.yaml", "services: {db: {stop_signal: SIGWINCH, stop_grace_period: 2m}}");
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    let running = shop.lab.spawn("m1", &Vec::from_iter(command(&owner, &standby).split(' ')));
    shop.until_state("handing-over");
    shop.lab.power_off(&owner);
    let output = running.wait_with_output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains("E0421") && error.contains(&format!("was taken over by {standby}, which lacks up to")), "{error}");
    shop.until_writing(&standby);
}
