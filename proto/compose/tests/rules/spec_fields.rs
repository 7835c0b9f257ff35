//! Tests that a Compose key sets every field of a service spec. The specs are destructured
//! exhaustively, so a new field does not compile until it is listed here, and then fails the test
//! until a key in the files below sets it.

use cluster_types::spec::Settings;
use cluster_types::{
    CgroupOptions, ContainerSpec, DeviceIo, EndpointSpec, Isolation, Limits, Placement, Reservation, RestartPolicy, ServiceSpec, TaskSpec,
    UpdateConfig,
};

use super::extensions::convert;

const FILE: &str = "
services:
  web:
    image: x
    entrypoint: [run]
    command: [now]
    environment: {A: b}
    working_dir: /srv
    user: app
    group_add: [audio]
    hostname: web
    domainname: shop.example
    labels: {a: b}
    tmpfs: /run
    extra_hosts: ['up:10.0.0.1']
    dns: 10.0.0.2
    dns_search: shop.example
    dns_opt: ['timeout:1']
    init: false
    read_only: true
    security_opt: [no-new-privileges, 'seccomp:unconfined', 'apparmor:web']
    cap_add: [NET_ADMIN]
    cap_drop: [CHOWN]
    ulimits: {nofile: 1024}
    sysctls: {net.core.somaxconn: 1024}
    stop_signal: SIGINT
    stop_grace_period: 1s
    healthcheck: {test: ok}
    tty: true
    stdin_open: true
    configs: [settings]
    privileged: true
    devices: [{source: /dev/snd}]
    device_cgroup_rules: ['c 1:* r']
    pid: host
    cgroup_parent: /batch
    cpu_period: 50000
    mem_swappiness: 10
    oom_kill_disable: true
    blkio_config:
      weight: 300
      weight_device: [{path: /dev/sda, weight: 400}]
      device_read_bps: [{path: /dev/sda, rate: 1k}, {path: /dev/sdb, rate: 1m}]
      device_write_bps: [{path: /dev/sda, rate: 2k}]
      device_read_iops: [{path: /dev/sda, rate: 3}]
      device_write_iops: [{path: /dev/sda, rate: 4}]
    logging: {driver: journald}
    ports: ['80:80']
    depends_on: [job]
    deploy:
      replicas: 4
      labels: {a: b}
      resources:
        limits: {cpus: 1, memory: 1g, pids: 10}
        reservations: {cpus: 1, memory: 1g, generic_resources: [{discrete_resource_spec: {kind: gpu, value: 1}}]}
      restart_policy: {condition: on-failure, delay: 1s, max_attempts: 1, window: 1m}
      placement: {constraints: [node.role==worker], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 2}
      update_config: {parallelism: 2, delay: 1s, order: start-first, monitor: 1s, failure_action: continue, max_failure_ratio: 0.5}
      rollback_config: {parallelism: 2}
    x-route: http://shop.example
    x-readiness: ok
    x-probe: /up
    x-restart-max-delay: 1m
    x-on-node-lost: keep
    x-update-progress-deadline: 1m
    x-canary: {replicas: 10%, analyze: true}
    x-affinity: service==job
    x-placement-ranking: binpack
    x-auto-rebalance: true
    x-platform: [linux/amd64, linux/arm64]
    x-endpoint-affinity: client-ip
  job:
    image: x
    network_mode: none
    deploy: {endpoint_mode: dnsrr}
    x-schedule: '@daily'
    x-run-timeout: 1h
    x-alerts: false
    volumes: ['reports:/reports']
volumes:
  reports: {x-standby: true, x-backup: false}
configs:
  settings: {content: a}
";

/// Asserts that each listed field differs from its default in at least one of `values`. The fields
/// after `except` are the only others that the type may have.
macro_rules! assert_set {
    ($values:expr, $kind:ident { $($field:ident),* } $(except { $($other:ident),* })?) => {{
        let $kind { $($field,)* $($($other: _,)*)? } = $kind::default();
        $(assert!($values.iter().any(|value| value.$field != $field), "no key sets {}.{}", stringify!($kind), stringify!($field));)*
    }};
}

fn specs() -> Vec<ServiceSpec> {
    let stack = convert(&[FILE]).unwrap_or_else(|problems| panic!("{problems}"));
    stack.services.into_iter().map(|service| service.spec).collect()
}

fn parts<T>(part: impl Fn(ServiceSpec) -> T) -> Vec<T> {
    specs().into_iter().map(part).collect()
}

#[test]
fn every_field_of_a_service_has_a_key() {
    assert_set! { specs(), ServiceSpec { name, labels, task, mode, update, rollback, schedule, ports, endpoint, depends_on, routes, settings } }
    assert_set! { parts(|spec| spec.settings), Settings { run_timeout, standbys, alerts, backups, release } }
    assert_set! { parts(|spec| spec.endpoint), EndpointSpec { mode, affinity } }
    assert_set! {
        parts(|spec| spec.update),
        UpdateConfig { parallelism, delay, order, monitor, failure_action, max_failure_ratio, progress_deadline, canary, canary_share, judge }
    }
}

#[test]
fn every_field_of_a_task_has_a_key() {
    // The managers fill in the excepted fields. They convert network names to IDs, for example.
    assert_set! {
        parts(|spec| spec.task),
        TaskSpec { container, reservation, limits, restart, placement, network, generic, on_node_lost } except { networks, force_update }
    }
    assert_set! {
        parts(|spec| spec.task.placement),
        Placement { constraints, max_per_node, preferences, affinities, ranking, platforms, auto_rebalance } except { image_platforms }
    }
    assert_set! { parts(|spec| spec.task.reservation), Reservation { nano_cpus, memory } }
    assert_set! { parts(|spec| spec.task.limits), Limits { nano_cpus, memory, pids } }
    assert_set! { parts(|spec| spec.task.restart), RestartPolicy { condition, delay, max_delay, max_attempts, window } }
}

#[test]
fn every_field_of_a_container_has_a_key() {
    assert_set! {
        parts(|spec| spec.task.container),
        ContainerSpec {
            image, command, args, env, dir, user, groups, hostname, labels, mounts, hosts, dns, init, read_only, no_new_privileges,
            cap_add, cap_drop, ulimits, sysctls, stop_signal, stop_grace, health, readiness, tty, interactive, values, isolation, logging,
            dns_search, dns_options, domain, compose
        }
    }
    assert_set! { parts(|spec| spec.task.container.isolation), Isolation { privileged, devices, device_rules, shares, without, confinement } }
}

#[test]
fn every_cgroup_setting_has_a_key() {
    let sda = DeviceIo { weight: 400, read_bps: 1024, write_bps: 2048, read_iops: 3, write_iops: 4 };
    let devices = [("/dev/sda".to_owned(), sda), ("/dev/sdb".to_owned(), DeviceIo { read_bps: 1 << 20, ..DeviceIo::default() })].into();
    let parent = "/batch".to_owned();
    let web = CgroupOptions { parent, cpu_period: 50_000, swappiness: Some(10), disables_oom_kill: true, io_weight: 300, devices };
    assert_eq!(parts(|spec| spec.compose().unwrap().cgroup.clone()), [CgroupOptions::default(), web]);
}

#[test]
fn a_device_in_the_long_syntax_has_dockers_defaults() {
    let devices = parts(|spec| spec.task.container.isolation.devices).concat();
    assert_eq!((devices[0].target.as_str(), devices[0].access.as_str()), ("/dev/snd", "rwm"));
}
