//! Tests that a spec survives the round trip through a Docker client.

use std::time::Duration;

use cluster_types::{
    Dependency, FileKind, FileMount, HealthSpec, HostNamespace, Mount, MountKind, NamedId, NetworkAttachment, NetworkId, NodeLossPolicy,
    Protection, PublishMode, PublishedPort, Ranking, Schedule, ServiceMode, VolumeMount,
};

use super::*;

/// Returns a spec that uses all the settings that Docker lacks.
fn native() -> ServiceSpec {
    let mut spec = ServiceSpec { name: "web".into(), routes: vec!["https://shop.example".parse().unwrap()], ..ServiceSpec::default() };
    spec.depends_on = vec![Dependency { service: "db".into(), condition: Default::default() }];
    spec.schedule = Some(Schedule { cron: "0 3 * * *".into(), time_zone: "UTC".into(), overlap: Default::default() });
    let address = Some([127, 0, 0, 1].into());
    spec.ports = vec![PublishedPort { target: 80, published: 80, protocol: Default::default(), mode: PublishMode::Host, address }];
    (spec.update.progress_deadline, spec.update.monitor) = (Duration::from_secs(7), Duration::ZERO);
    let task = &mut spec.task;
    task.networks = vec![NetworkAttachment { network: NetworkId::from_bits(9), aliases: vec!["www".into()], address }];
    (task.on_node_lost, task.restart.max_delay, task.placement.ranking) = (NodeLossPolicy::Keep, Duration::from_secs(9), Ranking::Binpack);
    task.placement.affinities = vec!["service==db".parse().unwrap()];
    let container = &mut task.container;
    (container.image, container.command, container.domain) = ("web".into(), Some(Vec::new()), Some("example".into()));
    (container.readiness, container.isolation.privileged) = (Some(HealthSpec::default()), true);
    (container.isolation.shares, container.isolation.without) =
        ([HostNamespace::Pid].into(), [Protection::Seccomp, Protection::Paths].into());
    container.mounts = vec![Mount {
        kind: MountKind::Volume(VolumeMount::default()),
        target: "/data".into(),
        read_only: false,
        sharing: Default::default(),
    }];
    let value = |kind, id, target| FileMount { object: NamedId::from_bits(id), number: 3, ..FileMount::newest(kind, "v", target) };
    container.values = vec![value(FileKind::Secret, 1, "key"), FileMount { fills: true, ..value(FileKind::Config, 2, "/data") }];
    spec
}

fn to_json(spec: &ServiceSpec) -> Value {
    DockerSpec::new(Arc::new(spec.clone())).to_json(false)
}

fn updated(spec: &ServiceSpec, edit: impl FnOnce(&mut Value)) -> ServiceSpec {
    let mut json = to_json(spec);
    edit(&mut json);
    let (spec, warnings) = read(&json, Some(spec), &[]).unwrap();
    assert!(warnings.iter().all(|warning| warning.starts_with("kept")), "{warnings:?}");
    spec
}

fn of_docker() -> Value {
    json!({
        "Name": "web",
        "Labels": {},
        "Mode": { "replicated": { "Replicas": 2 } },
        "UpdateConfig": { "Parallelism": 2, "Delay": 5, "MaxFailureRatio": 0.4 },
        "TaskTemplate": {
            "Placement": { "Constraints": ["node.role==manager"] },
            "Networks": [{ "Target": "host", "DriverOpts": { "a/b": "c" } }],
            "ContainerSpec": { "Image": "web", "OomScoreAdj": 5, "CapabilityAdd": ["CAP_SYSLOG"], "Hosts": ["10.0.0.1 a b"], "Novel": 1 },
        },
    })
}

#[test]
fn scaling_changes_only_the_replica_count() {
    for spec in [native(), read(&of_docker(), None, &[]).unwrap().0] {
        let scaled = updated(&spec, |json| json["Mode"]["Replicated"]["Replicas"] = json!(5));
        assert_eq!(scaled, ServiceSpec { mode: ServiceMode::Replicated { replicas: 5 }, ..spec });
    }
}

#[test]
fn reordering_mounts_does_not_change_the_spec() {
    let mut spec = native();
    spec.task.container.mounts.push(Mount {
        kind: MountKind::Bind { source: "/a".into() },
        target: "/a".into(),
        read_only: true,
        sharing: Default::default(),
    });
    assert_eq!(updated(&spec, |json| json["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array_mut().unwrap().reverse()), spec);
}

#[test]
fn changing_image_and_port_preserves_extensions() {
    let mut expected = native();
    (expected.task.container.image, expected.ports[0].published) = ("web:2".into(), 81);
    let edit = |json: &mut Value| {
        json["TaskTemplate"]["ContainerSpec"]["Image"] = json!("web:2");
        json["EndpointSpec"]["Ports"][0]["PublishedPort"] = json!(81);
    };
    assert_eq!(updated(&native(), edit), expected);
}

#[test]
fn client_values_round_trip_and_ignored_fields_cause_warnings() {
    let (spec, warnings) = read(&of_docker(), None, &[]).unwrap();
    let (given, back) = (of_docker(), to_json(&spec));
    for path in ["Placement", "Networks", "ContainerSpec/OomScoreAdj", "ContainerSpec/CapabilityAdd", "ContainerSpec/Hosts"] {
        assert_eq!(back["TaskTemplate"].pointer(&format!("/{path}")), given["TaskTemplate"].pointer(&format!("/{path}")), "{path}");
    }
    assert_eq!((&back["UpdateConfig"]["Delay"], &back["Labels"]), (&json!(5), &json!({})));
    let idle = "kept in the spec but ignored: TaskTemplate.ContainerSpec.OomScoreAdj, TaskTemplate.Networks[0].DriverOpts";
    assert_eq!(warnings, [idle, "unknown fields were dropped: TaskTemplate.ContainerSpec.Novel"]);
}

#[test]
fn the_passthrough_label_cannot_falsify_the_reported_spec() {
    let root = json!([{ "Type": "bind", "Source": "/", "Target": "/host" }]);
    for (key, value) in [("Mounts", &root), ("mounts", &root), ("Mount\u{17f}", &root), ("OomScoreAdj", &json!("x")), ("Image/x", &root)] {
        let mut spec = native();
        spec.labels.insert(passthrough::LABEL.into(), json!({ format!("/TaskTemplate/ContainerSpec/{key}"): value }).to_string());
        assert_eq!(to_json(&spec), to_json(&native()), "{key}");
    }
}

#[test]
fn a_label_sets_an_extension_until_it_is_removed() {
    let labels = json!({ "cluster.route": "http://a.example; http://b.example", "cluster.depends-on": "db:healthy" });
    let spec = updated(&native(), |json| json["Labels"] = labels);
    assert_eq!((spec.routes.len(), spec.depends_on[0].condition), (2, cluster_types::DependencyCondition::Healthy));
    let spec = updated(&spec, |json| json["Labels"] = json!({}));
    assert!(spec.routes.is_empty() && spec.depends_on.is_empty() && spec.schedule.is_some());
    assert_eq!(read(&json!({ "Labels": { "cluster.overlap": "replace" } }), None, &[]).unwrap_err().status, 400);
}

#[test]
fn unsupported_settings_are_rejected() {
    let mounts = [json!({ "Type": "npipe" }), json!({ "Type": "volume", "VolumeOptions": { "Subpath": "a" } })];
    let containers = mounts.map(|mount| json!({ "ContainerSpec": { "Mounts": [mount] } }));
    for template in containers.into_iter().chain([json!({ "Runtime": "plugin" }), json!({ "LogDriver": { "Name": "splunk" } })]) {
        assert_eq!(read(&json!({ "TaskTemplate": template }), None, &[]).unwrap_err().status, 501, "{template}");
    }
}

#[test]
fn a_named_generic_resource_counts_as_one_and_is_returned_as_sent() {
    let resources =
        json!([{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": 2 } }, { "NamedResourceSpec": { "Kind": "mpi", "Value": "a" } }]);
    let body = json!({ "TaskTemplate": { "Resources": { "Reservations": { "GenericResources": resources } } } });
    let (spec, warnings) = read(&body, None, &[]).unwrap();
    assert_eq!((spec.task.generic["gpu"], spec.task.generic["mpi"], warnings.len()), (2, 1, 1));
    assert_eq!(to_json(&spec)["TaskTemplate"]["Resources"]["Reservations"]["GenericResources"], resources);
}

#[test]
fn only_a_new_image_ends_a_canary_stage() {
    use cluster_types::{Author, ServiceId, UpdateState, UpdateStatus};
    let mut old = native();
    old.update.canary = 1;
    for (state, key, value, canary) in
        [(UpdateState::Canary, "User", "www", 1), (UpdateState::Canary, "Image", "web:2", 0), (UpdateState::Completed, "User", "www", 0)]
    {
        let update = Some(UpdateStatus { state, ..UpdateStatus::default() });
        let service = Service { update, ..Service::new(ServiceId::from_bits(1), old.clone(), Author::default()) };
        let mut spec = updated(&old, |json| json["TaskTemplate"]["ContainerSpec"][key] = json!(value));
        keep_canaries(&service, &mut spec);
        assert_eq!(spec.update.canary, canary, "{state:?} {key}");
    }
}

#[test]
fn default_update_settings_are_returned_if_they_were_sent() {
    let body = json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": "web" } }, "RollbackConfig": { "Parallelism": 1 } });
    let shown = DockerSpec::new(Arc::new(read(&body, None, &[]).unwrap().0)).to_json(false);
    assert_eq!((&shown["RollbackConfig"]["Parallelism"], shown.get("UpdateConfig")), (&json!(1), None));
}
