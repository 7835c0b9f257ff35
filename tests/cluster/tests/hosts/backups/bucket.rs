//! A bucket behind HTTPS that becomes full, is locked, and stops responding.

use cluster_lab::Lab;
use cluster_lab::bucket::{LOCATION, S3};

use super::{MANUAL, assert_fails, backups, create_db, exec};

const BACKUP: [&str; 3] = ["volume", "backup", "data"];

/// Puts a proxy with a self-signed certificate in front of the S3 server, and returns the certificate's path.
fn serve_https(lab: &Lab) -> String {
    let (pem, address) = (lab.directory().join("s3.pem").display().to_string(), lab.ip(S3));
    let script = format!(
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=s3 -addext subjectAltName=IP:{address} -keyout /run/key -out {pem} || exit
        socat OPENSSL-LISTEN:9443,fork,reuseaddr,verify=0,cert={pem},key=/run/key TCP:127.0.0.1:9000 >/dev/null 2>&1 &"
    );
    assert_eq!(lab.shell(S3, &script).code, 0);
    lab.until("the proxy listens", || lab.shell(S3, "ss -ltn").out.contains(":9443").then_some(()));
    pem
}

fn set_quota(lab: &Lab, size: &str) {
    let command = format!("garage -c {}/server/garage.toml bucket set-quotas backups --max-size {size}", lab.disk(S3).display());
    assert_eq!(lab.with_credentials(S3, &command).code, 0);
}

/// Waits until the leader exports a sample for the volume's repository.
fn until_exported(lab: &Lab, name: &str, labels: &str, value: u32) {
    let sample = format!("cluster_backup_{name}{{target=\"offsite\",repository=\"volumes/data\"{labels}}} {value}\n");
    lab.until(&sample, || lab.shell("m1", "curl --silent --noproxy '*' http://127.0.0.1:9323/metrics").out.contains(&sample).then_some(()));
}

#[test]
fn a_bucket_that_fails_gives_clear_errors_and_works_again_afterwards() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &[S3]);
    lab.kill_daemon("m1", "TERM");
    lab.start_with("m1", &["--metrics-addr", "127.0.0.1:9323"]);
    lab.start_s3("garage");
    let (pem, flags) = (serve_https(&lab), format!("{MANUAL} --endpoint https://{}:9443", lab.ip(S3)));
    let untrusted = format!("cluster backup-target create offsite {LOCATION} --passphrase-file $RESTIC_PASSWORD_FILE {flags}");
    assert_fails(&lab.with_credentials("m1", &untrusted), "not trusted");
    lab.create_bucket_target("m1", &format!("{flags} --ca-file {pem}"));
    create_db(&lab, "w1", &[], "");
    exec(&lab, "m1", "db", "echo first >/data/note");
    lab.run_ok("m1", &BACKUP);
    until_exported(&lab, "size_bytes", "", 6);
    until_exported(&lab, "overdue", "", 0);

    check_full_bucket(&lab);
    check_restic_lock(&lab);
    check_new_credentials(&lab);
    lab.signal_s3("STOP");
    assert_fails(&lab.try_run("m1", &BACKUP), "did not respond");
    lab.signal_s3("CONT");
    lab.run_ok("m1", &BACKUP);
    assert_eq!(backups(&lab, "m1", "data").len(), 5);
    lab.restic("volumes/data", "unlock --remove-all");
    lab.restic("volumes/data", "check --read-data");
}

fn check_full_bucket(lab: &Lab) {
    exec(lab, "m1", "db", "head -c 8000000 /dev/urandom >/data/large");
    set_quota(lab, "4MB");
    assert_fails(&lab.try_run("m1", &BACKUP), "is full");
    until_exported(lab, "consecutive_failures", ",operation=\"backup\"", 1);
    assert_eq!(lab.run_ok("m1", &["volume", "restore", "--file", "/", "data"]).out, "note\n");
    set_quota(lab, "none");
    lab.run_ok("m1", &BACKUP);
    until_exported(lab, "consecutive_failures", ",operation=\"backup\"", 0);
}

/// `restic check` holds an exclusive lock, and the download limit keeps it running. The last backup's
/// cleanup may still have a lock, so only restic's output shows that restic has one.
fn check_restic_lock(lab: &Lab) {
    let check = "restic --no-cache -r s3:$AWS_ENDPOINT_URL/backups/lab/volumes/data check --read-data --limit-download 20 --retry-lock 1m";
    assert_eq!(lab.with_credentials(S3, &format!("{check} >/run/restic.log 2>&1 & echo $! >/run/restic")).code, 0);
    lab.until("restic has its lock", || lab.shell(S3, "cat /run/restic.log").out.contains("load indexes").then_some(()));
    assert_fails(&lab.try_run("m1", &BACKUP), "locked");
    assert_eq!(lab.shell(S3, "kill -KILL $(cat /run/restic)").code, 0);
    lab.restic("volumes/data", "unlock --remove-all");
    lab.run_ok("m1", &BACKUP);
}

/// Wrong credentials are refused, and the target keeps the ones that work.
fn check_new_credentials(lab: &Lab) {
    let update = "cluster backup-target update --credentials offsite";
    assert_eq!(lab.with_credentials("m1", update).code, 0);
    assert_fails(&lab.with_credentials("m1", &format!("AWS_SECRET_ACCESS_KEY=wrong {update}")), "denied access");
    lab.run_ok("m1", &BACKUP);
}
