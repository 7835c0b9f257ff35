//! Tests that Docker's flags produce the right spec, and that invalid or unsupported flags are
//! rejected with a reason.

use std::time::Duration;

use clap::Parser;
use cluster_client::{Cause, Exit, Failure};
use cluster_types::{
    DEFAULT_NETWORK, EndpointAffinity, EndpointMode, HealthSpec, HealthTest, MountKind, NetworkAttachment, NetworkId, NetworkMode,
    NodeLossPolicy, OverlapPolicy, Protocol, PublishMode, PublishedPort, Ratio, RestartCondition, ServiceMode, ServiceSpec, UpdateOrder,
    VolumeMount,
};

use super::create::CreateFlags;
use super::edit::{edit, forced};
use super::mount;
use super::network::NetworkIds;
use super::update::UpdateFlags;

#[derive(Debug, Parser)]
struct CreateLine {
    #[command(flatten)]
    flags: CreateFlags,
}

#[derive(Debug, Parser)]
struct UpdateLine {
    #[command(flatten)]
    flags: UpdateFlags,
}

/// Returns the network IDs that the server would resolve.
fn networks() -> NetworkIds {
    [("default", DEFAULT_NETWORK), ("back", BACK), ("front", FRONT)].map(|(name, id)| (name.to_owned(), id)).into()
}

const BACK: NetworkId = NetworkId::from_bits(7);
const FRONT: NetworkId = NetworkId::from_bits(8);

fn create(line: &[&str]) -> Result<ServiceSpec, String> {
    let parsed = CreateLine::try_parse_from(std::iter::once(&"create").chain(line)).map_err(|error| error.to_string())?;
    parsed.flags.check().and_then(|()| parsed.flags.spec("x7k2", &networks())).map_err(|failure| failure.what)
}

fn update(old: &ServiceSpec, line: &[&str]) -> Result<ServiceSpec, Failure> {
    let parsed = UpdateLine::try_parse_from(std::iter::once(&"update").chain(line)).map_err(|error| Failure::usage(error.to_string()))?;
    edit(&parsed.flags, &networks(), old, false)
}

fn port(published: u16, target: u16, protocol: Protocol, mode: PublishMode) -> PublishedPort {
    PublishedPort { target, published, protocol, mode, address: None }
}

/// Uses each flag once. Arguments are separated by `|`.
const EVERY_FLAG: &str = "--name=web|--replicas=3|--replicas-max-per-node=2|-p|mode=host,target=80,published=8080|\
    --constraint|node.role==worker|-e|A=1|--mount|type=bind,src=/a,dst=/b,ro|--network|host|-l|team=shop|--container-label|c=d|\
    --host|db:10.0.0.9|--dns|10.0.0.2|--group|adm|--cap-add|net_admin|--cap-drop=CAP_CHOWN|--sysctl|net.core.somaxconn=9|\
    --ulimit|nofile=10:20|--entrypoint|sh -c|--hostname|h|--init=false|--read-only|--no-new-privileges|--stop-grace-period|1m30s|\
    --stop-signal|SIGINT|-u|1000:1000|-w|/srv|--limit-cpu|.5|--limit-memory|512M|--limit-pids|64|--reserve-cpu|0.25|\
    --reserve-memory|64m|--restart-condition|on-failure|--restart-delay|500ms|--restart-max-delay|1m|--restart-max-attempts|4|\
    --restart-window|2m|--update-parallelism|2|--update-delay|3s|--update-order|start-first|--update-monitor|7s|--update-failure-action=rollback|\
    --update-max-failure-ratio|0.25|--update-progress-deadline|2m|--canary|1|--rollback-parallelism|3|--rollback-delay|1s|--rollback-order|start-first|\
    --rollback-monitor|8s|--rollback-failure-action|continue|--rollback-max-failure-ratio|1|--health-cmd|curl -f localhost|--health-interval|10s|\
    --health-timeout|2s|--health-retries|5|--health-start-period|1m|--health-start-interval|1s|--readiness-cmd|test -f /ready|--readiness-interval|3s|\
    --readiness-timeout|1s|--readiness-retries|2|--placement-pref|spread=node.labels.zone|--placement-pref|spread=node.labels.rack|\
    --affinity|service==db|--affinity|node.labels.disk==ssd:5|--placement-ranking|binpack|--platform|linux/arm64|--generic-resource|gpu=2|\
    --on-node-lost|replace=5m|--endpoint-mode|dnsrr|--endpoint-affinity|client-ip|shop/web:1|echo|-n|--name|x";

#[test]
fn every_flag_sets_its_spec_field() {
    let spec = create(&EVERY_FLAG.split('|').collect::<Vec<_>>()).unwrap();
    let container = serde_json::to_string(&spec.task.container).unwrap();
    insta::assert_snapshot!(container, @r#"{"image":"shop/web:1","command":["sh","-c"],"args":["echo","-n","--name","x"],"env":["A=1"],"dir":"/srv","user":"1000:1000","groups":["adm"],"hostname":"h","labels":{"c":"d"},"mounts":[{"kind":{"bind":{"source":"/a"}},"target":"/b","read_only":true}],"hosts":["db:10.0.0.9"],"dns":["10.0.0.2"],"init":false,"read_only":true,"no_new_privileges":true,"cap_add":["NET_ADMIN"],"cap_drop":["CHOWN"],"ulimits":[{"name":"nofile","soft":10,"hard":20}],"sysctls":{"net.core.somaxconn":"9"},"stop_signal":"SIGINT","stop_grace":{"secs":90,"nanos":0},"health":{"test":{"cmd-shell":"curl -f localhost"},"interval":{"secs":10,"nanos":0},"timeout":{"secs":2,"nanos":0},"retries":5,"start_period":{"secs":60,"nanos":0},"start_interval":{"secs":1,"nanos":0}},"readiness":{"test":{"cmd-shell":"test -f /ready"},"interval":{"secs":3,"nanos":0},"timeout":{"secs":1,"nanos":0},"retries":2,"start_period":null,"start_interval":null}}"#);
    let mut rest = serde_json::to_value(&spec).unwrap();
    rest["task"]["container"].take();
    insta::assert_snapshot!(rest.to_string(), @r#"{"endpoint":{"affinity":"client-ip","mode":"dnsrr"},"labels":{"team":"shop"},"mode":{"replicated":{"replicas":3}},"name":"web","ports":[{"mode":"host","protocol":"tcp","published":8080,"target":80}],"rollback":{"canary":0,"delay":{"nanos":0,"secs":1},"failure_action":"continue","max_failure_ratio":1000,"monitor":{"nanos":0,"secs":8},"order":"start-first","parallelism":3,"progress_deadline":{"nanos":0,"secs":600}},"schedule":null,"settings":{"release":{"has_own_order":true,"has_own_parallelism":true}},"task":{"container":null,"force_update":0,"generic":{"gpu":2},"limits":{"memory":536870912,"nano_cpus":500000000,"pids":64},"network":"host","networks":[],"on_node_lost":{"replace":{"after":{"nanos":0,"secs":300}}},"placement":{"affinities":[{"target":{"with":"db"},"weight":50},{"target":{"node":{"equal":true,"key":{"Label":"disk"},"value":"ssd"}},"weight":5}],"auto_rebalance":false,"constraints":[{"equal":true,"key":"Role","value":"worker"}],"max_per_node":2,"platforms":[{"arch":"arm64","os":"linux"}],"preferences":["node.labels.zone","node.labels.rack"],"ranking":"binpack"},"reservation":{"memory":67108864,"nano_cpus":250000000},"restart":{"condition":"on-failure","delay":{"nanos":500000000,"secs":0},"max_attempts":4,"max_delay":{"nanos":0,"secs":60},"window":{"nanos":0,"secs":120}}},"update":{"canary":1,"delay":{"nanos":0,"secs":3},"failure_action":"rollback","max_failure_ratio":250,"monitor":{"nanos":0,"secs":7},"order":"start-first","parallelism":2,"progress_deadline":{"nanos":0,"secs":120}}}"#);
}

#[test]
fn defaults_match_docker() {
    let spec = create(&["localhost:5000/shop/Web_1:2"]).unwrap();
    assert_eq!((spec.name.as_str(), spec.mode), ("web1-x7k2", ServiceMode::Replicated { replicas: 1 }));
    assert!(spec.task.container.init && !spec.task.container.read_only);
    assert_eq!(create(&["--mode", "global", "a"]).unwrap().mode, ServiceMode::Global);
    assert_eq!(
        create(&["--mode", "global", "--replicas", "2", "a"]).unwrap_err(),
        "--replicas requires --mode replicated or replicated-job"
    );
    assert!(create(&["--name", "web"]).unwrap_err().contains("IMAGE"));
}

#[test]
fn unsupported_options_are_rejected_by_name() {
    for line in [&["--gpus", "all", "a"][..], &["--network", "name=back,driver-opt=a=b", "a"], &["--mount", "volume-subpath=a,dst=/v", "a"]]
    {
        let error = create(line).unwrap_err();
        assert!(error.contains("not supported yet"), "{line:?}: {error}");
    }
    assert_eq!(create(&["--gpus", "all", "a"]).unwrap_err(), "--gpus: GPUs are not supported yet");
}

#[test]
fn host_access_and_logging_options_can_be_set_changed_and_removed() {
    let line = "--privileged --pid=host --ipc host --security-opt seccomp=unconfined --security-opt label=disable --device /dev/snd \
                --device=/dev/sda:/dev/disk:r --device=v.com/gpu=0 --device-cgroup-rule a --log-driver=syslog --log-opt tag=x --dns-search=a.b a";
    let made = create(&line.split_whitespace().collect::<Vec<_>>()).unwrap();
    let json = |spec: &ServiceSpec| serde_json::to_string(&(&spec.task.container.isolation, &spec.task.container.logging)).unwrap();
    insta::assert_snapshot!(json(&made), @r#"[{"privileged":true,"devices":[{"source":"/dev/snd","target":"/dev/snd","access":"rwm"},{"source":"/dev/sda","target":"/dev/disk","access":"r"},{"source":"v.com/gpu=0","target":"","access":""}],"device_rules":["a"],"shares":["pid","ipc"],"without":["seccomp"],"confinement":{"profile":"","is_label_disabled":true,"user":"","role":"","process_type":"","file_type":"","level":""}},{"driver":"syslog","options":{"tag":"x"}}]"#);
    let line = "--privileged=false --pid=private --security-opt seccomp=builtin --security-opt label=enable \
                --device-rm /dev/snd --device-add /dev/sda:/dev/disk \
                --device-cgroup-rule-rm a --log-driver=local --log-opt max-size=1m --dns-search-rm a.b";
    let changed = update(&made, &line.split_whitespace().collect::<Vec<_>>()).unwrap();
    insta::assert_snapshot!(json(&changed), @r#"[{"privileged":false,"devices":[{"source":"v.com/gpu=0","target":"","access":""},{"source":"/dev/sda","target":"/dev/disk","access":"rwm"}],"device_rules":[],"shares":["ipc"],"without":[]},{"driver":"local","options":{"max-size":"1m"}}]"#);
    assert!(changed.task.container.dns_search.is_empty());
    for wrong in [
        ["--pid", "container:x"],
        ["--security-opt", "seccomp=own.json"],
        ["--security-opt", "label=kind:mine"],
        ["--log-driver", "splunk"],
    ] {
        assert!(create(&[&wrong[..], &["a"]].concat()).is_err(), "{wrong:?}");
    }
}

#[test]
fn job_replicas_set_total_completions_and_the_default_concurrency() {
    let mode = |line: &[&str]| create(line).map(|spec| spec.mode);
    let job = |max_concurrent, total| Ok(ServiceMode::ReplicatedJob { max_concurrent, total });
    assert_eq!(mode(&["--mode=replicated-job", "a"]), job(1, 1));
    assert_eq!(mode(&["--mode=replicated-job", "--replicas=10", "a"]), job(10, 10));
    assert_eq!(mode(&["--mode=replicated-job", "--replicas=10", "--max-concurrent=3", "a"]), job(3, 10));
    assert_eq!(mode(&["--mode=global-job", "a"]), Ok(ServiceMode::GlobalJob));
    assert!(mode(&["--max-concurrent=3", "a"]).unwrap_err().contains("requires --mode replicated-job"));
    let made = create(&["--name=j", "--mode=replicated-job", "--replicas=4", "a"]).unwrap();
    assert_eq!(update(&made, &["--replicas=6"]).unwrap().mode, ServiceMode::ReplicatedJob { max_concurrent: 4, total: 6 });
}

#[test]
fn a_schedule_has_a_time_zone_and_requires_a_job_mode() {
    let made = create(&["--name=j", "--mode=global-job", "--schedule", "0 3 * * *", "--overlap=replace", "a"]).unwrap();
    let schedule = made.schedule.clone().unwrap();
    assert_eq!((schedule.cron.as_str(), schedule.time_zone.as_str(), schedule.overlap), ("0 3 * * *", "UTC", OverlapPolicy::Replace));
    let moved = update(&made, &["--time-zone", "Europe/Zurich"]).unwrap().schedule.unwrap();
    assert_eq!((moved.cron.as_str(), moved.time_zone.as_str(), moved.overlap), ("0 3 * * *", "Europe/Zurich", OverlapPolicy::Replace));
    assert_eq!(update(&made, &["--schedule="]).unwrap().schedule, None);
    assert!(create(&["--schedule", "0 3 * * *", "a"]).unwrap_err().contains("--schedule requires --mode replicated-job or global-job"));
    assert!(create(&["--mode=global-job", "--time-zone=UTC", "a"]).unwrap_err().contains("with a --schedule"));
}

#[test]
fn health_and_readiness_checks_can_be_set_updated_and_removed() {
    let with = update(&old(), &["--health-cmd", "true", "--health-retries=4"]).unwrap();
    let health = &with.task.container.health;
    assert_eq!((&health.test, health.retries), (&HealthTest::CmdShell("true".into()), Some(4)));
    let without = update(&with, &["--no-healthcheck"]).unwrap();
    assert_eq!(without.task.container.health, HealthSpec { test: HealthTest::None, ..HealthSpec::default() });
    let timed = update(&without, &["--health-interval=3s"]).unwrap().task.container.health;
    assert_eq!((timed.test, timed.interval), (HealthTest::Inherit, Some(Duration::from_secs(3))));
    assert_eq!(update(&with, &["--health-cmd="]).unwrap().task.container.health.test, HealthTest::Inherit);
    assert!(create(&["--no-healthcheck", "--health-cmd=true", "a"]).unwrap_err().contains("cannot be used with"));
    assert!(create(&["--readiness-retries=2", "a"]).unwrap_err().contains("add one with --readiness-cmd"));
    let ready = update(&old(), &["--readiness-cmd=test -f /r"]).unwrap();
    assert_eq!(ready.task.container.readiness.as_ref().map(|check| &check.test), Some(&HealthTest::CmdShell("test -f /r".into())));
    assert_eq!(update(&ready, &["--readiness-cmd="]).unwrap().task.container.readiness, None);
}

#[test]
fn placement_options_can_be_added_and_removed() {
    let made = create(&[
        "--name=web",
        "--placement-pref=spread=node.labels.zone",
        "--affinity=service==db:20",
        "--generic-resource=gpu=1",
        "--generic-resource=ssd=2",
        "--platform=linux/amd64",
        "a",
    ])
    .unwrap();
    let new = update(
        &made,
        &[
            "--placement-pref-rm=spread=node.labels.zone",
            "--placement-pref-add=spread=node.labels.rack",
            "--affinity-add=service==db:70",
            "--affinity-add=service!=web",
            "--generic-resource-rm=ssd",
            "--generic-resource-add=gpu=2",
            "--platform-rm=linux/amd64",
            "--on-node-lost=keep",
        ],
    )
    .unwrap();
    assert_eq!(new.task.placement.preferences, ["node.labels.rack"]);
    let affinities: Vec<String> = new.task.placement.affinities.iter().map(ToString::to_string).collect();
    assert_eq!(affinities, ["service == db:70", "service != web:50"]);
    assert_eq!((new.task.generic, new.task.placement.platforms.len()), ([("gpu".to_owned(), 2)].into(), 0));
    assert_eq!(new.task.on_node_lost, NodeLossPolicy::Keep);
    for (flag, why) in [
        ("--placement-pref=zone", "spread=node.labels.zone"),
        ("--affinity=service==", "is missing a service name"),
        ("--generic-resource=gpu", "gpu=2"),
        ("--generic-resource=gpu=0", "gpu=2"),
        ("--platform=linux", "linux/amd64"),
        ("--on-node-lost=keep=1m", "such as replace=5m"),
        ("--placement-ranking=random", "spread or binpack"),
    ] {
        let error = create(&[flag, "a"]).unwrap_err();
        assert!(error.contains(why), "{flag}: {error}");
    }
}

#[test]
fn an_update_has_no_canaries_unless_requested() {
    let with = update(&old(), &["--canary=2", "--image=a:2"]).unwrap();
    assert_eq!((with.update.canary, with.rollback.canary), (2, 0));
    assert_eq!(update(&with, &["--image=a:3"]).unwrap().update.canary, 0);
    assert_eq!(forced(&with).update.canary, 0);
    assert_eq!(["--replicas=7", "--canary=0"].map(|flag| update(&with, &[flag]).unwrap().update.canary), [2, 0]);
    assert_eq!(create(&["--update-max-failure-ratio=.125", "a"]).unwrap().update.max_failure_ratio, Ratio(125));
    for wrong in ["--update-max-failure-ratio=1.5", "--update-max-failure-ratio=NaN", "--rollback-failure-action=rollback"] {
        assert!(create(&[wrong, "a"]).is_err(), "{wrong}");
    }
}

#[test]
fn tmpfs_and_volume_mounts_are_parsed_and_invalid_mounts_are_rejected() {
    let tmpfs = mount::mount("type=tmpfs,target=/t,tmpfs-size=64m,tmpfs-mode=1770").unwrap();
    assert_eq!(tmpfs.kind, MountKind::Tmpfs { size: Some(64 << 20), mode: Some(0o1770) });
    let given = r#"source=data-{{.Task.Slot}},target=/data,volume-nocopy,volume-label=a=b,volume-opt=type=nfs,"volume-opt=o=addr=nas,rw""#;
    let volume = mount::mount(given).unwrap();
    let pairs = |pairs: &[(&str, &str)]| pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let (options, labels) = (pairs(&[("type", "nfs"), ("o", "addr=nas,rw")]), pairs(&[("a", "b")]));
    assert_eq!(volume.kind, MountKind::Volume(VolumeMount { name: "data-{{.Task.Slot}}".to_owned(), no_copy: true, options, labels }));
    for wrong in [
        "type=bind,source=/a,target=/b,volume-nocopy",
        "source=a,target=/b,volume-driver=flocker",
        "type=bind,target=/t",
        "type=bind,source=/a",
        "type=tmpfs,source=/a,target=/b",
        "target=/t,x=y",
        "type=bind,source=/a,target=/b,readonly=maybe",
    ] {
        assert!(mount::mount(wrong).is_err(), "{wrong}");
    }
}

fn attached(network: NetworkId, aliases: &[&str]) -> NetworkAttachment {
    NetworkAttachment { network, aliases: aliases.iter().map(|alias| (*alias).to_owned()).collect(), address: None }
}

#[test]
fn networks_have_short_and_long_syntax_and_special_modes_are_exclusive() {
    let made = |line: &[&str]| create(&[line, &["a"]].concat()).map(|spec| (spec.task.network, spec.task.networks));
    assert_eq!(made(&[]), Ok((NetworkMode::Default, vec![])));
    assert_eq!(made(&["--network=default"]), Ok((NetworkMode::Default, vec![attached(DEFAULT_NETWORK, &[])])));
    let two = made(&["--network", "back", "--net", "name=front,alias=www,alias=shop"]);
    assert_eq!(two, Ok((NetworkMode::Default, vec![attached(BACK, &[]), attached(FRONT, &["www", "shop"])])));
    assert_eq!(made(&["--network=host"]), Ok((NetworkMode::Host, vec![])));
    assert_eq!(made(&["--network=name=none"]), Ok((NetworkMode::None, vec![])));
    assert_eq!(made(&["--network=service:vpn"]), Ok((NetworkMode::Service("vpn".to_owned()), vec![])));
    let asked = NetworkAttachment { address: Some([10, 0, 0, 1].into()), ..attached(BACK, &[]) };
    assert_eq!(made(&["--network=name=back,ip=10.0.0.1"]), Ok((NetworkMode::Default, vec![asked])));
    for (line, why) in [
        (&["--network=back", "--network=name=back,alias=x"][..], "given twice"),
        (&["--network=host", "--network=back"], "cannot be combined with other networks"),
        (&["--network=alias=x"], "has no network name"),
        (&["--network=name=back,ip=10.0.0"], "not an IPv4 address"),
        (&["--network=name=back,mac=1"], "unknown network option"),
        (&["--network=name=host,alias=x"], "alias and ip require a cluster network"),
        (&["--network=container:web.1"], "as service:NAME"),
        (&["--network=bridge:x"], "invalid network"),
        (&["--network="], "is missing"),
    ] {
        let said = made(line).unwrap_err();
        assert!(said.contains(why), "{line:?}: {said}");
    }
}

#[test]
fn an_update_adds_and_removes_networks() {
    let plain = create(&["a"]).unwrap();
    let of = |spec: &ServiceSpec, line: &[&str]| update(spec, line).map(|spec| (spec.task.network, spec.task.networks));
    // Adding a network keeps the existing ones, including the default network.
    let both = update(&plain, &["--network-add=name=back,alias=db"]).unwrap();
    assert_eq!(both.task.networks, [attached(DEFAULT_NETWORK, &[]), attached(BACK, &["db"])]);
    assert_eq!(of(&both, &["--network-add=back"]).unwrap().1, [attached(DEFAULT_NETWORK, &[]), attached(BACK, &[])]);
    assert_eq!(of(&both, &["--network-rm=default"]).unwrap().1, [attached(BACK, &["db"])]);
    assert_eq!(of(&both, &["--network-rm=back"]).unwrap(), (NetworkMode::Default, vec![]));
    assert_eq!(of(&plain, &["--network-rm=default", "--network-add=front"]).unwrap().1, [attached(FRONT, &[])]);
    assert!(of(&plain, &["--network-rm=default"]).unwrap_err().what.contains("cannot remove the default network"));
    let host = update(&plain, &["--network-add=host"]).unwrap();
    assert_eq!((host.task.network.clone(), host.task.networks.len()), (NetworkMode::Host, 0));
    assert!(of(&both, &["--network-add=host"]).unwrap_err().what.contains("cannot be combined with other networks"));
    assert!(of(&host, &["--network-add=back"]).unwrap_err().what.contains("uses --network host, so the network back cannot be added"));
    let beside = update(&plain, &["--network-add=service:vpn"]).unwrap();
    assert_eq!(of(&beside, &["--network-rm=service:vpn"]), Ok((NetworkMode::Default, vec![])));
    assert_eq!(of(&host, &["--network-rm=host", "--network-add=back"]).unwrap(), (NetworkMode::Default, vec![attached(BACK, &[])]));
}

#[test]
fn dnsrr_endpoint_mode_rejects_ingress_ports() {
    let made = create(&["--endpoint-affinity=client-ip", "-p=8080:80", "a"]).unwrap();
    assert_eq!((made.endpoint.mode, made.endpoint.affinity), (EndpointMode::Vip, EndpointAffinity::ClientIp));
    assert!(create(&["--endpoint-mode=dnsrr", "-p=8080:80", "a"]).unwrap_err().contains("in ingress mode"));
    assert!(update(&made, &["--endpoint-mode=dnsrr"]).unwrap_err().what.contains("in ingress mode"));
    let dnsrr = update(&made, &["--endpoint-mode=dnsrr", "--publish-rm=80", "--publish-add=mode=host,target=80"]).unwrap();
    assert_eq!(dnsrr.endpoint.mode, EndpointMode::Dnsrr);
    assert!(create(&["--endpoint-mode=round", "a"]).unwrap_err().contains("use vip or dnsrr"));
}

fn old() -> ServiceSpec {
    create(&[
        "--name=web",
        "--replicas=3",
        "-p=8080:80",
        "-e=A=1",
        "-e=B=2",
        "-l=x=1",
        "--constraint=node.role==worker",
        "--mount=type=tmpfs,dst=/t",
        "--cap-drop=CHOWN",
        "--host=db:10.0.0.9",
        "a:1",
    ])
    .unwrap()
}

#[test]
fn an_update_changes_only_the_specified_fields() {
    let same = update(&old(), &[]).unwrap();
    assert_eq!(same, old());
    let new = update(
        &old(),
        &[
            "--image=a:2",
            "--replicas=5",
            "--env-add=A=9",
            "--env-add=C=3",
            "--env-rm=B",
            "--label-add=y=2",
            "--label-rm=x",
            "--publish-rm=80",
            "--publish-add=mode=host,target=81,published=81",
            "--constraint-rm=node.role == worker",
            "--constraint-add=node.labels.zone==a",
            "--mount-rm=/t",
            "--mount-add=type=bind,src=/a,dst=/b",
            "--cap-add=CHOWN",
            "--cap-add=NET_ADMIN",
            "--host-rm=db",
            "--args=-g 'two words'",
            "--limit-memory=1g",
            "--force",
        ],
    )
    .unwrap();
    let container = &new.task.container;
    assert_eq!((container.image.as_str(), &container.env), ("a:2", &vec!["A=9".to_owned(), "C=3".to_owned()]));
    assert_eq!(new.mode, ServiceMode::Replicated { replicas: 5 });
    assert_eq!(new.labels.keys().collect::<Vec<_>>(), ["y"]);
    assert_eq!(new.ports, [port(81, 81, Protocol::Tcp, PublishMode::Host)]);
    assert_eq!(new.task.placement.constraints.iter().map(ToString::to_string).collect::<Vec<_>>(), ["node.labels.zone == a"]);
    assert_eq!(container.mounts.iter().map(|mount| mount.target.as_str()).collect::<Vec<_>>(), ["/b"]);
    assert_eq!((&container.cap_add, container.cap_drop.len(), container.hosts.len()), (&vec!["NET_ADMIN".to_owned()], 0, 0));
    assert_eq!(container.args, ["-g", "two words"]);
    assert_eq!((new.task.limits.memory, new.task.force_update), (1 << 30, 1));
}

#[test]
fn removing_a_missing_entry_fails_and_lists_the_current_values() {
    for (flag, missing, has) in [
        ("--publish-rm", "81", "*:8080->80/tcp"),
        ("--publish-rm", "8081:80", "*:8080->80/tcp"),
        ("--publish-rm", "80/udp", "*:8080->80/tcp"),
        ("--env-rm", "C", "A, B"),
        ("--label-rm", "y", "x"),
        ("--container-label-rm", "y", "none"),
        ("--constraint-rm", "node.role==manager", "node.role == worker"),
        ("--placement-pref-rm", "spread=node.labels.zone", "none"),
        ("--affinity-rm", "service==db", "none"),
        ("--platform-rm", "linux/arm64", "none"),
        ("--generic-resource-rm", "gpu", "none"),
        ("--mount-rm", "/u", "/t"),
        ("--host-rm", "cache", "db:10.0.0.9"),
        ("--dns-rm", "10.0.0.1", "none"),
        ("--group-rm", "wheel", "none"),
        ("--sysctl-rm", "a.b", "none"),
        ("--ulimit-rm", "nofile", "none"),
        ("--network-rm", "back", "default"),
        ("--network-rm", "host", "default"),
    ] {
        let failure = update(&old(), &[&format!("{flag}={missing}")]).unwrap_err();
        assert!(failure.what.starts_with(flag) && failure.exit == Exit::NotFound, "{failure:?}");
        assert_eq!(failure.causes, [Cause::Message(format!("current values: {has}"))], "{flag}");
    }
    let outside = update(&old(), &["--publish-rm=8080"]).unwrap_err();
    assert!(outside.fixes[0].ends_with("cluster service update --publish-rm 80 web"), "{outside:?}");
    for line in ["--publish-rm=80", "--publish-rm=8080:80/tcp", "--publish-rm=published=8080,target=80,protocol=tcp,mode=ingress"] {
        assert!(update(&old(), &[line]).unwrap().ports.is_empty(), "{line}");
    }
}

#[test]
fn an_empty_value_clears_a_field_and_a_global_service_rejects_replicas() {
    let with = update(&old(), &["--entrypoint=sh", "--user=me", "--restart-delay=10m"]).unwrap();
    assert_eq!(
        (with.task.container.command.as_deref(), with.task.restart.max_delay),
        (Some(&["sh".to_owned()][..]), Duration::from_secs(600))
    );
    let without = update(&with, &["--entrypoint=", "--user="]).unwrap();
    assert_eq!((without.task.container.command, without.task.container.user), (None, None));
    let global = ServiceSpec { mode: ServiceMode::Global, ..old() };
    assert!(update(&global, &["--replicas=2"]).unwrap_err().what.contains("global service"));
    assert_eq!(update(&global, &["--update-order=start-first"]).unwrap().update.order, UpdateOrder::StartFirst);
    let task = update(&old(), &["--restart-condition=none"]).unwrap().task;
    assert_eq!((task.restart.condition, task.network), (RestartCondition::None, NetworkMode::Default));
}
