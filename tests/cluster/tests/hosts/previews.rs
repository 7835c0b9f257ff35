//! A preview is a separate stack that gets nothing of production's, sleeps when idle, and expires.
#![expect(clippy::unwrap_used, reason = "a test should panic on any unexpected result")]
#![expect(clippy::print_stderr, reason = "the test reports its measurements")]

use std::time::{Duration, Instant};

use cluster_lab::{Lab, Project, Report};

use crate::diagnosis::cluster;

const FILE: &str = r#"
services:
  site:
    build: .
    stop_grace_period: 1s
    x-route: http://shop.test
    ports: ["8080:80"]
    depends_on: [db]
    environment: {KEY: "${KEY:-none}"}
  db: {image: web, stop_grace_period: 1s, volumes: ["data:/data"]}
volumes: {data: {name: orders}}
"#;

fn shop(lab: &Lab) -> Project {
    let project = Project::new(lab, "shop");
    project.write("compose.yaml", FILE);
    project.write("Dockerfile", "FROM web\nCOPY Dockerfile /\n");
    project
}

fn status_of(lab: &Lab, host: &str) -> String {
    lab.shell("m1", &format!("curl -s -o /dev/null -w '%{{http_code}}' -H 'Host: {host}' http://127.0.0.1/")).out
}

fn sleeping(lab: &Lab) -> usize {
    lab.list("m1", &["service", "ls"]).iter().filter(|it| it["Health"] == "sleeping").count()
}

#[test]
fn a_preview_shares_nothing_with_production_and_expiry_removes_only_it() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = shop(&lab);
    for command in ["env set KEY=live", "deploy", "exec db touch /data/order"] {
        project.run_ok(&lab, "m1", command);
    }
    project.write(".env", "KEY=live\n");
    let url = project.run_ok(&lab, "m1", "deploy --preview pr-7 --sleep-after 4s").out;
    assert_eq!(url, "http://pr-7.shop.test\n");
    lab.until("the preview sleeps", || (sleeping(&lab) == 2).then_some(()));
    assert_eq!(status_of(&lab, "pr-7.shop.test"), "200");
    project.run_ok(&lab, "m1", "deploy --preview pr-7");
    assert_eq!(status_of(&lab, "pr-7.shop.test"), "200");
    assert_eq!([cluster(&lab, "exec pr-7-site sh -c 'echo $KEY'"), cluster(&lab, "exec pr-7-db ls /data")], ["none\n", ""]);

    for command in ["deploy --yes --preview shop", "down --preview shop", "deploy --yes -p pr-7", "deploy --yes --preview ''"] {
        assert_ne!(project.try_run(&lab, "m1", command).code, 0, "{command}");
    }
    let hostile = "--preview '../Fix/$(id) `x`;\u{202e}{{.Node.ID}}'";
    let url = project.run_ok(&lab, "m1", &format!("deploy {hostile}")).out;
    assert_eq!(status_of(&lab, url.trim().trim_start_matches("http://")), "200", "{url}");
    project.run_ok(&lab, "m1", &format!("down {hostile}"));

    project.run_ok(&lab, "m1", "deploy --detach --preview pr-7 --ttl 5s");
    let names = |noun: &str| Vec::from_iter(lab.list("m1", &[noun, "ls"]).iter().map(|it| it["Name"].as_str().unwrap().to_owned()));
    lab.until("the preview has expired", || (names("volume") == ["orders"] && names("stack") == ["shop"]).then_some(()));
    assert_eq!([status_of(&lab, "shop.test"), cluster(&lab, "exec shop-db ls /data")], ["200", "order\n"]);
}

/// Returns the anonymous memory of all processes of a host, in KiB. Shared pages count once.
fn memory(lab: &Lab, host: &str) -> u64 {
    let sum = "cat /proc/[0-9]*/smaps_rollup 2>/dev/null | awk '/^Pss_Anon:/ { sum += $2 } END { print sum }'";
    lab.shell(host, sum).out.trim().parse().unwrap()
}

#[test]
fn each_of_twenty_sleeping_previews_wakes_for_a_request() {
    let hosts = ["m1", "w1", "w2"];
    let lab = Lab::cluster(&hosts[..1], &hosts[1..]);
    let (project, total) = (shop(&lab), || hosts.iter().map(|host| memory(&lab, host)).sum::<u64>());
    project.run_ok(&lab, "m1", "deploy");
    let before = total();
    for number in 1..=20 {
        project.run_ok(&lab, "m1", &format!("deploy --preview pr-{number} --sleep-after 5s"));
    }
    lab.until_after(Duration::from_secs(30), "all previews sleep", || (sleeping(&lab) == 40).then_some(()));
    eprintln!("anonymous memory of three hosts: {before} KiB without previews, {} KiB with twenty that sleep", total());
    let mut times = Report::default();
    for number in 1..=20 {
        let began = Instant::now();
        assert_eq!(status_of(&lab, &format!("pr-{number}.shop.test")), "200");
        times.add(began.elapsed());
    }
    times.print("the first response of a sleeping preview");
}
