//! For each kind of fault, `status`, `why`, `service ls`, `ps`, the dashboard and the alert name the same cause, and the
//! problem ends when the user does what they advise. With `--no-capture`, the tests print what the views say.

use std::time::Duration;

use cluster_lab::Lab;
use cluster_lab::dashboard::Dashboard;
use serde_json::Value;

/// The longest delay of an alert for a service.
const ALERT_DELAY: Duration = Duration::from_secs(300);
/// The services whose problems are only listed, because they may well end by themselves or affect no client.
const WITHOUT_ALERT: [&str; 3] = ["late", "shadowed", "spare"];

/// A service with a fault: its name, the expected cause, the rest of `service create`, a part of the advice,
/// and the command line that follows that advice.
type Fault = [&'static str; 5];

const OF_CONTAINERS: [Fault; 14] = [
    ["crash", "crashing", "--restart-delay 1s web false", "service logs", "service update -d --args serve crash"],
    ["once", "exited", "--restart-condition none web false", "service restart", "service update -d --args serve once"],
    [
        "hungry",
        "out-of-memory",
        "--limit-memory 8m web sh -c 'dd if=/dev/zero of=/dev/null bs=24M count=1 && exec serve'",
        "--limit-memory",
        "service update -d --limit-memory 64m hungry",
    ],
    ["typo", "rejected", "--no-resolve-image 127.0.0.1:9/none", "--image", "service update -d --image web typo"],
    ["command", "rejected", "--entrypoint /opt/mount/nothing web", "--entrypoint", "service update -d --entrypoint serve command"],
    ["user", "rejected", "--user ghost web", "--user", "service update -d --user 0:0 user"],
    [
        "mount",
        "rejected",
        "--mount type=bind,src=/run/absent,dst=/data web",
        "correct the mount",
        "service update -d --mount-rm /data mount",
    ],
    [
        "sick",
        "unhealthy",
        "--health-cmd false --health-interval 200ms --health-retries 1 web",
        "service logs",
        "service update -d --health-cmd true sick",
    ],
    ["cold", "not-ready", "--readiness-cmd 'test -e /warm' --readiness-interval 1s web", "cluster exec", "exec cold touch /warm"],
    [
        "late",
        "starting",
        "--health-cmd 'test -e /up' --health-start-period 1h --health-start-interval 1s web",
        "service logs",
        "service update -d --health-cmd true late",
    ],
    [
        "moved",
        "port-closed",
        "--env PORT=8000 --publish 8081:80 web",
        "target=8000",
        "service update -d --publish-rm 80/tcp --publish-add 8081:8000 moved",
    ],
    [
        "deaf",
        "port-closed",
        "--publish 5140:514/udp web",
        "service logs",
        "service update -d --publish-rm 514/udp --publish-add 5140:80 deaf",
    ],
    [
        "spare",
        "port-closed",
        "--publish 8082:80 --publish 8443:443 web",
        "--publish-rm 443/tcp",
        "service update -d --publish-rm 443/tcp spare",
    ],
    ["large", "unschedulable", "--reserve-memory 900g web", "memory", "service update -d --reserve-memory 0 large"],
];

const OF_JOBS: [Fault; 4] = [
    [
        "failed",
        "job-failed",
        "--mode replicated-job --restart-condition none web false",
        "service logs",
        "service update -d --args true failed",
    ],
    [
        "hung",
        "job-stuck",
        "--mode replicated-job --schedule '*/5 * * * * *' web",
        "--run-timeout",
        "service update -d --force --args true hung",
    ],
    [
        "slow",
        "job-failed",
        "--mode replicated-job --run-timeout 2s web",
        "time limit",
        "service update -d --run-timeout 1m --args true slow",
    ],
    [
        "nowhere",
        "unschedulable",
        "--mode replicated-job --constraint node.labels.gpu==yes web true",
        "gpu",
        "node update --label-add gpu=yes m1",
    ],
];

/// Runs a command line of `cluster` on the manager.
#[track_caller]
pub(crate) fn cluster(lab: &Lab, arguments: &str) -> String {
    let output = lab.shell("m1", &format!("{} {arguments}", cluster_lab::binary().display()));
    assert_eq!(output.code, 0, "{arguments}: {output:?}");
    output.out + &output.err
}

fn problems(lab: &Lab) -> Vec<Value> {
    lab.list("m1", &["status"])[0]["Cluster"]["Problems"].as_array().cloned().unwrap_or_default()
}

/// Removes the durations and shares, which change between two commands.
fn words(text: &str) -> String {
    text.replace(|c: char| c.is_ascii_digit() || c == '.', "")
}

/// Returns whether two views describe the same problem.
fn is_same(one: &Value, other: &Value) -> bool {
    ["Name", "Severity", "Summary", "Next"].iter().all(|key| one[key].as_str().map(words) == other[key].as_str().map(words))
}

/// The views that need to be set up.
struct Views {
    dashboard: Dashboard,
    has_channel: bool,
}

impl Views {
    fn new(lab: &Lab) -> Self {
        cluster(lab, "service create --name receiver --constraint node.hostname==m1 --publish 9100:80 web");
        cluster(lab, &format!("notify add http://{}:9100/cgi-bin/index.cgi", lab.ip("m1")));
        Self { has_channel: true, ..Self::without_alerts(lab) }
    }

    fn without_alerts(lab: &Lab) -> Self {
        Self { dashboard: Dashboard::start(lab, "m1"), has_channel: false }
    }

    /// Waits until all views name a cause for a service, and returns the problem.
    #[expect(clippy::print_stderr, reason = "the rows form a table of what the views say")]
    fn expect(&self, lab: &Lab, name: &str, cause: &str, advice: &str) -> Value {
        let find_problem = || problems(lab).into_iter().find(|problem| problem["Affected"][name] == cause);
        let (problem, listed, badge) = lab.until(&format!("all views say that {name} is {cause}, and advise {advice}"), || {
            let problem = find_problem()?;
            let listed = lab.list("m1", &["service", "ls"]).into_iter().find(|row| row["Name"] == name && row["Cause"] == cause)?;
            let (why, ps) = (cluster(lab, &format!("why {name}")), cluster(lab, &format!("service ps {name}")));
            let (sentence, page) = (words(listed["Problem"].as_str()?), self.dashboard.state(lab));
            let shown = page["Services"].as_array()?.iter().find(|row| row["Name"] == name && row["Cause"] == cause)?;
            let is_shown = page["Problems"].as_array()?.iter().any(|other| is_same(other, &problem)) && shown["State"] != "ok";
            let agrees = words(&why).starts_with(&sentence) && words(&ps).contains(&sentence) && listed["State"] != "ok";
            (agrees && is_shown && why.contains(advice)).then(|| (problem, listed.clone(), shown["State"].clone()))
        });
        let alert = (self.has_channel && !WITHOUT_ALERT.contains(&name)).then(|| {
            lab.until_after(ALERT_DELAY, &format!("an alert says {problem}"), || {
                let problem = find_problem()?;
                lab.list("m1", &["alerts"]).into_iter().find(|alert| is_same(alert, &problem) && alert["State"] == "open")
            })
        });
        let alert = alert.map_or("none".to_owned(), |alert| format!("{} {}", alert["Severity"], alert["Rule"]));
        let (health, sentence) = (&listed["Health"], &listed["Problem"]);
        eprintln!("| {name} | {cause} | {health} | {} | {sentence} | {badge} | {alert} | {} |", problem["Summary"], problem["Next"]);
        problem
    }
}

fn expect_no_problem(lab: &Lab, name: &str) {
    lab.until(&format!("{name} has no problem"), || {
        let is_well = lab.list("m1", &["why", name])[0]["Status"] == "ok";
        (is_well && problems(lab).iter().all(|problem| problem["Affected"][name].is_null())).then_some(())
    });
}

#[test]
fn the_views_agree_on_the_faults_of_containers_and_jobs() {
    let (lab, faults) = (Lab::cluster(&["m1"], &[]), [&OF_CONTAINERS[..], &OF_JOBS].concat());
    let views = Views::new(&lab);
    faults.iter().for_each(|[name, _, flags, ..]| drop(cluster(&lab, &format!("service create -d --name {name} {flags}"))));
    for [name, cause, _, advice, fix] in &faults {
        views.expect(&lab, name, cause, advice);
        cluster(&lab, fix);
    }
    faults.iter().for_each(|[name, ..]| expect_no_problem(&lab, name));
}

#[test]
fn the_views_agree_on_the_faults_of_releases() {
    let (lab, file) = (Lab::cluster(&["m1"], &[]), |command: &str| {
        format!(
            "services:\n  site: {{image: web, command: {command}, x-route: 'http://shop.test', x-probation: 0s, x-alerts: {{for: 30s}}}}"
        )
    });
    let (project, views) = (cluster_lab::project::Project::new(&lab, "app"), Views::new(&lab));
    // This server responds with 500 to the path /cgi-bin/pay.
    let faulty =
        r#"[sh, -c, "printf '#!/bin/sh\\necho Status: 500 Broken; echo' >/www/cgi-bin/pay; chmod +x /www/cgi-bin/pay; exec serve"]"#;
    for command in ["serve", faulty] {
        project.write("compose.yaml", &file(command));
        project.run_ok(&lab, "m1", "deploy");
    }
    let visit = "while sleep 0.5; do curl -s -H 'Host: shop.test' 'http://127.0.0.1/{,,cgi-bin/pay}'; done >/dev/null";
    let mut visitor = lab.spawn_program("m1", "sh", &["-c", visit]);
    cluster(&lab, "service create --name worker --update-order stop-first --update-failure-action pause web");
    let failed = lab.try_run("m1", &["service", "update", "--args", "false", "worker"]);
    assert!(failed.code != 0 && failed.err.contains("now: The update of worker is paused"), "{failed:?}");
    for (name, cause, advice, flags) in
        [("worker", "update-paused", "rollback", ""), ("app-site", "requests-failing", "/cgi-bin/pay (", "--yes")]
    {
        let problem = views.expect(&lab, name, cause, advice);
        cluster(&lab, &format!("{} {flags}", problem["Next"].as_str().unwrap().trim_start_matches("cluster ")));
        expect_no_problem(&lab, name);
    }
    project.write("compose.yaml", &file("'false'"));
    assert!(project.try_run(&lab, "m1", "deploy").err.contains("was rolled back, because app-site failed"));
    views.expect(&lab, "app-site", "rolled-back", "history -p app");
    visitor.kill().and_then(|()| visitor.wait()).unwrap();
}

#[test]
fn the_views_agree_on_the_faults_of_hosts() {
    check_faults_of_hosts(Views::without_alerts);
}

#[test]
fn the_alerts_agree_on_the_faults_of_hosts() {
    check_faults_of_hosts(Views::new);
}

fn check_faults_of_hosts(set_up: fn(&Lab) -> Views) {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let views = set_up(&lab);
    lab.create_hosts_target("m1", "");
    cluster(&lab, "volume create --node w1 data");
    cluster(&lab, "service create --name db --health-cmd true --health-interval 1s --mount src=data,dst=/data web");
    cluster(&lab, "service create --name pinned --constraint node.hostname==w1 web");
    cluster(&lab, "volume backup data");
    cluster_lab::traffic::serve(&lab, "m1", 8080);
    cluster(&lab, "service create --name shadowed --constraint node.hostname==m1 --publish 8080:80 web");
    lab.power_off("w1");
    let problem = views.expect(&lab, "db", "volume-unavailable", "The newest backup of volume data is");
    assert_eq!([&problem["Summary"], &problem["Next"]], ["node w1 is down", "cluster volume restore data"]);
    assert_eq!(lab.list("m1", &["service", "ps", "db"])[0]["CurrentState"], "Unknown (node is down)");
    assert_eq!(views.expect(&lab, "pinned", "node-unavailable", "start w1")["Summary"], problem["Summary"]);
    assert!(lab.try_run("m1", &["service", "scale", "pinned=1"]).err.contains("now: pinned.1 is on w1, which is down"));
    views.expect(&lab, "shadowed", "port-conflict", "ss -lnp");
    cluster(&lab, "volume restore --yes data");
    expect_no_problem(&lab, "db");
    lab.power_on("w1");
    expect_no_problem(&lab, "pinned");
}

#[test]
fn an_open_alert_follows_a_change_of_the_cause() {
    let lab = Lab::cluster(&["m1"], &[]);
    let views = Views::new(&lab);
    cluster(&lab, "service create -d --name site --entrypoint /opt/nothing web");
    views.expect(&lab, "site", "rejected", "--entrypoint");
    cluster(&lab, "service update -d --reserve-memory 900g site");
    views.expect(&lab, "site", "unschedulable", "memory");
    assert_eq!(lab.list("m1", &["alerts", "--all"]).len(), 1);
}

#[test]
fn the_views_agree_on_replicas_that_hang() {
    let (lab, faults) = (Lab::cluster(&["m1"], &[]), [("silent", ""), ("stalled", "echo Content-Length: 100; echo; echo half;")]);
    let views = Views::new(&lab);
    for (name, start) in faults {
        cluster(&lab, &format!("service create --name {name} --replicas 2 --route http://{name}.test web"));
        cluster(&lab, &format!("alerts set --for 30s {name}"));
        let script = format!(r##"printf "#!/bin/sh\n{start} sleep 100" >/www/cgi-bin/page; chmod +x /www/cgi-bin/page"##);
        cluster(&lab, &format!("exec {name}.1 sh -c '{script}'"));
    }
    let visit = "while sleep 0.3; do for name in silent stalled; do curl -sm 0.3 -H \"Host: $name.test\" 127.0.0.1/cgi-bin/page; done; done >/dev/null";
    let mut visitor = lab.spawn_program("m1", "sh", &["-c", visit]);
    for (name, _) in faults {
        views.expect(&lab, name, "requests-failing", "/cgi-bin/page (");
        let replicas = lab.list("m1", &["requests", name, "--status", "504", "--group-by", "replica"]);
        assert_eq!(replicas.len(), 1, "{replicas:?}");
    }
    visitor.kill().and_then(|()| visitor.wait()).unwrap();
}

#[test]
fn a_frozen_service_is_shown_as_sleeping() {
    let lab = Lab::cluster(&["m1"], &[]);
    cluster(&lab, "service create --name idle --sleep-after 2s --publish 8080:80 web");
    lab.until("the service sleeps", || (lab.list("m1", &["service", "ls"])[0]["Health"] == "sleeping").then_some(()));
    let why = cluster(&lab, "why idle");
    assert!(why.contains("It is asleep") && why.contains("port 80, which is open") && problems(&lab).is_empty(), "{why}");
    assert!(cluster(&lab, "why idle").contains("It is asleep"), "a diagnosis must not wake it");
}

#[test]
fn a_deploy_does_not_succeed_while_its_clients_reach_a_closed_port() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = cluster_lab::project::Project::new(&lab, "app");
    let deploy = |port: u16, flags: &str| {
        let service = format!("image: web, ports: ['8080:80'], volumes: [data:/data], environment: [PORT={port}]");
        project.write("compose.yaml", &format!("services:\n  site: {{{service}}}\nvolumes: {{data: }}"));
        project.try_run(&lab, "m1", &format!("deploy {flags}"))
    };
    assert_eq!(deploy(80, "").code, 0);
    let waited = deploy(81, "--timeout 15s");
    assert!(waited.code != 0 && waited.err.contains("the container listens on port 81"), "{waited:?}");
    lab.until("the service is down", || (lab.list("m1", &["service", "ls"])[0]["Health"] == "down").then_some(()));
    let state = lab.list("m1", &["service", "ps", "app-site"])[0]["CurrentState"].to_string();
    assert!(state.contains("(port closed)"), "{state}");
    let repeated = deploy(81, "");
    assert!(repeated.code == 8 && repeated.err.contains("not listening on its port 80"), "{repeated:?}");
    assert!(deploy(80, "").err.contains("no changes"));
    let service = "image: web, ports: ['8080:80'], volumes: [data:/data], command: [sleep, '1000'], init: true";
    project.write("compose.yaml", &format!("services:\n  site: {{{service}}}\nvolumes: {{data: }}"));
    let silent = project.try_run(&lab, "m1", "deploy --timeout 15s");
    assert!(silent.code != 0 && silent.err.contains("nothing listens on that port"), "{silent:?}");
    assert!(lab.try_run("m1", &["why", "app-site"]).out.contains("cluster rollback -p app"));
    let new = lab.run_ok("m1", &["service", "create", "--name", "idle", "--publish", "8081:80", "web", "sleep", "1000"]);
    assert!(format!("{}{}", new.out, new.err).contains("a target port is not open yet"), "{new:?}");
}

#[test]
fn a_repeated_deploy_does_not_succeed_while_the_requests_fail() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = cluster_lab::project::Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  site: {image: web, x-route: 'http://shop.test'}");
    project.run_ok(&lab, "m1", "deploy");
    cluster(&lab, "exec app-site sed -i.good '1a echo Status: 500 Broken' /www/cgi-bin/index.cgi");
    let mut visitor = lab.spawn_program("m1", "sh", &["-c", "while sleep 0.5; do curl -so /dev/null -H 'Host: shop.test' 127.0.0.1; done"]);
    lab.until("the errors are a problem", || problems(&lab).pop());
    let repeated = project.try_run(&lab, "m1", "deploy --timeout 5s");
    assert!(repeated.code != 0 && repeated.err.contains("of the requests to http://shop.test fail"), "{repeated:?}");
    cluster(&lab, "service scale app-site=1");
    cluster(&lab, "exec app-site mv /www/cgi-bin/index.cgi.good /www/cgi-bin/index.cgi");
    project.run_ok(&lab, "m1", "deploy");
    visitor.kill().and_then(|()| visitor.wait()).unwrap();
}

#[test]
fn a_canary_on_another_port_leaves_the_traffic_to_the_other_replicas_until_it_is_promoted() {
    let lab = Lab::cluster(&["m1"], &[]);
    let all_respond = || {
        let requests = "for _ in $(seq 20); do curl -fsm 2 127.0.0.1:8080 && curl -fsm 2 -H 'Host: site.test' 127.0.0.1 || exit 1; done";
        lab.shell("m1", &requests.replace("127.0.0.1", &lab.ip("m1").to_string())).code == 0
    };
    cluster(&lab, "service create --name site --replicas 3 --publish 8080:80 --route http://site.test,port=80 web");
    lab.until("the site responds", || all_respond().then_some(()));
    let moved = "--env-add PORT=81 --publish-rm 80 --publish-add 8080:81 --route-add http://site.test,port=81";
    cluster(&lab, &format!("service update --canary 1 {moved} site"));
    assert!(all_respond() && lab.list("m1", &["service", "ls"])[0]["Health"] == "ok");
    for restart in [&["service", "restart", "site"][..], &["service", "update", "--force", "site"]] {
        let refused = lab.try_run("m1", restart);
        assert!(refused.code != 0 && refused.err.contains("cluster rollout promote site"), "{refused:?}");
    }
    cluster(&lab, "rollout promote site");
    assert!(all_respond());
    cluster(&lab, "service restart site");
}

#[test]
fn a_release_on_the_wrong_port_does_not_succeed_as_a_canary_or_by_going_to_sleep() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = cluster_lab::project::Project::new(&lab, "app");
    let deploy = |service: &str, port: u16, flags: &str| {
        project.write("compose.yaml", &format!("services:\n  {service}, image: web, environment: [PORT={port}]}}"));
        project.try_run(&lab, "m1", &format!("deploy {flags}"))
    };
    let site = "site: {ports: ['8080:80'], x-canary: 1, deploy: {replicas: 2}";
    assert_eq!(deploy(site, 80, "").code, 0);
    let canary = deploy(site, 81, "--timeout 20s");
    assert!(canary.code != 0 && canary.err.contains("the container listens on port 81"), "{canary:?}");
    let why = lab.try_run("m1", &["why", "app-site"]).out;
    assert!(why.contains("next: change the target port to 81") && !why.contains("service restart"), "{why}");

    let sleeper = "shop: {x-route: 'http://shop.test,port=80', x-autoscale: 0..2, x-sleep-after: 15s";
    assert_eq!(deploy(sleeper, 80, "--yes").code, 0);
    lab.until("the service is stopped", || lab.run_ok("m1", &["service", "ls"]).out.contains("0/0").then_some(()));
    let asleep = deploy(sleeper, 81, "--yes");
    assert!(asleep.code == 8 && asleep.err.contains("nothing listens on that port"), "{asleep:?}");
}

#[test]
fn a_service_with_a_closed_port_does_not_hide_by_sleeping_nor_a_crash_loop_by_running() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = cluster_lab::project::Project::new(&lab, "app");
    let deploy = |port: u16, arguments: &str| {
        let shop = format!("shop: {{image: web, x-route: 'http://shop.test,port={port}', x-autoscale: 0..2, x-sleep-after: 10s}}");
        let restart = "deploy: {restart_policy: {delay: 1s}}";
        let worker = format!("worker: {{image: web, command: [sh, -c, 'sleep 14; exit 1'], {restart}}}");
        project.write("compose.yaml", &format!("services:\n  {shop}\n  {worker}"));
        project.try_run(&lab, "m1", &format!("deploy {arguments}"))
    };
    assert_eq!(deploy(80, "").code, 0);
    lab.until("the shop is stopped", || lab.run_ok("m1", &["service", "ls"]).out.contains("0/0").then_some(()));
    assert_eq!(deploy(8000, "shop --detach").code, 0);
    let row = |name: &str| lab.list("m1", &["service", "ls"]).into_iter().find(|row| row["Name"] == name).unwrap();
    lab.until("the shop is down", || (row("app-shop")["Health"] == "down").then_some(()));
    lab.until("the worker runs between two crashes", || {
        let why = lab.try_run("m1", &["why", "app-worker"]).out;
        (why.contains("keeps crashing") && why.contains("It is running again")).then_some(())
    });
    let looping = deploy(8000, "worker");
    assert_eq!(looping.code, 7, "{looping:?}");
    let repeated = deploy(8000, "shop");
    assert!(repeated.code == 8 && repeated.err.contains("a refused connection"), "{repeated:?}");
}

#[test]
fn a_deploy_succeeds_if_a_failure_ends_while_it_waits_and_its_rollback_has_no_canary_stage() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = cluster_lab::project::Project::new(&lab, "app");
    let write = |version: u8| {
        let db = "db: {image: web, deploy: {placement: {constraints: [node.labels.db==yes]}}}";
        let job = "migrate: {image: web, command: [sh, -c, 'until [ -e /done ]; do echo waiting; sleep 1; done']}";
        let needs = "depends_on: {migrate: {condition: service_completed_successfully}}";
        let site = format!("site: {{image: web, environment: [V={version}], x-canary: 1, deploy: {{replicas: 3}}, {needs}}}");
        project.write("compose.yaml", &format!("services:\n  {db}\n  {job}\n  {site}"));
    };
    write(1);
    let first = std::thread::scope(|scope| {
        let deploy = scope.spawn(|| project.try_run(&lab, "m1", "deploy"));
        // The wait for an unschedulable task ends after 10 seconds, and each attempt takes a second.
        let attempts = || lab.try_run("m1", &["service", "logs", "app-migrate"]).out.matches("waiting").count();
        lab.until("the migration has tried 15 times", || (attempts() >= 15).then_some(()));
        cluster(&lab, "node update --label-add db=yes m1");
        lab.until("the database runs", || (lab.try_run("m1", &["exec", "app-db", "true"]).code == 0).then_some(()));
        cluster(&lab, "exec app-migrate touch /done");
        deploy.join().unwrap()
    });
    assert_eq!(first.code, 0, "{first:?}");
    write(2);
    assert_eq!(project.try_run(&lab, "m1", "deploy").code, 0);
    cluster(&lab, "rollout promote app-site");
    cluster(&lab, "stack rollback --yes app");
    for slot in 1..=3 {
        assert_eq!(cluster(&lab, &format!("exec app-site.{slot} sh -c 'echo $V'")).trim(), "1");
    }
}
