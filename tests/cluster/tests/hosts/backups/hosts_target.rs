//! A `hosts` target keeps two copies, replaces a lost one, and can bring the managers back.

use cluster_lab::Lab;
use cluster_lab::bucket::tools;

use super::{assert_fails, create_db, exec};

pub(super) fn holders(lab: &Lab, repository: &str) -> Vec<String> {
    let repositories = lab.list("m1", &["backup-target", "inspect", "peers"]).remove(0)["Repositories"].clone();
    let found = repositories.as_array().unwrap().iter().find(|found| found["Path"] == repository).unwrap();
    serde_json::from_value(found["Hosts"].clone()).unwrap()
}

#[test]
fn copies_on_other_hosts_survive_damage_a_full_disk_and_the_loss_of_the_managers() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2", "w3"]);
    let passphrase = lab.passphrase_file();
    create_db(&lab, "w1", &[], "");
    exec(&lab, "m1", "db", "echo saved >/data/note; head -c 3000000 /dev/urandom >/data/large");
    lab.run_ok(
        "m1",
        &["backup-target", "create", "peers", "hosts", "--passphrase-file", &passphrase, "--schedule", "never", "--verify", "never"],
    );
    lab.run_ok("m1", &["volume", "backup", "data"]);
    let first = holders(&lab, "volumes/data");
    assert!(first.len() == 2 && !first.contains(&"w1".to_owned()), "{first:?}");
    let copy = "/var/lib/cluster/backups/*/volumes/data";
    let check = format!("{}/restic --no-cache --password-file {passphrase} -r {copy} check --read-data", tools().display());

    // The other copy serves a read when one is damaged, and fills a new copy when its host is lost.
    let lost = first.iter().find(|host| *host != "m1").unwrap();
    lab.shell(lost, &format!("for pack in {copy}/data/*/*; do echo damage >>$pack; done"));
    assert_eq!(lab.run_ok("m1", &["volume", "restore", "--file", "note", "data"]).out, "saved\n");
    lab.run_ok("m1", &["node", "rm", "--force", lost]);
    lab.power_off(lost);
    lab.run_ok("m1", &["volume", "backup", "data"]);
    let second = holders(&lab, "volumes/data");
    assert!(second.len() == 2 && !second.contains(lost), "{second:?}");
    for host in &second {
        let checked = lab.shell(host, &check);
        assert!(checked.code == 0 && checked.out.contains("2 / 2 snapshots"), "{host}: {checked:?}");
    }

    let worker = second.iter().find(|host| *host != "m1").unwrap();
    let shrink = "cd /var/lib/cluster; cp -a backups /run/saved; mount -t tmpfs -o size=8m none backups; cp -a /run/saved/. backups";
    assert_eq!(lab.shell(worker, shrink).code, 0);
    exec(&lab, "m1", "db", "head -c 20000000 /dev/urandom >/data/large");
    assert_fails(&lab.try_run("m1", &["volume", "backup", "data"]), "the disk is nearly full");
    assert_eq!(lab.shell(worker, "umount -l /var/lib/cluster/backups").code, 0);
    lab.run_ok("m1", &["volume", "backup", "data"]);

    // Any host with a copy of the state can take over, and then restores the volumes of lost hosts.
    let survivor = holders(&lab, "cluster").into_iter().find(|host| host == worker);
    let survivor = survivor.unwrap_or_else(|| {
        let state = lab.disk("m1").join("backups");
        assert_eq!(
            lab.shell(worker, &format!("for id in {}/*; do cp -a $id/cluster /var/lib/cluster/backups/*/; done", state.display())).code,
            0
        );
        worker.clone()
    });
    lab.power_off("m1");
    lab.power_off("w1");
    let directory = lab.shell(&survivor, "echo /var/lib/cluster/backups/*").out;
    lab.run_ok(&survivor, &["recover", "--yes", "--from", directory.trim(), "--passphrase-file", &passphrase]);
    lab.until("the volume is back", || lab.try_run(&survivor, &["volume", "ls"]).out.contains("data-replaced-").then_some(()));
    assert_eq!(exec(&lab, &survivor, "db", "cat /data/note; wc -c </data/large"), "saved\n20000000\n");
}

#[test]
fn the_backups_of_each_earlier_version_can_be_recovered() {
    let mut lab = Lab::boot(&["m1"]);
    lab.start("m1");
    for directory in cluster_golden::golden_paths("backups") {
        lab.run_ok("m1", &["recover", "--yes", "--from", directory.to_str().unwrap(), "--passphrase-file", &lab.passphrase_file()]);
        lab.until("the state is back", || (super::volumes(&lab, "m1") == [("data".to_owned(), "w1".to_owned())]).then_some(()));
        lab.run_ok("m1", &["leave", "--force"]);
    }
}
