//! The services of a Compose file through crashes and releases, on two hosts.

use cluster_lab::{Lab, Project, traffic};

const NAMES: &str = "name: app
services:
  order_db:
    image: web
    restart: always
    healthcheck: {test: 'wget -qO /dev/null http://order_db/', interval: 500ms, retries: 20}
    deploy: {placement: {constraints: [node.hostname==w1]}, update_config: {monitor: 100ms}}
  proxy:
    image: web
    links: ['order_db:database']
    deploy: {placement: {constraints: [node.hostname==m1]}}
  seed:
    image: web
    command: sh -c 'wget -qO /dev/null http://order_db/ && echo seeded'
    depends_on: {order_db: {condition: service_healthy}}
";

fn exec(lab: &Lab, service: &str, script: &str) -> String {
    lab.try_run("m1", &["exec", service, "sh", "-c", script]).out.trim().to_owned()
}

#[test]
fn a_client_that_resolved_a_name_once_still_reaches_the_replica_after_it_moves() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let app = Project::new(&lab, "app");
    app.write("compose.yaml", NAMES);
    app.run_ok(&lab, "m1", "deploy");
    let resolve = |lab: &Lab| exec(lab, "app-proxy", "nslookup -type=a database 127.0.0.11 | awk '/^Address: / { print $2 }'");
    let first = resolve(&lab);
    assert_eq!(first, exec(&lab, "app-order-db", "hostname -i"));
    assert!(app.run_ok(&lab, "m1", "deploy").err.contains("no changes"));
    assert_eq!(lab.list("m1", &["service", "ps", "app-seed"]).len(), 1, "the seed ran again");

    app.write("compose.yaml", &NAMES.replace("==w1", "==m1"));
    app.run_ok(&lab, "m1", "deploy");
    let fetch = |lab: &Lab| exec(lab, "app-proxy", &format!("timeout 3 wget -qO- http://{first}/")).contains("app-order-db-1");
    assert!(fetch(&lab), "after an update");
    lab.kill_daemon("m1", "KILL");
    lab.start("m1");
    lab.until("the former address works after a restart of the daemon", || fetch(&lab).then_some(()));
    assert_eq!(resolve(&lab), exec(&lab, "app-order-db", "hostname -i"));
    assert_ne!(resolve(&lab), first);
}

#[test]
fn a_release_that_moves_to_another_port_loses_no_request() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &[], &["client"]);
    let app = Project::new(&lab, "app");
    lab.import_echo(&["m1"]);
    let release = |listening: u16, target: u16, arguments: &str| {
        let ports = format!("command: [/bin/echo, '{listening}'], ports: ['8080:{target}'], x-route: 'http://*,port={target}'");
        let check = format!("healthcheck: {{test: [CMD, /bin/echo, --probe, '{listening}'], interval: 1s}}");
        app.write("compose.yaml", &format!("services:\n  site: {{image: echo, deploy: {{replicas: 3}}, {ports}, {check}}}\n"));
        app.try_run(&lab, "m1", arguments)
    };
    assert_eq!(release(80, 80, "deploy").code, 0);
    let targets = [8080, 80].map(|port| format!("{}:{port}", lab.ip("m1")));
    for target in &targets {
        lab.until("the site responds", || (lab.shell("client", &format!("curl -fsm 2 http://{target}/")).code == 0).then_some(()));
    }
    let clients = targets.map(|target| traffic::begin(&lab, "client", &target, "new", "100"));
    let mistyped = release(80, 81, "deploy --timeout 12s");
    assert!(mistyped.code != 0 && lab.run_ok("m1", &["why", "app-site"]).out.contains("listens on port 80"), "{mistyped:?}");
    let corrected = release(81, 81, "deploy");
    assert_eq!(corrected.code, 0, "{corrected:?}");
    for report in clients.map(traffic::finish_load) {
        assert!(report["failed"] == 0 && report["requests"].as_u64() > Some(100), "{report}\n{}", lab.logs());
    }
}

#[test]
fn a_broken_release_of_a_site_with_one_replica_loses_no_request() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["client"]);
    let app = Project::new(&lab, "app");
    lab.import_echo(&["m1"]);
    app.write("Dockerfile", "FROM echo\nHEALTHCHECK NONE\nCOPY --from=web /bin/busybox /bin/sh\n");
    let release = |settings: &str| {
        let service = format!("build: ., ports: ['8080:80'], x-route: 'http://*', {settings}");
        app.write("compose.yaml", &format!("name: app\nservices:\n  site: {{{service}}}\n"));
        app.try_run(&lab, "m1", "deploy")
    };
    assert_eq!(release("environment: [RELEASE=1]").code, 0);
    let targets = [format!("{}:8080", lab.ip("w1")), format!("{}:80", lab.ip("m1"))];
    for target in &targets {
        lab.until("the site responds", || (lab.shell("client", &format!("curl -fsm 2 http://{target}/")).code == 0).then_some(()));
    }
    let clients = targets.map(|target| traffic::begin(&lab, "client", &target, "new", "50"));
    for (settings, last_line) in [
        ("command: sh -c 'echo no such module; exit 1'", "no such module"),
        ("command: sh -c '/bin/echo & sleep 1; echo out of luck; exit 0'", "out of luck"),
        ("healthcheck: {test: 'echo no database; false', interval: 200ms, retries: 2}", "no database"),
    ] {
        let failed = release(settings);
        assert!(failed.code != 0 && failed.err.contains(last_line) && failed.err.contains("version is serving"), "{failed:?}");
    }
    let slow = release("command: sh -c 'sleep 7; exec /bin/echo'");
    assert_eq!(slow.code, 0, "{slow:?}");
    for report in clients.map(traffic::finish_load) {
        assert!(report["failed"] == 0 && report["requests"].as_u64() > Some(100), "{report}\n{}", lab.logs());
    }
}
