//! A channel receives the results of releases and the alerts of exactly the stacks that it has asked for.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]

use cluster_lab::{Lab, Project};
use serde_json::Value;

use crate::diagnosis::cluster;

/// Appends each message to a file that is named after the request's query.
const RECEIVER: &str =
    "#!/bin/sh\n{ head -c \"$CONTENT_LENGTH\"; echo; } >>\"../$QUERY_STRING\"\nprintf 'Content-Type: text/plain\\n\\n'\n";

/// Returns the messages of a channel, without its test message and without repetitions after a change of leader.
fn received(receiver: &Project, channel: &str) -> Vec<String> {
    let text = std::fs::read_to_string(receiver.path().join(channel)).unwrap();
    let mut messages = Vec::from_iter(text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()));
    messages.dedup_by_key(|message| message["id"].clone());
    messages.iter().filter(|message| message["type"] != "test").map(|message| message["title"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn each_channel_gets_the_releases_and_alerts_of_its_stacks_through_a_change_of_leader() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster_with_extra_hosts(&managers, &[], &["chat"]);
    let (project, receiver) = (Project::new(&lab, "shop"), Project::new(&lab, "receiver"));
    receiver.write("cgi-bin/hook", RECEIVER);
    assert_eq!(lab.shell("chat", &format!("cd {} && chmod +x cgi-bin/hook && busybox httpd -p 80", receiver.path().display())).code, 0);
    let add =
        |name: &str, flags: &str| cluster(&lab, &format!("notify add --name {name} {flags} http://{}/cgi-bin/hook?{name}", lab.ip("chat")));
    add("deploys", "--events deploy");
    assert!(lab.run_ok("m1", &["alerts"]).err.contains("Alerts are off"));
    add("previews", "--events deploy --stack 'pr-*'");
    add("staging", "--stack staging");
    add("shop", "--stack shop --events alert,deploy");
    project.write("compose.yaml", "services: {site: {image: web, stop_grace_period: 1s, command: $PROGRAM}}");
    let deploy = |lab: &Lab, program: &str, flags: &str| {
        lab.shell("m1", &format!("cd {} && PROGRAM={program} $CLUSTER_BIN deploy --yes {flags}", project.path().display())).code
    };
    assert_eq!([deploy(&lab, "serve", ""), deploy(&lab, "serve", "--preview pr-1"), deploy(&lab, "false", "--detach")], [0; 3]);
    let leader = lab.leader(&managers);
    lab.kill_daemon(&leader, "KILL");
    lab.start(&leader);
    lab.until("the release is undone", || (received(&receiver, "deploys").len() == 2).then_some(()));
    assert_eq!(deploy(&lab, "false", "-p staging"), 7);
    let has_all = || !received(&receiver, "staging").is_empty() && received(&receiver, "deploys").len() == 3;
    lab.until_after(std::time::Duration::from_secs(120), "the crashes are reported", || has_all().then_some(()));

    let of_shop = ["SUCCEEDED: release 1 of shop", "UNDONE: release 2 of shop"];
    let ends_with =
        |messages: &[String], ends: &[&str]| messages.len() == ends.len() && messages.iter().zip(ends).all(|(it, end)| it.ends_with(end));
    let [deploys, previews, staging, shop] = ["deploys", "previews", "staging", "shop"].map(|channel| received(&receiver, channel));
    assert!(ends_with(&deploys, &[of_shop[0], of_shop[1], "FAILED: release 1 of staging"]), "{deploys:?}");
    assert!(ends_with(&previews, &["SUCCEEDED: release 1 of pr-1"]), "{previews:?}");
    assert!(staging.iter().all(|title| title.contains("staging-site")), "{staging:?}");
    let (releases, alerts): (Vec<_>, Vec<_>) = shop.into_iter().partition(|title| title.contains(": release "));
    assert!(ends_with(&releases, &of_shop) && alerts.iter().all(|title| !title.contains("staging")), "{releases:?} {alerts:?}");
}
