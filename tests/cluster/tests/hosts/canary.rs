//! Updates under user control: canaries, pausing, promotion, rollback and dry runs.

use cluster_lab::{Lab, containers};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

/// Returns the state of the last update, as reported by `host`.
fn state(lab: &Lab, host: &str) -> Option<String> {
    let service = lab.list(host, &["service", "inspect", "web"]).pop()?;
    service["UpdateStatus"]["State"].as_str().map(ToOwned::to_owned)
}

#[test]
fn a_canary_waits_for_its_promotion_through_changes_of_the_leader() {
    let mut lab = Lab::cluster(&MANAGERS, &["w1", "w2"]);
    // Keep tasks off the managers. The node whose daemon is killed is eventually marked down, and
    // its tasks would be rescheduled.
    let flags = ["--update-monitor", "300ms", "--constraint", "node.role==worker"];
    lab.run_ok("m1", &[&["service", "create", "--name", "web", "--replicas", "4"], &flags[..], &["web"]].concat());
    let first = containers(&lab, "m1", "web");
    let canary = lab.run_ok("m1", &["service", "update", "--canary", "1", "--env-add", "ROUND=1", "web"]);
    assert!(canary.err.contains("cluster rollout promote web"), "{}", canary.err);
    let kept = |other: &str| containers(&lab, other, "web").intersection(&first).count();
    assert_eq!(kept("m1"), 3);

    let leader = lab.leader(&MANAGERS);
    let other = *MANAGERS.iter().find(|manager| **manager != leader).unwrap();
    lab.kill_daemon(&leader, "KILL");
    lab.until("the new leader reports the canary", || (state(&lab, other)? == "canary").then_some(()));
    let kept = |lab: &Lab| containers(lab, other, "web").intersection(&first).count();
    assert_eq!(kept(&lab), 3, "the canary was not promoted");

    lab.run_ok(other, &["rollout", "pause", "web"]);
    assert_eq!(state(&lab, other).unwrap(), "paused");
    let refused = lab.try_run(other, &["rollout", "pause", "web"]);
    assert_ne!(refused.code, 0, "{}{}", refused.out, refused.err);
    lab.run_ok(other, &["rollout", "resume", "web"]);
    assert_eq!(kept(&lab), 3, "resuming does not promote");
    lab.run_ok(other, &["rollout", "promote", "web"]);
    assert_eq!((state(&lab, other).unwrap().as_str(), kept(&lab)), ("completed", 0));
    lab.start(&leader);
}

#[test]
fn a_canary_can_be_rolled_back_and_the_history_records_it() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let watch = ["--update-monitor", "300ms", "--rollback-monitor", "300ms"];
    lab.run_ok("m1", &[&["service", "create", "--name", "web", "--replicas", "3", "-m", "first"], &watch[..], &["web"]].concat());
    let first = containers(&lab, "m1", "web");
    lab.run_ok("m1", &["service", "update", "--canary", "2", "--env-add", "ROUND=1", "-m", "try it", "web"]);
    lab.run_ok("m1", &["service", "rollback", "-m", "no good", "web"]);
    let after = containers(&lab, "m1", "web");
    assert_eq!((after.len(), after.intersection(&first).count()), (3, 1), "only what the canary changed was changed back");
    let spec = lab.run_ok("m1", &["service", "inspect", "web"]).out;
    assert!(!spec.contains("ROUND=1\""), "{spec}");
    let history = lab.run_ok("m1", &["service", "history", "web"]).out;
    for message in ["first", "try it", "no good"] {
        assert!(history.contains(message), "not `{message}`: {history}");
    }
    lab.run_ok("m1", &["service", "rollback", "--to", "2", "web"]);
    assert!(lab.run_ok("m1", &["service", "inspect", "web"]).out.contains("ROUND=1"));
}

#[test]
fn a_dry_run_changes_nothing_and_check_version_rejects_a_stale_preview() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let created = lab.run_ok("m1", &["service", "create", "--dry-run", "--name", "web", "--replicas", "3", "web"]);
    assert!(["m1", "w1", "w2"].iter().all(|node| created.out.contains(node)), "{}", created.out);
    assert!(lab.list("m1", &["service", "ls"]).is_empty(), "nothing was created");
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "3", "--update-monitor", "300ms", "web"]);
    let before = containers(&lab, "m1", "web");

    let update = ["service", "update", "--env-add", "ROUND=1", "web"];
    let shown = lab.run_ok("m1", &[&update[..], &["--dry-run"]].concat()).out;
    assert!(shown.contains("task.container.env: ROUND=1"), "{shown}");
    let version = shown.split("--check-version ").nth(1).unwrap().trim().to_owned();
    assert_eq!(containers(&lab, "m1", "web"), before, "nothing was touched");

    lab.run_ok("m1", &["service", "update", "--label-add", "someone=else", "web"]);
    let stale = lab.try_run("m1", &[&update[..], &["--check-version", &version]].concat());
    assert_eq!(stale.code, 5, "{}{}", stale.out, stale.err);
    assert_eq!(containers(&lab, "m1", "web"), before);

    let shown = lab.run_ok("m1", &[&update[..], &["--dry-run"]].concat()).out;
    let version = shown.split("--check-version ").nth(1).unwrap().trim().to_owned();
    lab.run_ok("m1", &[&update[..], &["--check-version", &version]].concat());
    assert_eq!(containers(&lab, "m1", "web").intersection(&before).count(), 0);

    let never = lab.try_run("m1", &["service", "scale", "--dry-run", "web=4"]);
    assert!(never.out.contains("3 -> 4"), "{}{}", never.out, never.err);
    assert_eq!(lab.running("m1", "web").len(), 3);
}
