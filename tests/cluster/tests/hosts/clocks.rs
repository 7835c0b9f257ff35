//! A wrong clock leaves no lasting state and deletes nothing, and it is reported.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use cluster_lab::{Lab, Project, binary};

use crate::diagnosis::cluster;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

/// Creates a job that runs every five seconds, and a volume that is backed up every ten.
fn schedule_work(lab: &Lab) {
    let mount = format!("type=bind,source={},target=/lab", lab.directory().display());
    let job = format!("--mode replicated-job --schedule '*/5 * * * * *' --mount {mount} web sh -c 'echo >>/lab/runs'");
    cluster(lab, &format!("service create --detach --name tick {job}"));
    cluster(lab, "service create --name db --stop-grace-period 1s --mount source=data,target=/data web");
    cluster(lab, &format!("backup-target create peers hosts --passphrase-file {} --schedule 10s --verify never", lab.passphrase_file()));
    until_work_goes_on(lab);
}

/// Waits for two more runs and two more backups, because one of each may have been under way.
fn until_work_goes_on(lab: &Lab) {
    let runs = || fs::read(lab.directory().join("runs")).unwrap_or_default().len();
    let backups = || lab.list("m1", &["volume", "backups", "data"]).into_iter().map(|backup| backup["ID"].to_string());
    let listed = || Some(BTreeSet::from_iter(backups())).filter(|known| !known.is_empty());
    let known = lab.until("the backups are listed", listed);
    let (before, mut new) = (runs(), BTreeSet::new());
    lab.until("the job runs", || (runs() >= before + 2).then_some(()));
    lab.until("backups are made", || {
        new.extend(backups().filter(|id| !known.contains(id)));
        (new.len() >= 2).then_some(())
    });
}

fn restart_with_clock(lab: &mut Lab, host: &str, offset: &str) {
    lab.kill_daemon(host, "TERM");
    lab.set_clock(host, offset);
    lab.start(host);
}

/// Restarts each other leader until the manager is elected.
fn make_leader(lab: &mut Lab, wanted: &str) {
    for _ in 0..20 {
        lab.until("all nodes are ready", || {
            let nodes = lab.list(wanted, &["node", "ls"]);
            (!nodes.is_empty() && nodes.iter().all(|node| node["Status"] == "Ready")).then_some(())
        });
        let leader = lab.leader(&MANAGERS);
        if leader == wanted {
            return;
        }
        lab.kill_daemon(&leader, "KILL");
        lab.until("another manager leads", || (lab.leader(&[wanted]) != leader).then_some(()));
        lab.start(&leader);
    }
    panic!("{wanted} was never elected");
}

fn follower(lab: &Lab) -> &'static str {
    if lab.leader(&MANAGERS) == "m2" { "m3" } else { "m2" }
}

fn until_reported(lab: &Lab, words: &str) {
    lab.until(&format!("status says `{words}`"), || lab.try_run("m1", &["status"]).out.contains(words).then_some(()));
}

fn clock_check(lab: &Lab, host: &str) -> Option<String> {
    let checks = lab.try_run(host, &["doctor", "--format", "json"]).json().pop()?["Checks"].as_array()?.clone();
    Some(checks.iter().find(|check| check["Name"] == "clock")?["Result"].as_str()?.to_owned())
}

/// Waits until a new object gets the real time.
fn until_time_is_right(lab: &Lab) {
    let (mut number, real) = (0, || UNIX_EPOCH.elapsed().unwrap().as_secs());
    lab.until("the cluster's time is right", || {
        number += 1;
        let (name, before) = (format!("probe-{}-{number}", real()), real());
        let _ = lab.try_run("m1", &["network", "create", &name]);
        let created = lab.list("m1", &["network", "inspect", &name]).pop()?["Created"].as_str()?.to_owned();
        let _ = lab.try_run("m1", &["network", "rm", &name]);
        let created: u64 = lab.shell("m1", &format!("date -d {created} +%s")).out.trim().parse().unwrap();
        (before - 30..real() + 30).contains(&created).then_some(())
    });
}

fn a_follower_starts_with_a_clock_that_is_corrected(offset: &str) {
    let mut lab = Lab::cluster(&MANAGERS, &[]);
    schedule_work(&lab);
    let host = follower(&lab);
    restart_with_clock(&mut lab, host, offset);
    lab.set_clock(host, "+0");
    make_leader(&mut lab, host);
    until_work_goes_on(&lab);
    cluster(&lab, "service update --force db");
    make_leader(&mut lab, "m1");
    until_work_goes_on(&lab);
    until_time_is_right(&lab);
}

#[test]
fn a_clock_that_was_ahead_at_the_start_stops_no_work() {
    a_follower_starts_with_a_clock_that_is_corrected("+4d");
}

#[test]
fn a_clock_that_was_behind_at_the_start_stops_no_work() {
    a_follower_starts_with_a_clock_that_is_corrected("-2d");
}

fn deploy_preview(lab: &Lab) {
    let project = Project::new(lab, "shop");
    project.write("compose.yaml", "services:\n  db: {image: web, stop_grace_period: 1s, volumes: ['data:/data']}\nvolumes: {data: {}}\n");
    project.run_ok(lab, "m1", "deploy --preview pr-1");
}

#[test]
fn a_leader_and_a_worker_whose_clocks_stay_wrong_are_reported_and_do_not_give_the_time() {
    let mut lab = Lab::cluster(&MANAGERS, &["w1"]);
    deploy_preview(&lab);
    let token = lab.run_ok("m1", &["token", "create", "--role", "read", "--ttl", "1h", "ci"]).out;
    let host = follower(&lab);
    restart_with_clock(&mut lab, host, "+4d");
    restart_with_clock(&mut lab, "w1", "-2d");
    make_leader(&mut lab, host);
    until_reported(&lab, &format!("the clock of node {host} is 4 days ahead of the cluster's time"));
    until_reported(&lab, "the clock of node w1 is 2 days behind the cluster's time");
    until_time_is_right(&lab);
    assert_eq!([host, "w1", "m1"].map(|host| clock_check(&lab, host).unwrap()), ["fail", "fail", "ok"]);
    assert!(cluster(&lab, "service ls").contains("pr-1-db"));
    let remote = format!("CLUSTER_HOST={} CLUSTER_TOKEN={} {} node ls", lab.address(host), token.trim(), cluster_lab::binary().display());
    let answer = lab.shell("m1", &remote);
    assert_eq!(answer.code, 0, "{answer:?}");

    [host, "w1"].into_iter().for_each(|host| lab.set_clock(host, "+0"));
    lab.until("the problems are gone", || (!cluster(&lab, "status").contains("clock")).then_some(()));
    lab.until("the checks pass", || [host, "w1"].iter().all(|host| clock_check(&lab, host).unwrap() == "ok").then_some(()));
}

#[test]
fn a_sole_manager_that_starts_years_ahead_deletes_nothing_and_recovers() {
    let mut lab = Lab::cluster(&["m1"], &[]);
    deploy_preview(&lab);
    let token = lab.run_ok("m1", &["token", "create", "--role", "deploy", "laptop"]).out;
    cluster(&lab, "service create --name old --route http://old.test web sh -c 'echo remembered; exec /bin/serve'");
    lab.until("the route works", || (lab.shell("m1", "curl -sf -H 'Host: old.test' http://127.0.0.1/").code == 0).then_some(()));
    let list = "cd /var/lib/cluster; find history/events requests runtime/log-archive/old -type f -links 1";
    let files = |lab: &Lab| BTreeSet::from_iter(lab.shell("m1", list).out.lines().map(str::to_owned));
    lab.until("the request is archived", || files(&lab).iter().any(|file| file.starts_with("requests")).then_some(()));
    cluster(&lab, "service rm old");
    let is_compressed = |file: &String| file.starts_with("runtime") && file.ends_with("zst");
    let before =
        lab.until_after(Duration::from_secs(60), "the log is archived", || Some(files(&lab)).filter(|it| it.iter().any(is_compressed)));

    for _ in 0..2 {
        restart_with_clock(&mut lab, "m1", "+800d");
    }
    // A log that is completed makes the archive enforce its limits.
    cluster(&lab, "service create --name new --mode replicated-job web echo new");
    cluster(&lab, "service rm new");
    let compacted = || (lab.shell("m1", "ls /var/lib/cluster/runtime/log-archive/new/*.zst").code == 0).then_some(());
    lab.until_after(Duration::from_secs(60), "the archive is compacted", compacted);
    assert_eq!(Vec::from_iter(before.difference(&files(&lab))), [""; 0], "files were deleted");
    assert!(cluster(&lab, "volume ls").contains("pr-1_data"));
    until_reported(&lab, "the clock of node m1 is 800 days ahead");
    assert_eq!(clock_check(&lab, "m1").unwrap(), "fail");

    // The certificate that the manager has issued to itself starts in two years.
    lab.set_clock("m1", "+0");
    until_time_is_right(&lab);
    restart_with_clock(&mut lab, "m1", "+0");
    cluster(&lab, "service create --name later web");
    assert!(!cluster(&lab, "status").contains("clock"));
    let remote = lab.shell("m1", &format!("CLUSTER_HOST=10.77.0.1:4740 CLUSTER_TOKEN={} {} service ls", token.trim(), binary().display()));
    assert!(remote.out.contains("later"), "{remote:?}");
    let is_valid_now =
        "openssl s_client -connect 10.77.0.1:4740 </dev/null 2>/dev/null | openssl x509 -noout -checkend 31536000 | grep 'will expire'";
    lab.until("the certificate is replaced", || (lab.shell("m1", is_valid_now).code == 0).then_some(()));
}

#[test]
fn work_goes_on_in_a_state_that_was_written_while_all_clocks_were_ahead() {
    let (hosts, mut lab) = (["m1", "w1"], Lab::boot(&["m1", "w1"]));
    for host in hosts {
        lab.set_clock(host, "+4d");
        lab.start(host);
    }
    lab.form(&["m1"], &["w1"]);
    hosts.into_iter().for_each(|host| lab.import(host));
    schedule_work(&lab);
    hosts.into_iter().for_each(|host| lab.set_clock(host, "+0"));
    until_time_is_right(&lab);
    until_work_goes_on(&lab);
    cluster(&lab, "service update --force db");
}
