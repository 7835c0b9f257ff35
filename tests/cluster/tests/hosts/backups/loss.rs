//! Data comes back after the loss of its host, and after the loss of all hosts.

use cluster_lab::bucket::{LOCATION, S3};
use cluster_lab::{Lab, Project};

use super::{MANUAL, assert_fails, backups, create_db, exec, run, until_tidy, volumes};

const STACK: &str = "
services:
  app:
    image: web
    volumes: [files:/files, index:/index]
    secrets: [token]
    x-on-node-lost: restore=1s
  report:
    image: web
    command: ['true']
    x-schedule: '* * * * *'
volumes:
  files:
  index:
secrets:
  token: {file: ./token}
";

fn node_of(lab: &Lab, manager: &str, volume: &str) -> String {
    volumes(lab, manager).into_iter().find(|(name, _)| name == volume).unwrap().1
}

/// Makes the state larger than any buffer or message on its way to the bucket and back.
fn enlarge_state(lab: &Lab) {
    let script = "for n in $(seq 12); do head -c 400000 /dev/urandom | cluster config create large$n - || exit; done";
    assert_eq!(lab.with_credentials("m1", script).code, 0);
}

#[test]
fn volumes_come_back_from_garage_after_losing_one_host_and_then_all() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &[S3]);
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    create_db(&lab, "w1", &[], "");
    for volume in ["shop_files", "shop_index"] {
        lab.run_ok("m1", &["volume", "create", "--node", "w1", volume]);
    }
    let project = Project::new(&lab, "shop");
    project.write("compose.yaml", STACK);
    project.write("token", "a secret");
    project.run_ok(&lab, "m1", "deploy");
    exec(&lab, "m1", "db", "echo saved >/data/note");
    exec(&lab, "m1", "shop-app", "echo file >/files/note; echo entry >/index/note");
    lab.run_ok("m1", &["volume", "backup", "data"]);
    lab.run_ok("m1", &["volume", "backup", "shop_files"]);
    assert_eq!(backups(&lab, "m1", "shop_index")[0]["CreatedAt"], backups(&lab, "m1", "shop_files")[0]["CreatedAt"]);
    exec(&lab, "m1", "db", "echo unsaved >/data/note");

    lose_one_host(&mut lab);
    enlarge_state(&lab);
    exec(&lab, "m1", "db", "echo newest >/data/note");
    lab.run_ok("m1", &["volume", "backup", "data"]);
    // The state does not change, so the recovered state does not know of this backup.
    exec(&lab, "m1", "db", "echo last >>/data/note");
    lab.run_ok("m1", &["volume", "backup", "data"]);
    lose_all_hosts(&mut lab);
}

fn lose_one_host(lab: &mut Lab) {
    lab.power_off("w1");
    lab.until("status names the command", || lab.run_ok("m1", &["status"]).out.contains("cluster volume restore data").then_some(()));
    lab.run_ok("m1", &["volume", "restore", "--yes", "data"]);
    assert_eq!(exec(lab, "m1", "db", "cat /data/note"), "saved\n");
    assert_eq!(exec(lab, "m1", "shop-app", "cat /files/note /index/note"), "file\nentry\n");
    let events =
        lab.run_ok("m1", &["events", "--since", "1h", "--until", "now", "--filter", "type=backup", "--filter", "event=restore"]).out;
    assert!(events.contains("restored volume shop_files from backup") && events.contains("seconds old"), "{events}");

    // The returning host sets its copies aside, and starts nothing on them.
    lab.power_on("w1");
    let kept = lab.until("the old data is set aside", || {
        let names = lab.shell("w1", "ls /var/lib/cluster/volumes").out;
        (names.lines().filter(|name| name.contains("-replaced-")).count() == 3).then_some(names)
    });
    assert_eq!(kept.lines().count(), 3, "{kept}");
    assert_eq!(lab.shell("w1", "cat /var/lib/cluster/volumes/data-replaced-*/data/note").out, "unsaved\n");
    assert!(["data", "shop_files", "shop_index"].iter().all(|volume| node_of(lab, "m1", volume) != "w1"));
}

fn lose_all_hosts(lab: &mut Lab) {
    for host in ["m1", "w1", "w2"] {
        lab.power_off(host);
        lab.replace_disk(host);
        lab.power_on(host);
    }
    let recover = |lab: &Lab, location: &str, file: &str| {
        lab.with_credentials("m1", &format!("cluster recover --yes --from {location} --passphrase-file {file}"))
    };
    assert_fails(&recover(lab, LOCATION, "/etc/hostname"), "the passphrase does not open");
    assert_fails(&recover(lab, "s3://backups/elsewhere", "$RESTIC_PASSWORD_FILE"), "has no backup of a cluster");
    let recovered = recover(lab, LOCATION, "$RESTIC_PASSWORD_FILE");
    assert_eq!(recovered.code, 0, "{recovered:?}");
    lab.join("m1", "worker", &["w1", "w2"]);
    assert_eq!(lab.run_ok("m1", &["config", "ls"]).out.matches("large").count(), 12);
    lab.until("the volumes are back", || {
        (volumes(lab, "m1").iter().filter(|(name, _)| name.contains("-replaced-")).count() == 6).then_some(())
    });
    assert_eq!(exec(lab, "m1", "db", "cat /data/note"), "newest\nlast\n");
    assert_eq!(exec(lab, "m1", "shop-app", "cat /files/note /index/note /run/secrets/token"), "file\nentry\na secret");
    lab.run_ok("m1", &["service", "create", "--name", "new", "--constraint", "node.hostname==w2", "web"]);

    assert!(lab.run_ok("m1", &["status"]).out.contains("cluster recover --confirm"));
    assert_fails(&lab.try_run("m1", &["volume", "backup", "data"]), "until the recovery is confirmed");
    lab.until("the scheduled job is held", || {
        lab.run_ok("m1", &["service", "ps", "--no-trunc", "shop-report"]).out.contains("scheduled jobs are off").then_some(())
    });
    lab.run_ok("m1", &["recover", "--confirm"]);
    lab.run_ok("m1", &["volume", "backup", "data"]);
    lab.restic("volumes/data", "check --read-data");
    // A host name means the new host, although the cluster still lists the old one.
    let elsewhere = if node_of(lab, "m1", "data") == "w2" { "w1" } else { "w2" };
    lab.run_ok("m1", &["volume", "move", "--to", elsewhere, "data"]);
    until_tidy(lab, "m1", &["m1", "w1", "w2"]);
}

#[test]
fn an_image_whose_copies_are_all_lost_comes_back_from_the_bucket() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &[], &[S3]);
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    create_db(&lab, "m1", &[], "");
    exec(&lab, "m1", "db", "echo saved >/data/rows");
    run(&lab, "volume backup data");

    lab.power_off("m1");
    ["images", "registry"].into_iter().for_each(|name| std::fs::remove_dir_all(lab.disk("m1").join(name)).unwrap());
    lab.power_on("m1");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "saved\n");
}
