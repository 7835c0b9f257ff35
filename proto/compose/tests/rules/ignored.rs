//! Tests that every value without effect is reported, and that harmless values are not errors.

use super::extensions::{convert, notes, web};
use super::service;

/// Asserts that a file has exactly one note about an ignored value, and that it names the value.
fn assert_reported(file: &str, name: &str) {
    let notes = notes(file, " is ignored");
    assert!(notes.len() == 1 && notes[0].1.contains(&format!("{name} is ignored")), "{file}: {notes:?}");
}

#[test]
fn ignored_values_of_a_service_are_named_as_written() {
    for (keys, name) in [
        ("annotations: {a: b}", "annotations"),
        ("attach: false", "attach"),
        ("credential_spec: {file: a.json}", "credential_spec"),
        ("develop: {watch: [{path: ., action: rebuild}]}", "develop"),
        ("mem_swappiness: 0", "mem_swappiness"),
        ("blkio_config: {weight: 300}", "blkio_config.weight"),
        ("blkio_config: {weight_device: [{path: /dev/sda, weight: 300}]}", "blkio_config.weight_device"),
        ("platform: linux/arm/v7", "v7 of platform"),
        ("pull_policy: never", "pull_policy"),
        ("pull_refresh_after: 1h", "pull_refresh_after"),
        ("runtime: runc", "runtime"),
        ("restart: always\ndeploy: {restart_policy: {condition: none}}", "restart"),
        ("deploy: {mode: global, replicas: 2}", "deploy.replicas"),
        ("deploy: {endpoint_mode: rr}", "deploy.endpoint_mode"),
        ("networks: {default: {interface_name: lan}}", "networks.default.interface_name"),
        ("networks: {default: {link_local_ips: [169.254.0.1]}}", "networks.default.link_local_ips"),
        ("networks: {default: {mac_address: '02:00:00:00:00:01'}}", "networks.default.mac_address"),
        ("networks: {default: {driver_opts: {a: b}}}", "networks.default.driver_opts"),
        ("ports: [{target: 80, name: http}]", "name"),
        ("ports: [{target: 80, app_protocol: http}]", "app_protocol"),
        ("volumes: ['./a:/a:ro,rslave']", "the mount option rslave"),
        ("volumes: ['/a:/a:nocopy']", "the mount option nocopy"),
        ("volumes: [{type: bind, source: /a, target: /a, bind: {propagation: other}}]", "bind.propagation"),
        ("volumes: [{type: bind, source: /a, target: /a, bind: {recursive: disabled}}]", "bind.recursive"),
        ("volumes: [{type: volume, target: /a, tmpfs: {size: 1m}}]", "tmpfs"),
        ("logging: {driver: loki, options: {loki-url: a}}", "logging.options"),
        ("logging: {driver: journald, options: {tag: '{{.DaemonName}}'}}", "tag"),
    ] {
        assert_reported(&service(keys), name);
    }
    for (key, value) in [("restart", true), ("required", false)] {
        let file = service(&format!("depends_on: {{db: {{condition: service_started, {key}: {value}}}}}")) + "  db: {image: x}\n";
        assert_reported(&file, &format!("depends_on.db.{key}"));
    }
}

#[test]
fn ignored_values_of_networks_secrets_and_configs_are_named_as_written() {
    for (network, name) in [
        ("{driver: weave}", "driver"),
        ("{driver_opts: {com.docker.network.driver.mtu: 1400}}", "driver_opts.com.docker.network.driver.mtu"),
        ("{enable_ipv6: true}", "enable_ipv6"),
        ("{ipam: {driver: dhcp}}", "ipam.driver"),
        ("{ipam: {options: {a: b}}}", "ipam.options"),
        ("{ipam: {config: [{subnet: 10.9.0.0/24, ip_range: 10.9.0.0/25}]}}", "ip_range"),
        ("{ipam: {config: [{subnet: 10.9.0.0/24}, {subnet: 10.8.0.0/24}]}}", "10.8.0.0/24"),
        ("{external: true, internal: true}", "internal"),
    ] {
        assert_reported(&format!("{}networks: {{default: {network}}}", service("")), name);
    }
    assert_reported(&(service("secrets: [a]") + "secrets: {a: {external: true, driver: vault}}"), "driver");
    assert_reported(&(service("configs: [a]") + "configs: {a: {external: true, labels: {a: b}}}"), "labels");
}

#[test]
fn values_that_ask_for_what_happens_anyway_are_not_reported() {
    let keys = "attach: true\nisolation: default\npull_policy: missing\nuserns_mode: host\nmem_swappiness: -1\nplatform: linux/arm64/v8\n\
                links: [db]\nrestart: unless-stopped\ndeploy: {restart_policy: {delay: 1s}}\n\
                logging: {driver: journald, options: {mode: non-blocking, tag: 'a/{{ .Name }}'}}\n\
                volumes: ['/a:/a:rprivate', {type: bind, source: /b, target: /b, consistency: cached, bind: {recursive: enabled}}]";
    for driver in ["bridge", "overlay"] {
        let network = format!("{{driver: {driver}, enable_ipv6: false, ipam: {{driver: default, config: [{{subnet: 10.9.0.0/24}}]}}}}");
        let file = format!("{}  db: {{image: x}}\nnetworks: {{default: {network}}}", service(keys));
        assert_eq!(notes(&file, "ignored"), []);
        assert_eq!(web(&file).task.container.logging.options["tag"], "a/{{.Name}}");
    }
}

#[test]
fn cgroup_settings_that_every_host_has_and_placeholder_devices_are_accepted_without_a_note() {
    let file = service(
        "cgroup_parent: batch.slice\ncpu_period: 50000\nblkio_config: {device_read_bps: [{path: /dev/sda, rate: 1m}]}\n\
         devices: ['/dev/null:/dev/null', '/dev/null:/dev/null']",
    );
    assert_eq!(notes(&file, "ignored"), []);
    assert_eq!(web(&file).task.container.isolation.devices.len(), 1);
}

#[test]
fn one_note_names_all_services_that_share_an_ignored_value() {
    let file =
        |count: usize| (0..count).fold("services:\n".to_owned(), |file, index| format!("{file}  s{index}: {{image: x, attach: false}}\n"));
    for (count, names) in [(1, "service s0:"), (2, "services s0, s1:"), (10, "s7 and 2 more:")] {
        let notes = notes(&file(count), "attach is ignored");
        assert!(notes.len() == 1 && notes[0].0 == 2 && notes[0].1.contains(names), "{notes:?}");
    }
}

#[test]
fn values_that_would_change_behavior_are_errors() {
    for (keys, key) in [
        ("runtime: nvidia", "runtime"),
        ("gpus: all", "gpus"),
        ("deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}", "deploy.resources.reservations.devices"),
    ] {
        let problems = convert(&[&service(keys)]).unwrap_err().0;
        assert!(problems.len() == 1 && problems[0].what.starts_with(key) && problems[0].help.is_some(), "{keys}: {problems:?}");
    }
}
