//! A command that waits for a service ends by itself, and fails if the service is of no use.

use cluster_lab::Lab;
use cluster_lab::project::Project;

#[test]
fn a_global_service_without_a_suitable_node_fails_to_deploy() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let placement = "mode: global, placement: {constraints: [node.labels.gpu==yes]}";
    project.write("compose.yaml", &format!("services:\n  agent: {{image: web, deploy: {{{placement}}}}}"));
    let failed = project.try_run(&lab, "m1", "deploy");
    assert!(failed.code != 0 && failed.err.contains("E0302"), "{failed:?}");
    lab.run_ok("m1", &["node", "update", "--label-add", "gpu=yes", "m1"]);
    project.run_ok(&lab, "m1", "deploy");
}

#[test]
fn a_repeated_deploy_fails_if_no_port_has_ever_opened() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  site: {image: web, ports: ['8080:80'], command: [sleep, '1000'], init: true}");
    project.run_ok(&lab, "m1", "deploy");
    lab.until("the service is down", || (lab.list("m1", &["service", "ls"])[0]["Health"] == "down").then_some(()));
    let repeated = project.try_run(&lab, "m1", "deploy");
    assert!(repeated.code == 7 && repeated.err.contains("goes to a closed port"), "{repeated:?}");
}

#[test]
fn a_deploy_without_a_timeout_gives_up_while_the_requests_fail() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  site: {image: web, x-route: 'http://shop.test'}");
    project.run_ok(&lab, "m1", "deploy");
    lab.run_ok("m1", &["exec", "app-site", "sed", "-i", "1a echo Status: 500 Broken", "/www/cgi-bin/index.cgi"]);
    let mut visitor = lab.spawn_program("m1", "sh", &["-c", "while sleep 1; do curl -so /dev/null -H 'Host: shop.test' 127.0.0.1; done"]);
    lab.until("the errors are a problem", || (lab.list("m1", &["service", "ls"])[0]["Cause"] == "requests-failing").then_some(()));
    let repeated = project.try_run(&lab, "m1", "deploy");
    visitor.kill().and_then(|()| visitor.wait()).unwrap();
    assert!(repeated.code == 7 && repeated.err.contains("most of its requests fail"), "{repeated:?}");
}

#[test]
fn a_sleeping_service_keeps_serving_after_a_failed_migration() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = Project::new(&lab, "app");
    let deploy = |migration: &str, round: u8| {
        let scaling = "x-route: 'http://shop.test', x-autoscale: 0..2, x-sleep-after: 10s";
        let web =
            format!("image: web, environment: [ROUND={round}], depends_on: {{migrate: {{condition: service_completed_successfully}}}}");
        let job = format!("image: web, command: [sh, -c, 'sleep 1; {migration}'], restart: 'no'");
        project.write("compose.yaml", &format!("services:\n  migrate: {{{job}}}\n  web: {{{web}, {scaling}}}"));
        project.try_run(&lab, "m1", "deploy --no-rollback").code
    };
    let until_asleep = || lab.until("it sleeps", || lab.running("m1", "app-web").is_empty().then_some(()));
    let served_round = || {
        assert_eq!(lab.shell("m1", "curl -fsm 30 -H 'Host: shop.test' 127.0.0.1").code, 0);
        lab.run_ok("m1", &["exec", "app-web", "sh", "-c", "printf $ROUND"]).out
    };
    assert_eq!(deploy("true", 1), 0);
    for round in [1, 2] {
        until_asleep();
        assert_eq!((deploy("false", round), served_round().as_str()), (7, "1"));
    }
    let refused = lab.try_run("m1", &["service", "rollback", "app-migrate"]);
    assert!(refused.code != 0 && refused.err.contains("cluster service rollback app-web"), "{refused:?}");
    assert_eq!((deploy("true", 2), served_round().as_str()), (0, "2"));
}
