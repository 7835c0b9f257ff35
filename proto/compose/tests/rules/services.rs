//! Tests of how service values are normalized and printed.

use serde_json::{Value, json};

use super::{layers, printed, service};

#[test]
fn values_are_normalized_to_a_canonical_form() {
    let cases: Vec<(&str, &str, Value)> = vec![
        // Unquoted numbers lose their formatting, as in Compose.
        (
            "environment: {A: 1.10, B: 0755, C: yes, D: true, E: 1e3}",
            "environment",
            json!({"A": "1.1", "B": "493", "C": "yes", "D": "true", "E": "1000"}),
        ),
        ("environment: [A=x=y, B=]", "environment", json!({"A": "x=y", "B": ""})),
        ("labels: [a.b, c=d]", "labels", json!({"a.b": "", "c": "d"})),
        ("restart: no", "restart", json!("no")),
        ("tty: yes", "tty", json!(true)),
        ("mem_limit: 1.5g", "mem_limit", json!("1610612736")),
        ("memswap_limit: -1", "memswap_limit", json!("-1")),
        ("cpus: '0.50'", "cpus", json!(0.5)),
        ("stop_grace_period: 90s", "stop_grace_period", json!("1m30s")),
        ("command: sh -c 'echo $$HOME'", "command", json!(["sh", "-c", "echo $$HOME"])),
        ("command: []", "command", json!([])),
        ("command:", "command", json!(null)),
        ("expose: [80, '81']", "expose", json!(["80", "81"])),
        ("extra_hosts: {b: '::1', a: [10.0.0.1, 10.0.0.2]}", "extra_hosts", json!(["a=10.0.0.1", "a=10.0.0.2", "b=::1"])),
        ("extra_hosts: ['c:host-gateway', 'b=[::1]']", "extra_hosts", json!(["b=::1", "c=host-gateway"])),
        ("devices: ['/dev/a:/dev/b:r', vendor.com/gpu=0]", "devices", {
            let named = json!({"source": "vendor.com/gpu=0", "target": "vendor.com/gpu=0", "permissions": "rwm"});
            json!([{"source": "/dev/a", "target": "/dev/b", "permissions": "r"}, named])
        }),
        ("ulimits: {nproc: 10, nofile: {soft: 1, hard: 2}}", "ulimits", json!({"nproc": 10, "nofile": {"soft": 1, "hard": 2}})),
        ("healthcheck: {test: NONE}", "healthcheck", json!({"test": ["CMD-SHELL", "NONE"]})),
        ("gpus: all", "gpus", json!([{"count": -1}])),
        ("ports: [{target: 80}]", "ports", json!([{"target": 80, "mode": "ingress", "protocol": "tcp"}])),
        ("ports: [8080]", "ports", json!([{"target": 8080, "mode": "ingress", "protocol": "tcp"}])),
        ("tmpfs: /run", "tmpfs", json!(["/run"])),
        ("pull_policy: if_not_present", "pull_policy", json!("missing")),
        ("build: ./app", "build", json!({"context": "/project/app", "dockerfile": "Dockerfile"})),
        ("build: {dockerfile: x}", "build", json!({"context": "/project", "dockerfile": "x"})),
        ("build: {context: 'https://a.b/c.git', args: [A, B=1]}", "build", {
            json!({"context": "https://a.b/c.git", "dockerfile": "Dockerfile", "args": {"B": "1"}})
        }),
        ("volumes: [~/a:/b/]", "volumes", {
            json!([{"type": "bind", "source": "/home/user/a", "target": "/b", "bind": {"create_host_path": true}}])
        }),
        // A single letter is a Windows drive.
        ("volumes: ['a:/x']", "volumes", json!([{"type": "volume", "target": "a:/x", "volume": {}}])),
        ("volumes: [/a:/x, /b:/x]", "volumes", {
            json!([{"type": "bind", "source": "/b", "target": "/x", "bind": {"create_host_path": true}}])
        }),
        ("volumes: [{type: tmpfs, target: /x, tmpfs: {size: 10m, mode: 0700}}]", "volumes", {
            json!([{"type": "tmpfs", "target": "/x", "tmpfs": {"size": "10485760", "mode": 448}}])
        }),
        ("deploy: {resources: {limits: {cpus: 1, memory: 50M}}}", "deploy", {
            json!({"resources": {"limits": {"cpus": 1, "memory": "52428800"}}, "placement": {}})
        }),
    ];
    for (written, key, value) in cases {
        assert_eq!(printed(&[written], key), value, "{written}");
    }
}

#[test]
fn invalid_values_are_rejected() {
    let cases = [
        "restart: false",
        "hostname: 5",
        "command: [1]",
        "command: sh -c 'x",
        "mem_limit: 50Mi",
        "stop_grace_period: 10",
        "cpus: '1,5'",
        "ports: ['8000-8002:80-81']",
        "ports: ['localhost:80:80']",
        "environment: {A: {}}",
        "environment: ['A =x']",
        "environment:",
        "image: 2024-01-01",
        "networks:",
        "healthcheck: {test: [curl, x]}",
        "volumes: [{target: /x}]",
        "volumes: [data/db:/x]",
        "volumes: [{type: bind, target: /x}]",
        "extra_hosts: [a]",
        "security_opt: [a, a]",
        "depends_on: {db: {}}",
        "depends_on: [db]",
        "depends_on: [web]",
        "network_mode: host\nnetworks: [default]",
        "tmpfs: [/x, '/x:size=1m']",
        "container_name: x\nscale: 2",
        "scale: 2\ndeploy: {replicas: 3}",
        "mem_limit: 1g\ndeploy: {resources: {limits: {memory: 2g}}}",
        "deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: 1, device_ids: ['0']}]}}}",
        "deploy: {update_config: {order: first}}",
        "secrets: [password]",
        "ports: [{target: 70000}]",
        "scale: 99999999999999999999",
        "pids_limit: 18446744073709551615",
        "ulimits: {nofile: {soft: 1}}",
    ];
    for written in cases {
        let Err(problems) = layers(&[&service(written)]) else { panic!("{written} was accepted") };
        assert!(problems.0.iter().all(|problem| problem.place.is_some()), "{written}:\n{problems}");
    }
}

#[test]
fn implicit_values_are_filled_in() {
    let text = "
services:
  web:
    image: x
    links: [db:database]
    volumes_from: [files:ro]
    ipc: service:db
    secrets: [password]
    networks: {}
  db: {image: x, network_mode: none}
  files: {image: x, networks: [inner]}
networks: {inner: , outer: }
volumes: {unused: }
secrets: {password: {file: ./password}}
";
    let project = layers(&[text]).unwrap().project.to_json();
    let dependency = |restart: bool| {
        if restart {
            json!({"condition": "service_started", "required": true, "restart": true})
        } else {
            json!({"condition": "service_started", "required": true})
        }
    };
    assert_eq!(project["services"]["web"]["depends_on"], json!({"db": dependency(true), "files": dependency(false)}));
    assert_eq!(project["services"]["web"]["networks"], json!({"default": null}));
    assert_eq!(project["services"]["web"]["secrets"], json!([{"source": "password", "target": "/run/secrets/password"}]));
    assert_eq!(
        project["networks"],
        json!({"default": {"name": "project_default", "ipam": {}}, "inner": {"name": "project_inner", "ipam": {}}})
    );
    assert_eq!(project["volumes"], Value::Null);
    assert_eq!(project["secrets"], json!({"password": {"name": "project_password", "file": "/project/password"}}));
}
