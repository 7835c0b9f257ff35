//! Settings that Swarm and Compose accept, and the messages about them.

use cluster_lab::{CommandOutput, Lab};

fn run(lab: &Lab, file: &str, script: &str) -> CommandOutput {
    assert!(std::fs::write(lab.directory().join("compose.yaml"), file).is_ok());
    lab.shell("m1", &format!("cd {}; export DOCKER_HOST=unix:///run/cluster/docker.sock; {script}", lab.directory().display()))
}

#[test]
fn a_stack_file_keeps_what_swarm_takes_and_a_read_only_socket_gets_a_warning() {
    let lab = Lab::cluster(&["m1"], &[]);
    let file = "
version: '3.8'
services:
  tool:
    image: web
    volumes: [/var/run/docker.sock:/var/run/docker.sock]
    secrets: [{source: key, mode: 600}]
    logging: {driver: json-file, options: {tag: a, labels: b, env: c, compress: 'true', mode: non-blocking}}
    deploy: {placement: {constraints: [engine.labels.zone==a]}}
secrets: {key: {file: compose.yaml}}";
    lab.run_ok("m1", &["node", "update", "--label-add", "zone=a", "m1"]);
    let deployed = run(&lab, file, "docker stack deploy --resolve-image never -c compose.yaml Shop 2>&1");
    assert_eq!(deployed.code, 0, "{deployed:?}");
    lab.until_running("m1", "Shop_tool", 1);
    let created = run(&lab, "", "docker service create -d --mount type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock web");
    assert!(created.code == 0 && created.err.contains("cluster.docker-access=full"), "{created:?}");
}

#[test]
fn a_plan_takes_what_compose_takes_and_names_all_missing_secrets() {
    let lab = Lab::cluster(&["m1"], &[]);
    let file = "
services:
  off: {image: web, restart: 'no', deploy: {replicas: 0}}
  monitor: {image: web, pid: host, volumes: ['/proc:/proc'], dns_search: '${DOMAIN:-}'}";
    let deployed = run(&lab, file, "$CLUSTER_BIN deploy -p app --yes");
    assert_eq!(deployed.code, 0, "{deployed:?}");
    lab.run_ok("m1", &["exec", "app-monitor", "sh", "-c", "grep -qs cluster /proc/*/comm"]);
    assert_eq!(lab.running("m1", "app-off").len(), 0);
    let file = "
services: {a: {image: web, secrets: [first]}, b: {image: web, secrets: [first], configs: [second]}}
secrets: {first: {external: true}}
configs: {second: {external: true}}";
    let refused = run(&lab, file, "$CLUSTER_BIN plan -p other");
    assert!(refused.code == 3 && refused.err.contains("`first`") && refused.err.contains("`second`"), "{refused:?}");
}

#[test]
fn a_service_of_a_stack_has_one_writer_whichever_tool_deploys_it() {
    let lab = Lab::cluster(&["m1"], &[]);
    let file = r#"
version: '3.8'
services:
  db:
    image: web
    volumes: [data:/data]
    command: [sh, -c, 'echo start >>/data/log; trap "sleep 3; echo stop >>/data/log; exit" TERM; sleep 999 & wait']
volumes: {data: {}}"#;
    let (own, docker) = ("$CLUSTER_BIN deploy -p shop --yes", "docker stack deploy --resolve-image never -c compose.yaml");
    assert_eq!(run(&lab, file, own).code, 0);
    assert!(run(&lab, file, &format!("{docker} shop")).err.contains("already runs this service as shop-db"));
    let updated = run(&lab, file, "docker service update -q --update-monitor 1s --env-add A=1 shop_db");
    assert_eq!(updated.code, 0, "{updated:?}");
    assert_eq!(run(&lab, file, &format!("{docker} --prune shop")).code, 0);
    lab.until_running("m1", "shop_db", 1);
    assert!(run(&lab, file, &format!("{own} --no-prune")).err.contains("would write to shop_data beside shop_db"));
    assert_eq!(run(&lab, file, own).code, 0);
    assert_eq!(lab.run_ok("m1", &["exec", "shop_db", "cat", "/data/log"]).out, format!("{}start\n", "start\nstop\n".repeat(3)));
}

#[test]
fn compose_and_the_cluster_do_not_run_one_service_on_the_same_data() {
    let lab = Lab::cluster(&["m1"], &[]);
    let file = "
name: my_shop
services:
  db: {image: web, container_name: main, volumes: [data:/data], command: [sh, -c, 'echo start >>/data/log; sleep 999'], stop_grace_period: 0s}
volumes: {data: {}}";
    assert_eq!(run(&lab, file, "$CLUSTER_BIN deploy --yes").code, 0);
    let twice = run(&lab, file, "docker compose up -d");
    assert!(twice.code != 0 && twice.err.contains("the cluster already runs my-shop-db, which writes to my_shop_data"), "{twice:?}");
    assert_eq!(run(&lab, file, "docker compose run --rm -T db cat /data/log </dev/null").out, "start\n");
    assert_eq!(run(&lab, file, "$CLUSTER_BIN down --yes && docker compose up -d").code, 0);
    let twice = run(&lab, file, "$CLUSTER_BIN deploy --yes");
    assert!(twice.code != 0 && twice.err.contains("Docker Compose already runs my-shop-db"), "{twice:?}");
    assert_eq!(run(&lab, file, "docker exec main cat /data/log").out, "start\nstart\n");
}
