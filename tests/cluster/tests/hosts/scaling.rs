//! Autoscaling and sleep on real hosts.

use cluster_lab::world::WORLD;
use cluster_lab::{Lab, StreamingCommand};

use crate::firewalls::sh;

fn run(lab: &Lab, host: &str, line: &str) -> String {
    lab.run_ok(host, &line.split(' ').collect::<Vec<_>>()).out
}

fn is_frozen(lab: &Lab) -> bool {
    lab.shell("w1", r"find /sys/fs/cgroup \( -name freezer.state -o -name cgroup.events \) -exec cat {} + | grep -qE 'FROZEN|frozen 1'")
        .code
        == 0
}

#[test]
fn a_frozen_service_wakes_for_connections_and_commands() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let create = "service create --name web --sleep-after 500ms --publish 8080:80 --constraint node.hostname==w1 --mount source=data,target=/data --stop-grace-period 1h";
    let health = ["--health-cmd", "wget -qO- http://127.0.0.1/cgi-bin/index.cgi", "--health-interval", "300ms", "web"];
    lab.run_ok("m1", &create.split(' ').chain(health).collect::<Vec<_>>());
    let task = run(&lab, "m1", "service ps -q web");
    let until_frozen = |lab: &Lab| lab.until("the container is frozen", || is_frozen(lab).then_some(()));
    let request = format!("curl -sSf --noproxy '*' --max-time 30 http://{}:8080/cgi-bin/index.cgi", lab.ip("w1"));

    until_frozen(&lab);
    sh(
        &lab,
        "m1",
        &format!(
            "bash -ec 'exec 3<>/dev/tcp/{}/8080; sleep 2; printf \"GET / HTTP/1.0\r\n\r\n\" >&3; timeout 30 grep -q HTTP <&3'",
            lab.ip("w1")
        ),
    );
    let passphrase = lab.passphrase_file();
    run(&lab, "m1", &format!("backup-target create peers hosts --passphrase-file {passphrase} --schedule never --verify never"));
    for command in
        ["exec web cp /etc/group /data/note", "cp web:/data/note /run/note", "volume export data -o /run/data.tar", "volume backup data"]
    {
        until_frozen(&lab);
        run(&lab, "m1", command);
    }
    assert!(run(&lab, "m1", "volume restore --file note data").starts_with("root:"));
    until_frozen(&lab);
    sh(&lab, "w1", "kill -KILL $(pgrep -x cluster-sleep)");
    sh(&lab, "m1", &request);
    for host in ["m1", "w1"] {
        until_frozen(&lab);
        lab.kill_daemon(host, "KILL");
        sh(&lab, "m1", &request);
    }
    lab.start("w1");
    lab.start("m1");
    lab.until_running("m1", "web", 1);
    until_frozen(&lab);
    assert_eq!(run(&lab, "m1", "service ps -q web"), task);
    run(&lab, "m1", "service rm web");
    lab.until("the stop signal has ended the container", || (lab.shell("w1", "pgrep -x cluster-keep").code == 1).then_some(()));
}

#[test]
fn a_routed_service_starts_for_a_request_and_follows_the_load_through_a_failover() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::with_world(&managers, &[], &[]);
    run(&lab, "m1", "service create -d --name web --route http://shop.test --autoscale 0..3 --autoscale-rate 1 --sleep-after 3s site");
    let until_count = |lab: &Lab, count: &str| {
        let inspect = ["service", "inspect", "--format", "{{.Spec.Mode.Replicated.Replicas}}", "web"];
        lab.until(&format!("the count is {count}"), || (lab.try_run("m1", &inspect).out.trim() == count).then_some(()));
    };
    lab.until_served(&managers, "http://shop.test");
    until_count(&lab, "0");
    assert!(run(&lab, "m1", "why web").contains("web is asleep") && !run(&lab, "m1", "status").contains("web"));

    let leader = lab.leader(&managers);
    lab.kill_daemon(&leader, "KILL");
    lab.start(&leader);
    let request = format!("curl -sSf --noproxy '*' --max-time 50 -H Host:shop.test --data order 'http://{}/[1-5]'", lab.ip("m2"));
    let mut load = lab.spawn_program(WORLD, "sh", &["-ec", &format!("until [ -e /run/done ]; do {request} >/dev/null; sleep 0.1; done")]);
    until_count(&lab, "3");
    lab.until_running("m1", "web", 3);
    assert!(run(&lab, "m1", "events --since 1h --until 0s").contains("requests per second at 1 per replica"));
    run(&lab, "m1", "service update --autoscale 0..1 web");
    sh(&lab, WORLD, "touch /run/done");
    assert!(load.wait().unwrap().success(), "a request failed");
    until_count(&lab, "0");
}

#[test]
fn a_busy_compose_service_grows_until_no_node_has_room_and_keeps_its_count_in_a_deploy() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let deploy = |version: u8| {
        let file = format!(
            "services:
  app:
    image: web
    entrypoint: [sh, -c, \"while :; do :; done\"]
    x-autoscale: 1..3
    deploy:
      labels: [version={version}]
      placement: {{max_replicas_per_node: 1}}
      resources: {{limits: {{cpus: 0.1}}, reservations: {{cpus: 0.01}}}}"
        );
        sh(&lab, "m1", &format!("mkdir -p /run/busy && echo '{file}' >/run/busy/compose.yaml"));
        run(&lab, "m1", "deploy -d -f /run/busy/compose.yaml");
    };
    let until_shown = |line: &str, text: &str| lab.until(text, || run(&lab, "m1", line).contains(text).then_some(()));
    deploy(1);
    until_shown("why busy-app", "no node has room for another replica");
    lab.until_running("m1", "busy-app", 2);
    until_shown("events --since 1h --until 0s", "% CPU at 70 per replica");
    let tasks = run(&lab, "m1", "service ps -q busy-app");
    deploy(2);
    for (scenario, expected) in [("lose w1", "1 pending: waits for w1 to return"), ("add 1", "new-1 +1")] {
        let prediction = run(&lab, "m1", &format!("what-if {scenario}"));
        assert!(prediction.contains(expected), "{prediction}");
    }
    assert_eq!((tasks.lines().count(), &run(&lab, "m1", "service ps -q busy-app")), (3, &tasks));
}

#[test]
fn only_an_autoscaled_replica_is_probed_as_soon_as_it_opens_a_port() {
    let lab = Lab::cluster(&["m1"], &[]);
    for flags in ["--name fixed", "--name scaled --autoscale 1..2"] {
        let create = format!("service create -d {flags} --health-interval 1h --health-start-interval 1h");
        let late_server = ["--health-cmd", "wget -qO- http://127.0.0.1/", "web", "sh", "-c", "sleep 1; exec serve"];
        lab.run_ok("m1", &create.split(' ').chain(late_server).collect::<Vec<_>>());
    }
    lab.until_running("m1", "scaled", 1);
    let tasks = run(&lab, "m1", "service ps fixed");
    assert!(tasks.to_lowercase().contains("starting"), "{tasks}");
}

#[test]
fn a_command_starts_a_stopped_service_and_keeps_it_running() {
    let lab = Lab::cluster(&["m1", "m2"], &[]);
    run(&lab, "m1", "service create -d --name web --route http://shop.test --autoscale 0..2 --sleep-after 3s --stop-grace-period 0s web");
    for command in ["exec web sleep 8", "exec --all web true", "cp web:/etc/group /run/group"] {
        lab.until("the service has stopped", || run(&lab, "m2", "service ls").contains("0/0").then_some(()));
        run(&lab, "m2", command);
    }
}

#[test]
fn port_forward_and_attach_wait_for_a_start_that_outlasts_the_idle_time() {
    let lab = Lab::cluster(&["m1", "m2"], &[]);
    let create = "service create -d --name web --route http://shop.test --autoscale 0..2 --sleep-after 2s --stop-grace-period 0s";
    let slow_server =
        ["--health-cmd", "wget -qO- http://127.0.0.1/", "web", "sh", "-c", "sleep 4; serve & while sleep 0.2; do echo tick; done"];
    lab.run_ok("m1", &create.split(' ').chain(slow_server).collect::<Vec<_>>());
    let until_stopped = || lab.until("the service has stopped", || run(&lab, "m2", "service ls").contains("0/0").then_some(()));

    until_stopped();
    let forward = StreamingCommand::begin(&lab, "m2", &["port-forward", "web", "0:80"]);
    let line = forward.next_line();
    sh(&lab, "m2", &format!("curl -sSf --noproxy '*' --max-time 60 http://{}/", line.split(' ').next().unwrap()));
    until_stopped();
    assert_eq!(StreamingCommand::begin(&lab, "m2", &["attach", "web"]).next_line(), "tick");
}
