//! Updates under user control: canaries, pausing, promotion, rollback and dry runs.

use cluster_lab::project::Project;
use cluster_lab::{Lab, containers};
use serde_json::Value;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

/// Returns the state of the last update, as reported by `host`.
fn state(lab: &Lab, host: &str) -> Option<String> {
    let service = lab.list(host, &["service", "inspect", "web"]).pop()?;
    service["UpdateStatus"]["State"].as_str().map(ToOwned::to_owned)
}

/// Returns the sorted values of `ROUND` in the running replicas.
fn rounds(lab: &Lab, service: &str) -> String {
    let round = |task: &Value| lab.run_ok("m1", &["exec", task["Name"].as_str().unwrap_or_default(), "sh", "-c", "printf $ROUND"]).out;
    let mut all = Vec::from_iter(lab.running("m1", service).iter().map(round));
    all.sort();
    all.concat()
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
fn neither_another_update_nor_a_rollback_spreads_the_release_of_a_canary() {
    let lab = Lab::cluster(&["m1"], &[]);
    let watch = ["--update-monitor", "300ms", "--rollback-monitor", "300ms"];
    lab.run_ok("m1", &[&["service", "create", "--name", "web", "--replicas", "3", "--env", "ROUND=1"], &watch[..], &["web"]].concat());
    lab.run_ok("m1", &["service", "update", "--canary", "1", "--env-add", "ROUND=2", "web"]);
    lab.run_ok("m1", &["service", "update", "--limit-memory", "64m", "web"]);
    assert_eq!(rounds(&lab, "web"), "112");
    lab.run_ok("m1", &["service", "rollback", "web"]);
    assert_eq!(rounds(&lab, "web"), "111");
    lab.run_ok("m1", &["service", "update", "--env-add", "ROUND=3", "web"]);
    assert_eq!(rounds(&lab, "web"), "333");
}

#[test]
fn scaling_neither_promotes_nor_multiplies_a_canary() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let deploy = |round: u8, replicas: u8| {
        let service = format!("image: web, environment: [ROUND={round}], x-canary: 1, deploy: {{replicas: {replicas}}}");
        project.write("compose.yaml", &format!("services:\n  web: {{{service}}}"));
        project.try_run(&lab, "m1", "deploy")
    };
    assert_eq!([deploy(1, 3).code, deploy(2, 3).code], [0, 0]);
    for (replicas, expected) in [(4, "1112"), (0, ""), (1, "1")] {
        lab.run_ok("m1", &["service", "scale", &format!("app-web={replicas}")]);
        assert_eq!(rounds(&lab, "app-web"), expected);
    }
    let refused = deploy(2, 1);
    assert!(refused.code != 0 && refused.err.contains("no canary is running"), "{}", refused.err);
    assert_eq!(deploy(2, 3).code, 0);
    lab.until("there is one canary again", || (rounds(&lab, "app-web") == "112").then_some(()));
    lab.run_ok("m1", &["rollout", "promote", "app-web"]);
    assert_eq!(rounds(&lab, "app-web"), "222");
    assert_eq!([deploy(3, 3).code, deploy(4, 3).code], [0, 0]);
    lab.run_ok("m1", &["stack", "rollback", "--yes", "app"]);
    assert_eq!(rounds(&lab, "app-web"), "222");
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
