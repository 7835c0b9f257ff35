//! Tests of how a later file is merged over an earlier one.

use serde_json::{Value, json};

use super::{layers, printed};

#[test]
fn each_key_follows_its_own_merge_rule() {
    let port = |published: &str, target: u16| json!({"mode": "ingress", "target": target, "published": published, "protocol": "tcp"});
    let bind = |source: &str, target: &str| json!({"type": "bind", "source": source, "target": target, "bind": {"create_host_path": true}});
    let cases: Vec<(&str, &str, &str, Value)> = vec![
        ("command: a b", "command: c", "command", json!(["c"])),
        ("command: a b", "command:", "command", json!(null)),
        ("healthcheck: {test: a, retries: 3}", "healthcheck: {test: [CMD, b]}", "healthcheck", json!({"test": ["CMD", "b"], "retries": 3})),
        ("environment: {A: 1, B: 2}", "environment: [B=3, C]", "environment", json!({"A": "1", "B": "3", "C": null})),
        ("labels: [a=1]", "labels: {a: 2}", "labels", json!({"a": "2"})),
        ("ports: ['8080:80']", "ports: ['9090:80', '8080:80']", "ports", json!([port("8080", 80), port("9090", 80)])),
        ("volumes: ['/a:/x', '/b:/y']", "volumes: ['/c:/x']", "volumes", json!([bind("/c", "/x"), bind("/b", "/y")])),
        ("cap_add: [A, B]", "cap_add: [B, C]", "cap_add", json!(["A", "B", "C"])),
        ("dns: 1.1.1.1", "dns: [1.1.1.1, 8.8.8.8]", "dns", json!(["1.1.1.1", "8.8.8.8"])),
        ("security_opt: [a]", "security_opt: [b]", "security_opt", json!(["a", "b"])),
        ("extra_hosts: ['a:1.1.1.1']", "extra_hosts: ['a:1.1.1.2']", "extra_hosts", json!(["a=1.1.1.1", "a=1.1.1.2"])),
        (
            "logging: {driver: a, options: {x: 1}}",
            "logging: {options: {y: 2}}",
            "logging",
            json!({"driver": "a", "options": {"x": "1", "y": "2"}}),
        ),
        ("logging: {driver: a, options: {x: 1}}", "logging: {driver: b}", "logging", json!({"driver": "b"})),
        ("ulimits: {n: 1, m: 1}", "ulimits: {n: {soft: 2, hard: 3}}", "ulimits", json!({"n": {"soft": 2, "hard": 3}, "m": 1})),
        ("hostname: a", "hostname:", "hostname", json!("a")),
        ("profiles: []\ndns: [1.1.1.1]", "dns: []", "dns", json!(["1.1.1.1"])),
        ("dns: [1.1.1.1]", "dns: !override [8.8.8.8]", "dns", json!(["8.8.8.8"])),
        ("dns: [1.1.1.1]", "dns: !reset []", "dns", json!(null)),
        ("dns: !reset [1.1.1.1]", "dns: 8.8.8.8", "dns", json!(["8.8.8.8"])),
        ("environment: {A: 1, B: 2}", "environment: {A: !reset null}", "environment", json!({"B": "2"})),
        ("build: .", "build: {target: x}", "build", json!({"context": "/project", "dockerfile": "Dockerfile", "target": "x"})),
    ];
    for (earlier, later, key, merged) in cases {
        assert_eq!(printed(&[earlier, later], key), merged, "{earlier} | {later}");
    }
}

#[test]
fn a_repeated_option_is_refused_only_where_compose_does() {
    let text = |text: &str| format!("services: {{web: {{image: x, security_opt: [{text}]}}}}");
    assert!(layers(&[&text("a"), &text("a")]).is_err());
}

#[test]
fn networks_and_dependencies_are_merged_by_name() {
    let first = "services: {web: {image: x, networks: [a], depends_on: [db]}, db: {image: x, networks: [a]}}\nnetworks: {a: }";
    let second = "services: {web: {networks: {a: {aliases: [w]}, b: }, depends_on: {db: {condition: service_healthy}}}}\nnetworks: {b: }";
    let web = layers(&[first, second]).unwrap().project.to_json()["services"]["web"].clone();
    assert_eq!(web["networks"], json!({"a": {"aliases": ["w"]}, "b": null}));
    assert_eq!(web["depends_on"], json!({"db": {"condition": "service_healthy", "required": true}}));
}

#[test]
fn subnets_are_merged_by_name() {
    let pool = |pool: &str| format!("services: {{web: {{image: x}}}}\nnetworks: {{default: {{ipam: {{config: [{pool}]}}}}}}");
    let first = pool("{subnet: 10.1.0.0/16}");
    let second = pool("{subnet: 10.1.0.0/16, gateway: 10.1.0.1}, {subnet: 10.2.0.0/16}");
    let merged = layers(&[&first, &second]).unwrap().project.to_json()["networks"]["default"]["ipam"]["config"].clone();
    assert_eq!(merged, json!([{"subnet": "10.1.0.0/16", "gateway": "10.1.0.1"}, {"subnet": "10.2.0.0/16"}]));
}

#[test]
fn a_reset_can_remove_a_whole_service() {
    let loaded = layers(&["services: {a: {image: x}, b: {image: x}}", "services: {b: !reset }"]).unwrap();
    assert_eq!(loaded.project.services.keys().collect::<Vec<_>>(), ["a"]);
}

#[test]
fn documents_of_one_file_are_merged_like_files() {
    let loaded = layers(&["services: {a: {image: x}}\n---\n---\nservices: {a: {image: y}}\n"]).unwrap();
    assert_eq!(loaded.project.services["a"].image, "y");
}

#[test]
fn merge_keys_are_shallow_and_the_first_map_wins() {
    let text = "
x-a: &a {environment: {A: 1}, user: a}
x-b: &b {user: b, hostname: b}
services:
  web:
    <<: [*a, *b]
    image: x
    environment: {B: 2}
";
    let project = layers(&[text]).unwrap().project;
    let web = &project.services["web"];
    assert_eq!((web.user.as_str(), web.hostname.as_str(), web.environment.len()), ("a", "b", 1));
}
