//! A deploy observes the new replicas of a site at the same time, while the old ones serve all requests.

use cluster_lab::{Lab, Project, traffic};

use crate::stack_releases::results;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
const REPLICAS: usize = 6;

fn write(project: &Project, command: &str) {
    project.write("Dockerfile", &format!("FROM web\nRUN echo site >/www/index.html\nCMD trap exit TERM; serve & {command} & wait $!\n"));
    let check = "healthcheck: {test: [CMD, wget, -qO-, 'http://127.0.0.1/']}";
    project
        .write("compose.yaml", &format!("services:\n  web: {{build: ., ports: ['8080:80'], {check}, deploy: {{replicas: {REPLICAS}}}}}"));
}

/// Starts a deploy. Returns true when several replicas have two tasks, and false if the release ends before that.
fn begin_deploy(lab: &Lab, project: &Project) -> bool {
    project.run_ok(lab, "m1", "deploy --detach");
    lab.until("the probations overlap", || {
        let overlaps = running(lab).len() > REPLICAS + 1;
        (overlaps || results(lab, "m1", "shop").pop()? != "in progress").then_some(overlaps)
    })
}

/// Returns the IDs of the tasks that should run.
fn running(lab: &Lab) -> Vec<String> {
    let tasks = lab.list("m1", &["service", "ps", "shop-web"]).into_iter();
    tasks.filter(|task| task["DesiredState"] == "Running").map(|task| task["ID"].to_string()).collect()
}

fn await_result(lab: &Lab, result: &str) {
    lab.until(result, || results(lab, "m1", "shop").pop().filter(|last| last == result));
    lab.until("each replica runs once", || (running(lab).len() == REPLICAS).then_some(()));
}

#[test]
fn replicas_are_observed_together_and_a_crash_without_a_leader_costs_no_request() {
    let mut lab = Lab::cluster_with_extra_hosts(&MANAGERS, &[], &["client"]);
    // On a busy machine, the second daemon restarts so late that its tasks would be replaced.
    lab.run_ok("m1", &["update", "--node-timeout", "20s"]);
    let project = Project::new(&lab, "shop");
    write(&project, "sleep 1000");
    project.run_ok(&lab, "m1", "deploy");
    let (first, load) = (running(&lab), traffic::begin_at_rate(&lab, "client", &format!("{}:8080", lab.ip("m2")), "new", 20));

    // The new containers exit while there is no quorum, which returns after their monitor period has ended.
    write(&project, "sleep 4");
    begin_deploy(&lab, &project);
    let leader = lab.leader(&MANAGERS);
    let stopped = [leader.as_str(), if leader == "m1" { "m3" } else { "m1" }];
    stopped.iter().for_each(|host| lab.kill_daemon(host, "KILL"));
    lab.shell("client", "sleep 6");
    stopped.iter().for_each(|host| lab.start(host));
    await_result(&lab, "undone");
    assert_eq!(running(&lab), first);

    write(&project, "sleep 1001");
    assert!(begin_deploy(&lab, &project));
    await_result(&lab, "succeeded");
    assert!(running(&lab).iter().all(|task| !first.contains(task)));
    assert_eq!(traffic::finish_load(load)["failures"], serde_json::json!([]));
}

#[test]
fn scaling_during_the_observation_of_a_broken_release_costs_no_request() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["client"]);
    let project = Project::new(&lab, "shop");
    write(&project, "sleep 1000");
    project.run_ok(&lab, "m1", "deploy");
    let (first, load) = (running(&lab), traffic::begin_at_rate(&lab, "client", &format!("{}:8080", lab.ip("m1")), "new", 20));
    // The new containers run, but refuse every request, so they are never proven.
    project.write("Dockerfile", "FROM web\nCMD trap exit TERM; httpd -f -p 81 -h /www & wait $!\n");
    let check = "healthcheck: {test: [CMD, 'true'], interval: 1s}";
    project.write("compose.yaml", &format!("services:\n  web: {{build: ., ports: ['8080:80'], {check}, deploy: {{replicas: 9}}}}"));
    project.run_ok(&lab, "m1", "deploy --detach");
    for replicas in [9, 6, 9] {
        lab.run_ok("m1", &["scale", "--detach", &format!("shop-web={replicas}")]);
        lab.until("every slot has a container", || {
            let tasks = lab.running("m1", "shop-web");
            let slots = std::collections::BTreeSet::from_iter(tasks.iter().map(|task| task["Name"].to_string()));
            (slots.len() == replicas && tasks.len() > replicas).then_some(())
        });
    }
    project.run_ok(&lab, "m1", "rollback --yes");
    let after = running(&lab);
    assert!(first.iter().all(|task| after.contains(task)), "{first:?} {after:?}");
    assert_eq!(traffic::finish_load(load)["failures"], serde_json::json!([]));
}

#[test]
fn a_server_that_dies_in_a_running_container_never_takes_over() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let write = |script: &str| {
        let service = format!("image: web, command: sh -c 'httpd -f -h /www & {script}; sleep 1000', stop_grace_period: 0s");
        let check = "healthcheck: {test: [CMD, wget, -qO-, 'http://127.0.0.1/']}";
        project.write(
            "compose.yaml",
            &format!("services:\n  web: {{{service}, ports: ['8080:80']}}\n  api: {{{service}, ports: ['8081:80'], {check}}}"),
        );
    };
    write("true");
    project.run_ok(&lab, "m1", "deploy");
    write("sleep 1; kill $$!");
    assert_eq!(project.try_run(&lab, "m1", "deploy --timeout 12s").code, 9);
    for port in [8080, 8081] {
        assert_eq!(lab.shell("m1", &format!("curl --fail --silent http://{}:{port}/", lab.ip("m1"))).code, 0, "{port}");
    }
}

#[test]
fn draining_the_only_replica_of_a_slow_starter_costs_no_request() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &["client"]);
    let project = Project::new(&lab, "shop");
    let service = "image: web, command: sh -c 'echo site >/www/index.html; sleep 2; exec serve', deploy: {placement: {constraints: [node.role==worker]}}";
    project.write("compose.yaml", &format!("services:\n  web: {{{service}, ports: ['8080:80']}}"));
    project.run_ok(&lab, "m1", "deploy");
    let address = format!("{}:8080", lab.ip("m1"));
    lab.until("the site responds", || (lab.shell("client", &format!("curl --fail --silent http://{address}/")).code == 0).then_some(()));
    // The agent looks for open ports at growing intervals, so its report may follow a moment later.
    lab.shell("client", "sleep 2");
    let node = || lab.running("m1", "shop-web")[0]["Node"].as_str().unwrap().to_owned();
    let (first, load) = (node(), traffic::begin_at_rate(&lab, "client", &address, "new", 20));
    lab.run_ok("m1", &["node", "drain", &first]);
    assert_ne!(node(), first);
    assert_eq!(traffic::finish_load(load)["failures"], serde_json::json!([]));
}

#[test]
fn a_slow_starter_that_crashes_is_undone_even_if_the_old_replica_has_died() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "shop");
    let write = |script: &str| {
        let service = format!("image: web, command: sh -c '{script}', stop_grace_period: 0s, volumes: ['/run:/host:ro']");
        project.write("compose.yaml", &format!("services:\n  web: {{{service}, ports: ['8080:80']}}"));
    };
    write("httpd -h /www; until test -e /host/crash; do echo old version; sleep 0.2; done; exit 1");
    project.run_ok(&lab, "m1", "deploy");
    write("sleep 1; exit 1");
    let failed = project.try_run(&lab, "m1", "deploy");
    assert!(failed.code == 8 && !failed.err.contains("| old version"), "{}", failed.err);

    write("sleep 8; timeout 2 httpd -f -h /www; exit 1");
    project.run_ok(&lab, "m1", "deploy --detach");
    lab.until("both versions run", || (lab.running("m1", "shop-web").len() == 2).then_some(()));
    lab.shell("m1", "touch /run/crash");
    lab.until("the old replica has exited", || (lab.running("m1", "shop-web").len() == 1).then_some(()));
    lab.shell("m1", "rm /run/crash");
    let result = lab.until("the release has ended", || results(&lab, "m1", "shop").pop().filter(|it| it == "undone" || it == "succeeded"));
    assert_eq!(result, "undone");
}

#[test]
fn a_container_whose_node_is_cut_off_does_not_take_over() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["client"]);
    lab.run_ok("m1", &["update", "--node-timeout", "60s"]);
    let project = Project::new(&lab, "shop");
    let write = |host: &str, script: &str| {
        let service = format!("image: web, command: sh -c 'echo site >/www/index.html; httpd -h /www; {script}', stop_grace_period: 0s");
        let placement = format!("deploy: {{placement: {{constraints: [node.hostname=={host}]}}}}");
        project.write("compose.yaml", &format!("services:\n  web: {{{service}, {placement}, ports: ['8080:80']}}"));
    };
    write("m1", "sleep 1000");
    project.run_ok(&lab, "m1", "deploy");
    let (first, load) = (running(&lab), traffic::begin_at_rate(&lab, "client", &format!("{}:8080", lab.ip("m1")), "new", 20));
    write("w1", "sleep 4; exit 1");
    project.run_ok(&lab, "m1", "deploy --detach");
    let result = || results(&lab, "m1", "shop").pop().filter(|it| it == "undone" || it == "succeeded");
    lab.until("both versions run", || (lab.running("m1", "shop-web").len() == 2 || result().is_some()).then_some(()));
    lab.shell("m1", "sleep 1");
    lab.unplug("w1");
    lab.shell("m1", "sleep 7");
    assert!(running(&lab).contains(&first[0]));
    assert_eq!(traffic::finish_load(load)["failures"], serde_json::json!([]));
    lab.plug("w1");
    assert_eq!(lab.until("the release has ended", result), "undone");
}
