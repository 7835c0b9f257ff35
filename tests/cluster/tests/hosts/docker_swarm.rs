//! Uses the unmodified `docker` command to form a swarm of real hosts and to run services and
//! stacks on it.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};

use cluster_lab::Lab;

use crate::docker::{docker, try_docker};

const STACK: &str = "
services:
  front:
    image: web
    secrets: [password]
    deploy: { replicas: 2, update_config: { monitor: 100ms } }
secrets:
  password: { file: ./password }
";

fn tasks(lab: &Lab, service: &str) -> BTreeSet<String> {
    lab.running("m1", service).iter().map(|task| task["ID"].to_string()).collect()
}

#[test]
fn docker_forms_a_swarm_and_deploys_redeploys_and_removes_a_stack() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    lab.start("m1");
    lab.start("w1");
    assert!(try_docker(&lab, "m1", "node ls").err.contains("This node is not a swarm manager"));
    docker(&lab, "m1", "swarm init --advertise-addr eth0");
    let (old, token) = (docker(&lab, "m1", "swarm join-token -q worker"), docker(&lab, "m1", "swarm join-token -q --rotate worker"));
    assert_ne!(try_docker(&lab, "w1", &format!("swarm join --token {old} {}", lab.address("m1"))).code, 0);
    docker(&lab, "w1", &format!("swarm join --token {token} {}:2377", lab.ip("m1")));
    lab.import("m1");
    lab.import("w1");

    let file = lab.directory().join("stack.yml");
    std::fs::write(&file, STACK).unwrap();
    std::fs::write(lab.directory().join("password"), "hunter2").unwrap();
    let deploy = format!("stack deploy --detach=false --resolve-image never -c {} shop", file.display());
    docker(&lab, "m1", &deploy);
    lab.until_running("m1", "shop_front", 2);
    assert_eq!(docker(&lab, "m1", "stack services shop --format '{{.Name}} {{.Replicas}}'"), "shop_front 2/2");
    assert_eq!(lab.run_ok("m1", &["exec", "shop_front", "cat", "/run/secrets/password"]).out, "hunter2");
    docker(&lab, "m1", &deploy);
    assert_eq!(lab.list("m1", &["service", "history", "shop_front"]).len(), 1, "redeploying the same file changes nothing");

    // The stack's tasks still use the secret and the network when Docker removes them.
    docker(&lab, "m1", "stack rm shop");
    assert_eq!(docker(&lab, "m1", "secret ls -q") + &docker(&lab, "m1", "network ls -q -f name=shop"), "");
    docker(&lab, "w1", "swarm leave");
    assert_eq!(docker(&lab, "w1", "info --format '{{.Swarm.LocalNodeState}}'"), "inactive");
}

#[test]
fn docker_updates_a_native_service_and_waits_for_convergence() {
    let lab = Lab::cluster(&["m1"], &[]);
    let ours = ["--readiness-cmd", "true", "--readiness-interval", "200ms", "--on-node-lost", "keep", "--update-monitor", "100ms"];
    lab.run_ok("m1", &[&["service", "create", "--name", "web"], &ours[..], &["web"]].concat());
    let first = tasks(&lab, "web");
    docker(&lab, "m1", "service scale web=2");
    assert!(tasks(&lab, "web").is_superset(&first), "scaling replaces no task");

    docker(&lab, "m1", "service update --env-add RELEASE=2 web");
    lab.until("the update has replaced both", || Some(tasks(&lab, "web")).filter(|now| now.len() == 2 && now.is_disjoint(&first)));
    let inspected = lab.run_ok("m1", &["service", "inspect", "web"]).out;
    assert!(["RELEASE=2", "Readiness", "OnNodeLost"].iter().all(|word| inspected.contains(word)), "{inspected}");
    docker(&lab, "m1", "service rollback --detach web");
    let both = "service inspect web --format '{{.Spec.TaskTemplate.ContainerSpec.Env}} {{.PreviousSpec.TaskTemplate.ContainerSpec.Env}}'";
    assert_eq!(docker(&lab, "m1", both), "[] [RELEASE=2]");

    // The job has more tasks than the managers keep in its history.
    let job = "--name job --mode replicated-job --replicas 24 --max-concurrent 4 --no-resolve-image --entrypoint echo";
    assert!(docker(&lab, "m1", &format!("service create {job} web done")).contains("job complete"));
    let log = docker(&lab, "m1", "service logs job");
    assert!(log.lines().any(|line| line.starts_with("job.") && line.ends_with("| done")), "{log}");
}

#[test]
fn an_exec_and_a_followed_log_outlive_the_leader() {
    const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster(&MANAGERS, &[]);
    let leader = lab.leader(&MANAGERS);
    let other = MANAGERS.into_iter().find(|host| *host != leader).unwrap();
    docker(&lab, other, "run -d --name box --entrypoint sleep web 600");
    let stream = |words: &str| {
        let line = format!("DOCKER_HOST=unix:///run/cluster/docker.sock exec timeout 300 docker {words}");
        lab.spawn_program(other, "sh", &["-c", &line])
    };
    let (mut shell, mut log) = (stream("exec -i box sh"), stream("logs -f box"));
    let mut keys = shell.stdin.take().unwrap();
    let mut screens = [&mut shell, &mut log].map(|client| BufReader::new(client.stdout.take().unwrap()).lines());
    let mut both_show = |word: &str| {
        writeln!(keys, "echo {word}; echo {word} >/proc/1/fd/1").unwrap();
        screens.iter_mut().for_each(|screen| assert_eq!(screen.next().unwrap().unwrap(), word));
    };
    both_show("before");
    lab.kill_daemon(&leader, "KILL");
    both_show("meanwhile");
    lab.until("another manager leads", || (try_docker(&lab, other, "node update --label-add seen=yes m1").code == 0).then_some(()));
    both_show("after");
    docker(&lab, other, "rm -f box");
    assert_eq!([shell, log].map(|mut client| client.wait().unwrap().code()), [Some(137), Some(0)]);
}
