//! What the cluster stores is a restic repository, and both programs restore every kind of file.

use cluster_lab::Lab;
use cluster_lab::bucket::{LOCATION, S3};

use super::{MANUAL, assert_fails, backups, create_db, exec, until_tidy, volumes};

const DATA: &str = "/var/lib/cluster/volumes/data/data";
const FILL: &str = r#"
    mkdir -p deep/er empty; echo first >note; : >nothing; head -c 20000000 /dev/urandom >deep/er/large
    truncate -s 30M holes; echo end >>holes; echo odd >"$(printf 'line\nbreak \377 \\ "')"
    echo linked >one; ln one deep/two; chown 1234:5678 one; chmod 4750 one; chown 7:8 deep; chmod 2770 deep
    ln -s ../note deep/link; ln -s /nowhere dangling; chown -h 9:9 dangling; mkfifo pipe
    setfattr -n user.color -v blue note; setfattr -n user.bytes -v 0x00ff00 deep; touch -d '2001-02-03 04:05:06.789' note
    setfattr -n security.capability -v 0x0100000200040000000000000000000000000000 one
    acl=0x0200000001000600ffffffff02000400d204000004000400ffffffff10000400ffffffff20000400ffffffff
    setfattr -n system.posix_acl_access -v $acl note; setfattr -n system.posix_acl_default -v $acl deep
    chown 70:71 .; chmod 700 ."#;

/// Describes every property of a directory tree that a restore must preserve.
fn describe(lab: &Lab, host: &str, directory: &str) -> String {
    let script = "find . -printf '%p %y %m %U %G %n %l %T@\\n' | sort; find . -type f -exec sha256sum {} + | sort; \
                  getfattr -hd -m - -e hex note one deep deep/er deep/er/large; test $(du -m holes | cut -f 1) -lt 10";
    let described = lab.shell(host, &format!("set -e; export LC_ALL=C; cd {directory}; {script}"));
    assert_eq!(described.code, 0, "{described:?}");
    described.out
}

#[test]
fn restic_and_the_cluster_restore_the_same_files_from_seaweedfs() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &[S3]);
    lab.start_s3("seaweedfs");
    create_db(&lab, "w1", &["--health-cmd", "test -s /data/note || test ! -e /data/one", "--health-interval", "1s"], "");
    assert_eq!(lab.shell("w1", &format!("set -e; cd {DATA}; {FILL}")).code, 0);
    let original = describe(&lab, "w1", DATA);
    assert!(lab.run_ok("m1", &["status"]).out.contains("volume data has no backup"));
    check_bad_targets(&lab);
    lab.create_bucket_target("m1", &format!("{MANUAL} --retention last=2"));
    lab.run_ok("m1", &["volume", "backup", "data"]);
    assert!(!lab.run_ok("m1", &["status"]).out.contains("backup"));

    for repository in ["volumes/data", "cluster", "images"] {
        lab.restic(repository, "check --read-data");
    }
    lab.restic("volumes/data", "restore latest --sparse --target /var/lib/cluster/restored");
    assert_eq!(describe(&lab, S3, "/var/lib/cluster/restored/data"), original);
    lab.run_ok("m1", &["volume", "restore", "--as", "copy", "--node", "m1", "data"]);
    assert_eq!(describe(&lab, "m1", "/var/lib/cluster/volumes/copy/data"), original);
    assert_eq!(lab.run_ok("m1", &["volume", "restore", "--file", "/note", "data"]).out, "first\n");
    assert_eq!(lab.run_ok("m1", &["volume", "restore", "--file", "deep", "data"]).out, "er/\nlink\ntwo\n");
    assert_fails(&lab.try_run("m1", &["volume", "restore", "--file", "absent", "data"]), "has no file");
    assert_fails(&lab.try_run("m1", &["volume", "restore", "--file", "state", "../cluster"]), "../cluster");

    let tested = lab.run_ok("m1", &["volume", "verify", "data"]);
    assert!(tested.err.contains("restored on m1; db passed its health check"), "{tested:?}");
    let verified = check_retention(&lab);

    // A restore keeps the data that it replaces.
    assert_fails(&lab.try_run("m1", &["volume", "restore", "data"]), "--yes");
    lab.run_ok("m1", &["volume", "restore", "--yes", "--at", &verified[..8], "data"]);
    assert_eq!(exec(&lab, "m1", "db", "cat /data/note"), "first\n");
    assert_eq!(describe(&lab, "w1", DATA), original);
    let (kept, _) = volumes(&lab, "m1").into_iter().find(|(name, _)| name.starts_with("data-replaced-")).unwrap();
    assert_eq!(lab.shell("w1", &format!("cat /var/lib/cluster/volumes/{kept}/data/note")).out, "fourth\n");
    until_tidy(&lab, "m1", &["m1", "w1"]);
    check_damaged_packs(&lab);
    check_new_target_at_same_location(&lab);
}

fn check_bad_targets(lab: &Lab) {
    let create = |variables: &str, location: &str| {
        lab.with_credentials(
            "m1",
            &format!("{variables} cluster backup-target create bad {location} --passphrase-file $RESTIC_PASSWORD_FILE"),
        )
    };
    assert_fails(&create("AWS_SECRET_ACCESS_KEY=", LOCATION), "AWS_SECRET_ACCESS_KEY");
    assert_fails(&create("AWS_SECRET_ACCESS_KEY=wrong", LOCATION), "denied access");
    assert_fails(&create("", "s3://missing"), "bucket");
    assert_fails(&create("AWS_ENDPOINT_URL=nonsense", LOCATION), "is not the URL of an S3 server");
    assert_fails(&create("", &format!("{LOCATION} --schedule sometimes")), "is not a schedule");
    let other =
        lab.with_credentials(S3, "RESTIC_PASSWORD_FILE= RESTIC_PASSWORD=other restic -r s3:$AWS_ENDPOINT_URL/backups/other/cluster init");
    assert_eq!(other.code, 0, "{other:?}");
    assert_fails(&create("", "s3://backups/other"), "the passphrase does not open");
    assert_eq!(lab.run_ok("m1", &["backup-target", "ls", "-q"]).out, "");
}

/// Makes three more backups, and returns the ID of the verified one, which outlives the retention.
fn check_retention(lab: &Lab) -> String {
    for word in ["second", "third", "fourth"] {
        exec(lab, "m1", "db", &format!("echo {word} >/data/note"));
        lab.run_ok("m1", &["volume", "backup", "data"]);
    }
    let kept = backups(lab, "m1", "data");
    assert_eq!(kept.iter().map(|backup| backup["VerifiedAt"].is_string()).collect::<Vec<_>>(), [true, false, false]);
    assert!(kept[0]["Added"].as_u64().unwrap() > 20_000_000 && kept[2]["Added"].as_u64().unwrap() < 100_000, "{kept:?}");
    lab.until("the expired backup is deleted", || {
        let is_unlocked = || lab.restic("volumes/data", "--no-lock list locks").is_empty();
        (lab.restic("volumes/data", "--no-lock list snapshots").lines().count() == 3 && is_unlocked()).then_some(())
    });
    lab.restic("volumes/data", "check --read-data");
    kept[0]["ID"].as_str().unwrap().to_owned()
}

fn check_damaged_packs(lab: &Lab) {
    let damage = "for id in $(restic -r s3:$AWS_ENDPOINT_URL/backups/lab/volumes/data list packs); do
        url=$AWS_ENDPOINT_URL/backups/lab/volumes/data/data/$(echo $id | cut -c 1-2)/$id
        s3() { curl -sf --aws-sigv4 aws:amz:us-east-1:s3 -u $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY -H x-amz-content-sha256:UNSIGNED-PAYLOAD \"$@\" $url; }
        s3 -o /run/pack && if [ $(stat -c %s /run/pack) -gt 1000000 ]; then printf damage | dd of=/run/pack bs=1 seek=5000 conv=notrunc && s3 -T /run/pack; fi
    done";
    assert_eq!(lab.with_credentials(S3, damage).code, 0);
    assert_fails(&lab.try_run("m1", &["volume", "restore", "--yes", "data"]), "damaged");
    assert_fails(&lab.try_run("m1", &["volume", "verify", "data"]), "damaged");
    assert_eq!(exec(lab, "m1", "db", "cat /data/note"), "first\n");
    let status = lab.run_ok("m1", &["status"]).out;
    assert!(status.contains("the last restore test of volume data in target offsite failed"), "{status}");
    // The files of a failed restore are kept for an hour, so that another attempt can continue with them.
    for host in ["m1", "w1"] {
        lab.until("the files are kept", || (lab.shell(host, "rm -r /var/lib/cluster/volumes/.partial-*").code == 0).then_some(()));
    }
    until_tidy(lab, "m1", &["m1", "w1"]);
}

/// A new target lists the backups that are already in the bucket, also those of a removed volume once
/// it is restored.
fn check_new_target_at_same_location(lab: &Lab) {
    lab.run_ok("m1", &["volume", "backup", "copy"]);
    lab.run_ok("m1", &["volume", "rm", "--yes", "copy"]);
    lab.run_ok("m1", &["backup-target", "rm", "offsite"]);
    lab.create_bucket_target("m1", MANUAL);
    assert_eq!(backups(lab, "m1", "data").len(), 3);
    lab.run_ok("m1", &["volume", "restore", "--yes", "--node", "m1", "copy"]);
    assert_eq!(
        (lab.shell("m1", "cat /var/lib/cluster/volumes/copy/data/note").out.as_str(), backups(lab, "m1", "copy").len()),
        ("first\n", 1)
    );
}
