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

/// Deploys production with a row in its volume, and the preview `pr-1`.
fn with_preview(lab: &Lab) -> Project {
    let project = shop(lab);
    project.write("compose.yaml", &FILE.replace("db: {image: web,", r#"db: {image: web, environment: {KEY: "${KEY:-none}"},"#));
    project.write(".env", "KEY=live\n");
    for command in ["deploy", "exec db touch /data/order", "deploy --preview pr-1 --sleep-after off"] {
        project.run_ok(lab, "m1", command);
    }
    project
}

#[test]
fn a_command_in_a_preview_is_isolated_however_the_preview_is_named() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = with_preview(&lab);
    let file = std::fs::read_to_string(project.path().join("compose.yaml")).unwrap();
    project.write("named.yaml", &format!("name: pr-1\n{file}"));
    let run = |variable: &str, flags: &str| {
        let command =
            format!("{} run {flags} db sh -c 'echo $KEY $(ls /data); touch /data/seed' </dev/null", cluster_lab::binary().display());
        let output = lab.shell("m1", &format!("cd {} && {variable} {command}", project.path().display()));
        assert_eq!(output.code, 0, "{output:?}");
        output.out
    };
    assert_eq!(run("", "-p pr-1"), "none\n");
    let mut seen = vec![run("COMPOSE_PROJECT_NAME=pr-1", ""), run("", "-f named.yaml")];
    project.write(".env", "KEY=live\nCOMPOSE_PROJECT_NAME=pr-1\n");
    seen.push(run("", ""));
    assert_eq!(seen, ["none seed\n"; 3]);
    assert_eq!(cluster(&lab, "exec shop-db ls /data"), "order\n");
}

#[test]
fn the_managers_isolate_every_service_that_is_created_or_updated_in_a_preview() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = with_preview(&lab);
    project.run_ok(&lab, "m1", "secret create shop_key .env");
    let labels = ["com.docker.stack.namespace", "cluster.one-off.stack"];
    let create = |number: usize, label: &str, flags: &str| {
        format!("service create --detach --name pr-1-x{number} -l {label}=pr-1 --network pr-1-default {flags} web")
    };
    let shared = [
        ("--mount", "source=orders,target=/it"),
        ("--mount", "type=bind,source=/srv,target=/it"),
        ("--network", "shop-default"),
        ("--secret", "shop_key"),
        ("--publish", "8081:80"),
        ("--route", "http://www.shop.test"),
    ];
    let mut commands = vec!["service update --detach --label-add com.docker.stack.namespace=pr-1 shop-db".to_owned()];
    for (flag, value) in shared {
        commands.push(format!("service update --detach {flag}-add {value} pr-1-site"));
        for label in labels {
            commands.push(create(commands.len(), label, &format!("{flag} {value}")));
        }
    }
    let outputs = commands.iter().map(|command| (command, project.try_run(&lab, "m1", command)));
    let accepted = Vec::from_iter(outputs.filter(|(_, output)| output.code == 0 || !output.err.contains("is in the preview pr-1")));
    assert!(accepted.is_empty(), "{accepted:#?}");

    project.run_ok(&lab, "m1", "service update --env-add A=1 --route-add http://pr-1-admin.shop.test pr-1-site");
    project.run_ok(&lab, "m1", &create(0, labels[0], "--mount source=pr-1_more,target=/it"));
    lab.until_running("m1", "pr-1-x0", 1);
    project.run_ok(&lab, "m1", "down --preview pr-1");
    assert_eq!(cluster(&lab, "volume ls --format '{{.Name}}'"), "orders\n");
}
