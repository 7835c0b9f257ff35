//! Conversions, and the other operations on a volume that has a standby.

use super::{Shop, assert_nothing_lost};

/// Files whose attributes a careless copy would change.
const FILL: &str = "mkdir -p tree/deep; echo one >tree/one; ln tree/one tree/deep/same; ln -s /etc/passwd tree/link; mkfifo tree/pipe
    chown 12:34 tree/one; chmod 4751 tree/one; chmod 2750 tree/deep; truncate -s 1G tree/sparse; touch -d @1000000000 tree/one; sleep 2";
const DESCRIBE: &str = "find tree -printf '%p %y %m %U %G %T@ %l\\n' | sort; stat -c %h tree/one; test $(du -sm tree | cut -f1) -lt 5";

impl Shop {
    #[track_caller]
    pub(super) fn in_volume(&self, host: &str, script: &str) -> String {
        let answer = self.lab.shell(host, &format!("set -e; cd /var/lib/cluster/volumes/shop_data/data; {script}"));
        assert_eq!(answer.code, 0, "{answer:?}");
        answer.out
    }
}

#[test]
fn a_volume_is_converted_moved_and_converted_back_with_one_stop_each() {
    let Some(shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("false", "node.platform.os==linux");
    let home = shop.volume()["Node"].as_str().unwrap().to_owned();
    shop.until_writing(&home);
    shop.in_volume(&home, FILL);
    let files = shop.in_volume(&home, DESCRIBE);
    shop.write_file("true", "node.platform.os==linux");
    assert!(shop.run("plan").contains("It is converted with one stop"));
    shop.run("deploy");
    let [_, standby] = shop.until_state("current");
    let step = |node: &str, count: usize| {
        let runs = shop.until_writing(node);
        assert_nothing_lost(&runs);
        assert_eq!((runs.len(), shop.in_volume(node, DESCRIBE)), (count, files.clone()));
    };
    step(&home, 2);

    let third = ["m1", "w1", "w2"].into_iter().find(|node| ![&home, &standby].contains(&&node.to_string())).unwrap();
    for (count, node) in [(3, &*standby), (4, third)] {
        shop.run(&format!("volume move --to {node} shop_data shop_extra"));
        step(node, count);
    }

    assert!(shop.deploy("false", "node.platform.os==linux").contains("loses its standby"));
    shop.lab.until("the pools are removed", || ["m1", "w1", "w2"].iter().all(|host| !shop.has_pool(host)).then_some(()));
    step(third, 5);
    assert_eq!(Vec::from_iter(shop.volumes().iter().map(|volume| volume["Standby"].is_null())), [true, true]);
}

#[test]
fn a_backup_reads_a_snapshot_and_a_restored_volume_gets_a_new_standby() {
    let Some(shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.lab.create_hosts_target("m1", "--schedule never --verify never");
    shop.deploy("true", "node.role==worker");
    let [owner, _] = shop.until_state("current");
    shop.in_volume(&owner, "echo before >mark");
    shop.run("volume backup shop_data");
    assert_eq!(shop.lab.list("m1", &["volume", "backups", "shop_data"])[0]["Method"], "snapshot");
    shop.in_volume(&owner, "echo after >mark");
    assert!(shop.refused(&format!("volume import --replace --yes shop_data {}", shop.lab.image().display())).contains("restore --from"));

    shop.run("volume restore --yes shop_data");
    assert_eq!(shop.lab.shell(&owner, &format!("cat /var/lib/cluster/volumes/{}/data/mark", shop.replaced())).out, "after\n");
    let [_, standby] = shop.until_state("current");
    shop.run(&format!("volume move --to {standby} shop_data shop_extra"));
    assert_eq!(shop.in_volume(&standby, "cat mark"), "before\n");
    assert_nothing_lost(&shop.until_writing(&standby));
    assert_eq!(shop.volumes().len(), 4, "only the restore has set data aside: {}", shop.run("volume ls"));
}

#[test]
fn a_backup_fails_if_a_conversion_deletes_the_files_that_it_reads() {
    let Some(shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.lab.create_hosts_target("m1", "--schedule never --verify never");
    shop.deploy("false", "node.role==worker");
    let owner = shop.volume()["Node"].as_str().unwrap().to_owned();
    shop.in_volume(&owner, "for number in $(seq 50); do head -c 2M /dev/urandom >file-$number; done; sleep 2");
    let mut backup = shop.lab.spawn("m1", &["volume", "backup", "shop_data"]);
    // The process is stopped while it stores the idle files, which comes before any pause of the container.
    let stop = "timeout 60 sh -c 'until pid=$(pgrep -f ^cluster.backup-process) && ls -l /proc/$pid/fd | grep -q /file-; do :; done
        kill -STOP $pid && echo $pid'";
    let pid = shop.lab.shell(&owner, stop).out;
    shop.deploy("true", "node.role==worker");
    shop.until_state("current");
    assert_eq!(shop.lab.shell(&owner, &format!("kill -CONT {pid}")).code, 0);
    assert!(!backup.wait().unwrap().success());
    assert!(shop.run("events --since 10m --until 0s").contains("while it was being read"));
    shop.run("volume backup shop_data");
    let backups = shop.lab.list("m1", &["volume", "backups", "shop_data"]);
    assert!(backups.len() == 1 && backups[0]["Size"].as_u64() > Some(100 << 20), "{backups:?}");
}

#[test]
fn a_host_without_btrfs_is_refused_with_the_reason() {
    let Some(shop) = Shop::new(&["m1"], &["w1"]) else { return };
    shop.lab.shell("w1", "mount --bind /dev/null $(command -v btrfs)");
    shop.write_file("true", "node.platform.os==linux");
    let error = shop.refused("deploy");
    assert!(error.contains("volume shop_data cannot have a standby: w1: "), "{error}");
    assert_eq!(shop.volumes().len(), 0);

    assert!(shop.deploy("true", "node.role==manager").contains("has no standby until a second node can run"));
    shop.until_writing("m1");
    shop.until_status("volume shop_data has no standby");
}

#[test]
fn a_release_that_is_undone_does_not_end_the_standby() {
    let Some(shop) = Shop::new(&["m1"], &["w1", "w2"]) else { return };
    shop.deploy("true", "node.role==worker");
    let [owner, _] = shop.until_state("current");
    // `ls` would miss a snapshot that is replaced after the shell has expanded its name.
    let list = "cd /var/lib/cluster/volumes/.standby/pool; printf '%s\\n' */snapshots/[0-9]* | cut -d - -f 1 | uniq";
    let sets = || shop.lab.shell(&owner, list).out;
    let before = sets();
    assert!(!before.contains('*'), "the owner has no snapshot");
    shop.write_file("false", "node.role==worker");
    let broken = "services: {broken: {image: web, command: [sh, -c, 'sleep 3; exit 1'], healthcheck: {test: ['CMD', 'false']}}}";
    shop.project.write("compose.override.yaml", broken);
    shop.refused("deploy");
    shop.until_state("current");
    assert_eq!(sets(), before, "the set and its pairing are the same");
}
