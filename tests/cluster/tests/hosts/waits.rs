//! Combinations of features in which something must not wait forever.

use cluster_lab::Lab;
use cluster_lab::project::Project;

use crate::diagnosis::cluster;

fn until_health(lab: &Lab, name: &str, health: &str) {
    lab.until(&format!("{name} is {health}"), || {
        lab.list("m1", &["service", "ls"]).into_iter().find(|it| it["Name"] == name && it["Health"] == health)
    });
}

fn status_of(lab: &Lab, host: &str) -> String {
    lab.shell("m1", &format!("curl -s -o /dev/null -w '%{{http_code}}' -H 'Host: {host}' http://127.0.0.1/")).out
}

/// Writes a file in which `shop` waits for a migration that runs `command`. `shop` has the further keys in `settings`.
fn write_release(project: &Project, release: u8, command: &str, settings: &str) {
    let common = format!("image: web, stop_grace_period: 1s, environment: [RELEASE={release}]");
    let order = "depends_on: {migrate: {condition: service_completed_successfully}}";
    let migrate = format!("migrate: {{{common}, command: '{command}', restart: 'no'}}");
    project.write("compose.yaml", &format!("services:\n  {migrate}\n  shop: {{{common}, {order}, {settings}}}"));
}

#[test]
fn a_deploy_during_an_outage_updates_the_replicas_that_run() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    cluster(&lab, "service create --name shop --replicas 2 --replicas-max-per-node 1 --constraint node.role==worker web");
    let first = lab.running("m1", "shop").into_iter().find(|task| task["Name"] == "shop.1").unwrap();
    lab.power_off(first["Node"].as_str().unwrap());
    until_health(&lab, "shop", "degraded");
    let update = lab.try_run("m1", &["service", "update", "--env-add", "RELEASE=two", "shop"]);
    assert!(
        update.code == 0
            && update.err.contains("when they can start")
            && update.err.contains("is at 1/2")
            && !update.err.contains("2 old tasks"),
        "{update:?}"
    );
    assert_eq!(cluster(&lab, "exec shop.2 sh -c 'echo $RELEASE'"), "two\n");
}

#[test]
fn a_steady_udp_sender_is_heard_whenever_its_port_is_served() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &[], &["device"]);
    lab.import_echo(&["m1"]);
    let script = format!(
        "import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('', 5000)); s.settimeout(0.5); s.sendto(b'x', ('{}', 5140)); s.recv(99)",
        lab.ip("m1")
    );
    let expect = |is_heard: bool| {
        // Without a response, a flow expires 30 s after its last datagram.
        lab.until(&format!("heard: {is_heard}"), || {
            ((lab.shell("device", &format!("python3 -c \"{script}\"")).code == 0) == is_heard).then_some(())
        });
    };
    for port in ["5140:80/udp", "published=5140,target=80,protocol=udp,mode=host"] {
        expect(false);
        cluster(&lab, &format!("service create --name syslog --publish {port} echo"));
        expect(true);
        cluster(&lab, "service scale syslog=0");
        (0..3).for_each(|_| expect(false));
        cluster(&lab, "service scale syslog=1");
        expect(true);
        cluster(&lab, "service rm syslog");
    }
}

#[test]
fn sleeping_services_wake_their_dependencies_and_get_safe_updates() {
    let lab = Lab::cluster(&["m1"], &[]);
    let (project, sleepy) = (Project::new(&lab, "app"), "image: web, x-autoscale: 0..1, x-sleep-after: 4s");
    let file = |command: &str| {
        format!(
            "services:\n  api: {{{sleepy}, x-route: 'http://api.test'}}\n  shop: {{{sleepy}, x-route: 'http://shop.test', depends_on: [api], command: '{command}'}}\n  \
             wiki: {{image: web, x-route: 'http://wiki.test,forward-auth=http://api:80/'}}"
        )
    };
    project.write("compose.yaml", &file("serve"));
    project.run_ok(&lab, "m1", "deploy");
    until_health(&lab, "app-api", "sleeping");
    until_health(&lab, "app-shop", "sleeping");
    assert_eq!(status_of(&lab, "shop.test"), "200");
    let api = lab.running("m1", "app-api")[0]["ID"].clone();
    let visits = lab.shell("m1", "for _ in $(seq 30); do curl -sf -H 'Host: wiki.test' http://127.0.0.1/ || exit; sleep 0.5; done");
    assert_eq!((visits.code, &lab.running("m1", "app-api")[0]["ID"]), (0, &api));
    until_health(&lab, "app-shop", "sleeping");
    project.write("compose.yaml", &file("false"));
    let failed = project.try_run(&lab, "m1", "deploy");
    assert!(failed.err.contains("E0305"), "{failed:?}");
    assert_eq!(status_of(&lab, "shop.test"), "200");
    until_health(&lab, "app-shop", "sleeping");
    let restored = lab.try_run("m1", &["service", "rollback", "app-shop"]);
    assert_eq!(restored.code, 8, "a rollback to the release that crashes must start it: {restored:?}");
    assert_eq!(status_of(&lab, "shop.test"), "200");
}

#[test]
fn a_sleeping_service_is_not_rolled_back_to_a_release_whose_migration_has_failed() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let deploy = |release: u8, command: &str| {
        write_release(&project, release, command, "x-route: 'http://shop.test', x-autoscale: 0..2, x-sleep-after: 4s");
        project.try_run(&lab, "m1", "deploy --no-rollback").code
    };
    assert_eq!([deploy(1, "true"), deploy(2, "false"), deploy(3, "false")], [0, 7, 7]);
    cluster(&lab, "service rollback app-shop");
    until_health(&lab, "app-shop", "sleeping");
    let refused = lab.try_run("m1", &["service", "rollback", "app-shop"]);
    assert!(refused.code != 0 && refused.err.contains("the job `app-migrate` has not completed"), "{refused:?}");
    assert_eq!(status_of(&lab, "shop.test"), "200");
    assert_eq!(cluster(&lab, "exec app-shop sh -c 'echo $RELEASE'").trim(), "1");
}

#[test]
fn a_waiting_deploy_fails_if_the_stack_is_rolled_back() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    write_release(&project, 1, "true", "");
    project.run_ok(&lab, "m1", "deploy");
    write_release(&project, 2, "sleep 9999", "");
    let undone = std::thread::scope(|scope| {
        let deploy = scope.spawn(|| project.try_run(&lab, "m1", "deploy"));
        lab.until("the migration runs", || (!lab.running("m1", "app-migrate").is_empty()).then_some(()));
        let refused = project.try_run(&lab, "m1", "stack rollback --yes app");
        cluster(&lab, "service rm app-migrate");
        project.run_ok(&lab, "m1", "stack rollback --yes app");
        assert!(refused.code != 0 && refused.err.contains("give it up first: cluster service rm app-migrate"), "{refused:?}");
        deploy.join().unwrap()
    });
    // Which of the two changes the deploy sees first depends on timing.
    assert!([3, 8].contains(&undone.code), "{undone:?}");
    assert_eq!(cluster(&lab, "exec app-shop sh -c 'echo $RELEASE'"), "1\n");
}

#[test]
fn the_old_version_survives_its_host_behind_a_failed_migration_and_stays_after_a_rollback() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let project = Project::new(&lab, "app");
    let deploy = |release: u8, command: &str| {
        write_release(&project, release, command, "x-route: 'http://shop.test', deploy: {placement: {constraints: [node.role==worker]}}");
        project.try_run(&lab, "m1", "deploy --no-rollback").code
    };
    cluster(&lab, "update --node-timeout 10s");
    assert_eq!([deploy(1, "true"), deploy(2, "false")], [0, 7]);
    let host = lab.running("m1", "app-shop")[0]["Node"].as_str().unwrap().to_owned();
    lab.power_off(&host);
    lab.until("the old version runs elsewhere", || lab.running("m1", "app-shop").iter().any(|task| task["Node"] != *host).then_some(()));
    project.run_ok(&lab, "m1", "stack rollback --yes app");
    let refused = lab.try_run("m1", &["service", "rollback", "app-shop"]);
    assert!(refused.code != 0 && refused.err.contains("the job `app-migrate` has not completed"), "{refused:?}");
    assert_eq!(cluster(&lab, "exec app-shop sh -c 'echo $RELEASE'").trim(), "1");
}

#[test]
fn a_replica_that_computes_is_not_frozen() {
    let lab = Lab::cluster(&["m1"], &[]);
    cluster(
        &lab,
        "service create --name export --sleep-after 4s web sh -c 'httpd; timeout 10 sha256sum /dev/zero; echo exported; sleep 999'",
    );
    lab.until("the work is done", || cluster(&lab, "service logs export").contains("exported").then_some(()));
}

#[test]
fn a_drain_that_cannot_finish_offers_to_move_the_volumes() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    cluster(&lab, "volume create --node w1 data");
    cluster(&lab, "service create --name db --mount src=data,dst=/data --mount src=wal,dst=/wal web");
    cluster(&lab, "service create --name collector --mode global web");
    cluster(&lab, "exec db sh -c 'echo kept >/wal/row'");
    let blocked = lab.try_run("m1", &["node", "drain", "--timeout", "1h", "w1"]);
    assert!(blocked.err.contains("E0307") && blocked.err.contains("cluster node drain --move-volumes w1"), "{blocked:?}");
    assert_eq!(lab.running("m1", "collector").len(), 2);
    cluster(&lab, "node drain --move-volumes w1");
    lab.until_running("m1", "db", 1);
    assert_eq!((cluster(&lab, "exec db cat /wal/row").as_str(), lab.running("m1", "collector").len()), ("kept\n", 1));
}

#[test]
fn the_advice_about_the_volume_of_a_sleeping_service_works() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    cluster(&lab, "volume create --node w1 data");
    cluster(&lab, "service create --name wiki --autoscale 0..1 --sleep-after 5s --route http://wiki.test --mount src=data,dst=/data web");
    cluster(&lab, "exec wiki sh -c 'echo kept >/data/row'");
    lab.until("it sleeps", || (lab.list("m1", &["service", "ls"])[0]["Health"] == "sleeping").then_some(()));
    cluster(&lab, "node drain w1");
    let (relocate, stop) = ("node drain --move-volumes w1", "service update --autoscale off --replicas 0 wiki");
    assert!(cluster(&lab, "why wiki").contains(relocate));
    cluster(&lab, relocate);
    cluster(&lab, "service update --sleep-after 1h wiki");
    assert_eq!(cluster(&lab, "exec wiki cat /data/row"), "kept\n");
    let refusal =
        lab.shell("m1", &format!("tar -C /etc -c hosts | {} volume import --replace --yes data -", cluster_lab::binary().display()));
    assert!(refusal.err.contains(stop), "{refusal:?}");
    cluster(&lab, stop);
    assert_eq!(lab.list("m1", &["service", "ls"])[0]["Health"], "stopped");
}

#[test]
fn a_waiting_deploy_does_not_succeed_if_its_service_is_stopped_or_a_route_is_replaced() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let write = |command: &str| {
        let settings = "stop_grace_period: 1s, x-update-progress-deadline: 30s";
        let web = format!("web: {{image: web, {settings}, x-route: 'http://web.test', command: [sh, -c, '{command}']}}");
        project.write("compose.yaml", &format!("services:\n  api: {{image: web, x-route: 'http://api.test'}}\n  {web}"));
    };
    let deploy_during = |interfere: &dyn Fn()| {
        std::thread::scope(|scope| {
            let deploy = scope.spawn(|| project.try_run(&lab, "m1", "deploy"));
            lab.until_running("m1", "app-web", 2);
            interfere();
            deploy.join().unwrap()
        })
    };
    write("exec serve");
    project.run_ok(&lab, "m1", "deploy");
    write("until [ -e /tmp/go ]; do sleep 0.2; done; exec serve");
    let replaced = deploy_during(&|| {
        cluster(&lab, "service update --route-add http://other.test app-api");
        cluster(&lab, "exec --all app-web sh -c 'mkdir -p /tmp; touch /tmp/go'");
    });
    assert!(replaced.code == 8 && replaced.err.contains("app-api does not run this release"), "{replaced:?}");
    write("sleep 9999");
    let stopped = deploy_during(&|| drop(cluster(&lab, "scale app-web=0")));
    assert!(stopped.code == 8 && stopped.err.contains("a refused connection"), "{stopped:?}");
}

#[test]
fn a_drain_lets_a_job_with_a_volume_finish_and_fails_early_if_the_first_replica_cannot_move() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    cluster(&lab, "volume create --node w1 data");
    cluster(&lab, "service create --name shop --replicas 2 --constraint node.hostname==w1 web");
    let work = "sh -c 'echo start >>/data/log; until [ -e /data/go ]; do sleep 0.2; done'";
    cluster(&lab, &format!("service create -d --name import --mode replicated-job --mount src=data,dst=/data web {work}"));
    lab.until_running("m1", "import", 1);
    let waiting = lab.try_run("m1", &["node", "drain", "--timeout", "3s", "w1"]);
    assert!(waiting.err.contains("import.1: cannot move: it is a job, so it stays until it has finished"), "{waiting:?}");
    assert_eq!(cluster(&lab, "exec import cat /data/log"), "start\n");
    drop(lab.try_run("m1", &["exec", "import", "touch", "/data/go"]));
    let blocked = lab.try_run("m1", &["node", "drain", "--timeout", "1h", "w1"]);
    assert!(blocked.err.contains("w1 still has 2 tasks") && blocked.err.contains("make room"), "{blocked:?}");
}

#[test]
fn run_and_drain_name_the_failed_migration_that_holds_a_service_back() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    cluster(&lab, "node update --availability pause m1");
    let deploy = |release: u8, command: &str| {
        write_release(&project, release, command, "volumes: ['data:/data']}\nvolumes: {data: null");
        project.try_run(&lab, "m1", "deploy --no-rollback").code
    };
    assert_eq!([deploy(1, "true"), deploy(2, "false")], [0, 7]);
    let refused = project.try_run(&lab, "m1", "run --timeout 1h shop true");
    assert!(refused.err.contains("it needs app-migrate, which has failed") && refused.err.contains("--no-deps"), "{refused:?}");
    project.run_ok(&lab, "m1", "run --no-deps shop true");
    cluster(&lab, "node update --availability active m1");
    let drained = lab.try_run("m1", &["node", "drain", "--move-volumes", "--deadline", "3s", "w1"]);
    assert!(drained.err.contains("warning: app-shop is at 0/1") && drained.err.contains("app-migrate"), "{drained:?}");
}

#[test]
fn run_does_not_wait_for_a_dependency_that_is_stopped() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    project
        .write("compose.yaml", "services:\n  db: {image: web, restart: always}\n  shop: {image: web, restart: always, depends_on: [db]}");
    project.run_ok(&lab, "m1", "deploy");
    cluster(&lab, "scale app-db=0");
    for service in ["shop", "app-shop"] {
        let refused = project.try_run(&lab, "m1", &format!("run --timeout 30s {service} true"));
        assert!(refused.err.contains("E0301") && refused.err.contains("it needs app-db"), "{refused:?}");
    }
}
