//! Standbys on full disks, and in a recovery of the cluster.

use cluster_lab::Lab;
use cluster_lab::bucket::{LOCATION, S3};
use serde_json::Value;

use super::{Shop, assert_nothing_lost};

const FILL_DISK: &str = "cd /var/lib/cluster; fallocate -l 9G filler; cat /dev/zero >>filler; cat /dev/zero >rest; sync";

impl Shop {
    fn save_state(&self) -> String {
        let state = self.project.path().join("state.backup").display().to_string();
        self.run(&format!("backup {state}"));
        state
    }

    fn recover(&mut self, state: &str) {
        self.lab.power_off("m1");
        self.recover_stopped_manager(state);
    }

    fn recover_stopped_manager(&mut self, state: &str) {
        self.lab.replace_disk("m1");
        self.lab.power_on("m1");
        self.run(&format!("recover --yes --from {state}"));
    }

    /// Has the standby take over, cuts it off, and recovers a state from before that. Returns the former owner and the standby.
    fn take_over_unknown_to(&mut self, save: impl FnOnce(&Self) -> String) -> [String; 2] {
        let [owner, standby] = self.until_state("current");
        self.until_writing(&owner);
        let state = save(self);
        self.lab.power_off(&owner);
        self.until_writing(&standby);
        self.lab.unplug(&standby);
        self.recover(&state);
        [owner, standby]
    }

    #[track_caller]
    fn assert_offers(&self, last_owner: &str, other: &str) {
        self.lab.until("both copies of both volumes are listed", || (self.volumes().len() == 6).then_some(()));
        let status = self.lab.try_run("m1", &["status"]).out;
        let is_offered = |host: &str| status.contains(&format!("to use the data that was found on {host}"));
        assert_eq!([is_offered(last_owner), is_offered(other)], [true, false], "{status}");
    }
}

#[test]
fn a_full_host_hands_its_volume_over_and_gets_none() {
    let mut lab = Lab::boot(&["m1", "w1", "w2"]);
    for host in ["w1", "w2"] {
        let image = lab.disk(host).join("image").display().to_string();
        lab.shell(host, &format!("truncate -s 5G {image} && mkfs.ext4 -q -m 0 {image} && mount -o loop {image} /var/lib/cluster"));
        lab.shell(host, "chmod 700 /var/lib/cluster");
    }
    ["m1", "w1", "w2"].into_iter().for_each(|host| lab.start(host));
    lab.form(&["m1"], &["w1", "w2"]);
    lab.import("m1");
    let Some(shop) = Shop::on(lab, "m1") else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    let fill = format!("set -e; findmnt -no SOURCE /var/lib/cluster | tail -1 | grep ^/dev/loop; set +e; {FILL_DISK}");

    assert_eq!(shop.lab.shell(&standby, &fill).code, 0);
    shop.until_status(&format!("the disk of {standby} is full"));
    assert!(shop.refused(&format!("volume move --to {standby} shop_data shop_extra")).contains("is full"));
    assert_eq!(shop.until_writing(&owner).len(), 1);
    shop.lab.shell(&standby, "rm /var/lib/cluster/filler");
    shop.until_state("current");

    assert_eq!(shop.lab.shell(&owner, &fill).code, 0);
    shop.run(&format!("volume move --to {standby} shop_data shop_extra"));
    assert_nothing_lost(&shop.until_writing(&standby));
}

#[test]
fn a_recovery_from_before_a_handover_offers_the_data_of_the_last_owner() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    let state = shop.save_state();
    shop.run(&format!("volume move --to {standby} shop_data shop_extra"));
    assert_eq!(shop.until_state("current"), [standby.clone(), owner.clone()]);
    shop.until_writing(&standby);

    shop.recover(&state);
    shop.assert_offers(&standby, &owner);
}

#[test]
fn a_recovery_from_before_a_takeover_does_not_start_the_former_owner() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.take_over_unknown_to(Shop::save_state);
    shop.lab.power_on(&owner);
    shop.until_status(&format!("{standby} may have taken it over since the recovered state"));
    shop.until_status(&format!("node {standby} is down"));
    assert_eq!(shop.until_writing(&standby).len(), 2);
    shop.lab.plug(&standby);
    shop.assert_offers(&standby, &owner);
    assert_eq!(shop.runs().len(), 2);
}

#[test]
fn a_former_owner_that_leaves_and_joins_a_recovered_cluster_does_not_start() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.take_over_unknown_to(Shop::save_state);
    shop.run(&format!("node rm --force {owner}"));
    shop.lab.power_on(&owner);
    shop.lab.run_ok(&owner, &["leave", "--force"]);
    shop.lab.join("m1", "worker", &[&owner]);
    shop.replaced();
    shop.until_status(&format!("{standby} may have taken it over since the recovered state"));
    assert_eq!(shop.until_writing(&standby).len(), 2);
}

#[test]
fn a_former_owner_does_not_start_after_a_recovery_from_before_its_standby_was_added() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("false", "node.role==worker");
    let state = shop.save_state();
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.take_over_unknown_to(|_| state);
    let count = shop.runs().len();
    shop.lab.power_on(&owner);
    shop.until_status("may be writing to a later copy, so first have all old hosts join");
    assert_eq!(shop.until_writing(&standby).len(), count);
}

#[test]
fn a_recovery_restores_no_backup_while_the_standby_is_running() {
    let Some(mut shop) = Shop::on(Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &["x1", S3]), "m1") else { return };
    shop.lab.start_s3("garage");
    shop.lab.create_bucket_target("m1", "--schedule never --verify never");
    shop.deploy("true", "node.hostname!=m1");
    let [owner, standby] = shop.until_state("current");
    shop.run("volume backup shop_data");
    let states = || shop.lab.restic("cluster", "snapshots --json").matches("short_id").count();
    shop.lab.until("the state with the volume's backup is saved", || (states() > 1).then_some(()));
    shop.lab.signal_s3("STOP");
    shop.lab.power_off(&owner);
    shop.until_writing(&standby);
    shop.lab.power_off("m1");
    shop.lab.signal_s3("CONT");

    shop.lab.start("x1");
    let recover = format!("cluster recover --yes --from {LOCATION} --passphrase-file $RESTIC_PASSWORD_FILE");
    assert_eq!(shop.lab.with_credentials("x1", &recover).code, 0);
    "x1".clone_into(&mut shop.via);
    shop.until_status(&format!("{standby} is still running, and may have newer data as its standby"));
    assert_eq!(shop.until_writing(&standby).len(), 2);
}

#[test]
fn a_recovery_from_before_a_change_of_the_standby_waits_for_the_later_one() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2", "w3"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, first] = shop.until_state("current");
    shop.until_writing(&owner);
    let state = shop.save_state();
    shop.run(&format!("node drain {first}"));
    let [_, second] = shop.lab.until("the standby is replaced", || Some(shop.until_state("current")).filter(|[_, it]| *it != first));
    shop.lab.power_off(&owner);
    shop.until_writing(&second);

    shop.lab.unplug(&second);
    shop.recover(&state);
    shop.lab.power_on(&owner);
    shop.until_status(&format!("{second} may have taken it over since the recovered state"));
    shop.until_status(&format!("node {second} is down"));
    assert_eq!(shop.until_writing(&second).len(), 2);
    shop.lab.plug(&second);
    shop.assert_offers(&second, &owner);
    assert_eq!(shop.runs().len(), 2);
}

#[test]
fn a_recovery_waits_for_a_later_owner_and_lists_the_copy_of_its_standby_if_that_owner_is_gone() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2", "w3"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, second] = shop.until_state("current");
    shop.until_writing(&owner);
    let state = shop.save_state();
    shop.lab.power_off(&owner);
    shop.until_writing(&second);
    let [_, third] = shop.until_state("current");

    shop.lab.power_off(&second);
    shop.recover(&state);
    shop.lab.power_on(&owner);
    shop.until_status(&format!("{second} may have taken it over since the recovered state"));
    shop.until_status(&format!("node {second} is down"));
    shop.run(&format!("node rm --force {second}"));
    // The lost manager could have become a standby too.
    shop.until_status("have m1 join the cluster");
    let status = shop.lab.try_run("m1", &["status"]).out;
    let (_, advice) = status.split_once("have m1 join the cluster; if it is powered off for good: cluster ").unwrap();
    shop.run(advice.split_once(')').unwrap().0);
    shop.until_status("compare the copies first");
    let found = || shop.volumes().into_iter().filter(|it| it["Name"].as_str().unwrap().starts_with("shop_data-replaced-"));
    assert!([&owner, &third].iter().all(|host| found().any(|it| it["Node"] == **host)), "{:?}", shop.volumes());
    assert_eq!(shop.runs().len(), 2);
}

#[test]
fn an_owner_that_joins_long_after_its_standby_keeps_the_volume() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    let state = shop.save_state();
    shop.lab.power_off("m1");
    shop.lab.unplug(&owner);
    shop.recover_stopped_manager(&state);
    shop.until_status(&format!("is on {owner}, which is down"));
    // Otherwise a lease from the standby could arrive just in time.
    assert_eq!(shop.lab.shell(&standby, &format!("ip route add blackhole {}", shop.lab.ip(&owner))).code, 0);
    shop.lab.plug(&owner);
    let runs = shop.until_writing(&owner);
    assert!(runs.iter().all(|run| run.node == owner), "{runs:?}");
}

#[test]
fn a_recovery_from_before_the_removal_of_a_standby_makes_a_new_copy() {
    recover_a_set_that_has_ended(false);
}

#[test]
fn a_recovery_from_before_a_standby_was_added_again_keeps_the_service_running() {
    recover_a_set_that_has_ended(true);
}

fn recover_a_set_that_has_ended(is_added_again: bool) {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    let state = shop.save_state();
    shop.deploy("false", "node.role==worker");
    shop.lab.until("the standby's pool is gone", || (!shop.has_pool(&standby) && !shop.has_pool(&owner)).then_some(()));
    if is_added_again {
        shop.deploy("true", "node.role==worker");
        shop.until_state("current");
    }
    shop.recover(&state);
    shop.lab.until("the new standby has a copy", || shop.volume()["Standby"]["LagSeconds"].is_number().then_some(()));
    shop.until_writing(&owner);
    shop.run(&format!("volume move --to {standby} shop_data shop_extra"));
    assert_nothing_lost(&shop.until_writing(&standby));
}

#[test]
fn a_recovery_from_before_a_restore_finds_the_restored_data() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.lab.create_hosts_target("m1", "--schedule never --verify never");
    shop.deploy("true", "node.role==worker");
    let [owner, _] = shop.until_state("current");
    shop.in_volume(&owner, "echo restored >mark");
    shop.run("volume backup shop_data");
    shop.in_volume(&owner, "echo broken >mark");
    let state = shop.save_state();
    shop.run("volume restore --yes shop_data");
    shop.until_state("current");
    shop.until_writing(&owner);

    shop.recover(&state);
    shop.until_status("the data of volume shop_data is missing on");
    shop.until_status("service shop-db is down");
    let status = shop.lab.try_run("m1", &["status"]).out;
    assert_eq!(status.matches("the data of volume shop_data is missing on").count(), 1, "{status}");
    // The first copy has the data from before the restore.
    let is_copy = |it: &Value| it["Node"] == *owner && it["Name"].as_str().unwrap().starts_with("shop_data-replaced-");
    let found = shop.lab.until("the restored data is found", || shop.volumes().into_iter().filter(is_copy).nth(1));
    let restore = format!("volume restore --yes --from {} shop_data", found["Name"].as_str().unwrap());
    shop.lab.until("the found data is used", || (shop.project.try_run(&shop.lab, "m1", &restore).code == 0).then_some(()));
    assert_nothing_lost(&shop.until_writing(&owner));
    assert_eq!(shop.in_volume(&owner, "cat mark"), "restored\n");
    shop.until_state("current");
}

#[test]
fn a_recovery_of_a_current_record_does_not_stop_the_service() {
    let Some(mut shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, standby] = shop.until_state("current");
    shop.until_writing(&owner);
    let state = shop.save_state();
    shop.recover(&state);
    shop.run(&format!("volume move --to {standby} shop_data shop_extra"));
    let runs = shop.until_writing(&standby);
    assert_nothing_lost(&runs);
    assert_eq!(runs.len(), 2);
}
