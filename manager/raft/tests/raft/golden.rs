//! Checks that the data of earlier versions opens, and that the encoding of current data does not change by accident.

#![expect(clippy::unwrap_used, reason = "a failure in a helper fails the test")]

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use cluster_raft::{KeySet, RecoveredState};
use cluster_state::{State, codec};
use cluster_types::*;
use rmpv::Value;

#[test]
fn the_log_of_each_earlier_version_is_read() {
    for written in cluster_golden::golden_paths("raft") {
        let dir = tempfile::tempdir().unwrap();
        for file in fs::read_dir(&written).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
        }
        let state =
            RecoveredState::read(dir.path(), &KeySet::default()).unwrap_or_else(|error| panic!("{}: {error:?}", written.display())).state;
        assert_eq!(state.check(), Vec::<String>::new());
        let view = state.view();
        let shop = view.services().find(|service| service.spec.name == "shop").unwrap();
        assert_eq!((shop.history.len(), shop.spec.task.container.env.len()), (3, 1), "it was updated and rolled back");
    }
}

#[test]
fn a_snapshot_of_an_earlier_version_is_migrated_once() {
    for written in cluster_golden::golden_paths("snapshot") {
        let migrated = State::decode(&fs::read(&written).unwrap()).unwrap().encode();
        assert_eq!(State::format_of(&migrated), Some(cluster_types::FormatVersion::CURRENT));
        assert!(State::decode(&migrated).unwrap().encode() == migrated, "{}", written.display());
    }
}

fn golden(name: &str) -> Value {
    rmpv::decode::read_value(&mut fs::read(cluster_golden::golden_paths(name).remove(0)).unwrap().as_slice()).unwrap()
}

fn encoded(value: &impl serde::Serialize) -> Value {
    let mut bytes = Vec::new();
    codec::write(&mut bytes, value).unwrap();
    rmpv::decode::read_value(&mut bytes.as_slice()).unwrap()
}

fn variant(name: &str, content: Value) -> Value {
    Value::Map(vec![(name.into(), content)])
}

/// Opens changes of an earlier format as a log entry.
fn migrated(changes: Vec<Value>) -> Vec<Change> {
    let (request, at) = (encoded(&RequestId::from_bits(1)), encoded(&Timestamp(1)));
    let fields = [("request", request), ("at", at), ("mode", "Each".into()), ("changes", changes.into())];
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, &Value::Map(fields.map(|(name, value)| (name.into(), value)).into())).unwrap();
    codec::decode_entry(&bytes).unwrap().changes
}

fn migrated_cluster(cluster: Value) -> Arc<Cluster> {
    match migrated(vec![variant("Create", variant("Cluster", cluster))]).remove(0) {
        Change::Create(Object::Cluster(cluster)) => cluster,
        other => panic!("{other:?}"),
    }
}

fn migrated_content(content: &Value) -> NamedContent {
    let (id, meta, author) = (encoded(&NamedId::from_bits(1)), encoded(&Meta::default()), encoded(&Author::default()));
    let fields = [("meta", meta), ("id", id), ("name", "a".into()), ("labels", Value::Map(Vec::new())), ("author", author)];
    let named = fields.into_iter().chain([("content", content.clone())]).map(|(name, value)| (name.into(), value));
    match migrated(vec![variant("Create", variant("Named", Value::Map(named.collect())))]).remove(0) {
        Change::Create(Object::Named(named)) => named.content.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_service_from_a_compose_file_gets_a_release_policy_and_keeps_its_own_settings() {
    let migrate = |update: UpdateConfig, is_composed: bool| {
        let mut spec = ServiceSpec { update, ..ServiceSpec::default() };
        spec.task.container.compose = is_composed.then(Box::default);
        let service = Service::new(ServiceId::from_bits(1), spec, Author::default());
        let [Change::Create(Object::Service(service))] = &migrated(vec![encoded(&Change::Create(Object::Service(Arc::new(service))))])[..]
        else {
            panic!()
        };
        (service.spec.update, service.spec.release_policy().map(|policy| policy.has_own_order))
    };
    let own = UpdateConfig { parallelism: 2, ..UpdateConfig::default() };
    assert_eq!(migrate(UpdateConfig::default(), true), (UpdateConfig::safe(), Some(false)));
    assert_eq!(migrate(own, true), (own, Some(true)));
    assert_eq!(migrate(UpdateConfig::default(), false), (UpdateConfig::default(), None));
}

#[test]
fn renamed_steps_and_leases_are_migrated() {
    let step = |kind, step| variant(kind, vec![encoded(&TaskId::from_bits(1)), step].into());
    let lease = Value::Map(vec![("node".into(), encoded(&NodeId::from_bits(2))), ("loan".into(), 3.into())]);
    let changes = migrated(vec![
        step("Task", variant("Beside", encoded(&TaskId::from_bits(2)))),
        step("Task", variant("Explain", "volume data is on w1, which is down".into())),
        step("Service", variant("Steer", vec![7.into(), encoded(&RolloutAction::Pause)].into())),
        step("Network", variant("Claim", vec![4.into(), variant("Lent", lease)].into())),
    ]);
    let obstacle = Obstacle::new(Cause::Volume("data".into()), "volume data is on w1, which is down");
    let expected = [
        Change::Task(TaskId::from_bits(1), TaskStep::NetworkParent(TaskId::from_bits(2))),
        Change::Task(TaskId::from_bits(1), TaskStep::Explain(obstacle)),
        Change::Service(ServiceId::from_bits(1), ServiceStep::Control(Version(7), RolloutAction::Pause)),
        Change::Network(NetworkId::from_bits(1), NetworkStep::Claim(4, BlockOwner::Leased { node: NodeId::from_bits(2), lease_id: 3 })),
    ];
    assert_eq!(changes, expected);
}

#[test]
fn credential_helpers_and_image_platforms_keep_their_stored_encoding() {
    fn reread<T: serde::Serialize + serde::de::DeserializeOwned>(name: &str) -> T {
        let bytes = fs::read(cluster_golden::golden_paths(name).remove(0)).unwrap();
        let (value, mut again) = (codec::read(&bytes).unwrap(), Vec::new());
        codec::write(&mut again, &value).unwrap();
        assert_eq!(again, bytes, "{name}");
        value
    }
    assert_eq!(reread::<RegistryCredentials>("login").helper.as_deref(), Some("ecr-login"));
    assert_eq!(reread::<Placement>("placement").image_platforms[0].arch, "arm64");
}

#[test]
fn the_docker_settings_of_format_16_are_migrated() {
    assert!(migrated_cluster(golden("cluster-with-docker-settings")).docker_settings.is_some());
}

#[test]
fn the_tunnels_and_rotations_of_format_19_are_migrated() {
    let stored = golden("cluster-and-tunnel-report");
    assert!(migrated_cluster(stored[0].clone()).overlay.is_some());
    let report = variant("Node", vec![encoded(&NodeId::from_bits(1)), variant("Network", stored[1].clone())].into());
    let [Change::Node(_, NodeStep::Network(report))] = &migrated(vec![report])[..] else { panic!() };
    assert_eq!(report.tunnel.as_ref().unwrap().keys[0].public, [7; 32]);
}

#[test]
fn alert_and_backup_labels_become_settings_in_services_and_releases() {
    let alerts = r#"{"off":true,"cpu":"80%","memory":"1g","error_rate":"2%","latency":"1s","for":"30s","log_patterns":["panic"]}"#;
    let backups = r#"{"data":{"enabled":true,"schedule":"1h","retention":{"daily":7},"max_pause":"5s","live":false,
        "dump":{"command":["save"],"restore":["load"]},"verify":"1d","verify_start":true,"verify_command":["check"]},"cache":{}}"#;
    let labeled = |labels: &[(&str, &str)], settings| {
        let labels = labels.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        Arc::new(ServiceSpec { labels, settings, ..ServiceSpec::default() })
    };
    let objects = |spec: Arc<ServiceSpec>| {
        let changed = release::ChangedService { before: Some(spec.clone()), since: Version(1) };
        let (services, changed) = ([("db".to_owned(), spec.clone())].into(), [("db".to_owned(), changed)].into());
        let content = NamedContent::Release(Box::new(release::Release { services, changed, ..Default::default() }));
        let (meta, id, name) = (Meta::default(), NamedId::from_bits(1), "shop.1".to_owned());
        let named = Named { meta, id, name, labels: Default::default(), author: Author::default(), content };
        let service = Service::new(ServiceId::from_bits(1), (*spec).clone(), Author::default());
        vec![Change::Create(Object::Service(Arc::new(service))), Change::Create(Object::Named(Arc::new(named)))]
    };
    let migrate = |spec| migrated(objects(spec).iter().map(encoded).collect());
    for before in [spec::Settings::default(), spec::Settings { run_timeout: Some(Duration::from_secs(5)), ..Default::default() }] {
        let old = labeled(&[("cluster.alert-policy", alerts), ("cluster.backup", backups), ("team", "a")], before.clone());
        let (alerts, backups) = (serde_json::from_str(alerts).unwrap(), serde_json::from_str(backups).unwrap());
        assert_eq!(migrate(old), objects(labeled(&[("team", "a")], spec::Settings { alerts, backups, ..before })));
    }
    let ineffective = labeled(&[("cluster.alert-policy", r#"{"pager":"on"}"#), ("cluster.backup", "true")], Default::default());
    assert_eq!(migrate(ineffective.clone()), objects(ineffective));
}

#[test]
fn scaling_labels_are_stored_with_format_20() {
    let (text, mut spec) =
        (fs::read_to_string(cluster_golden::golden_paths("scaling-labels").remove(0)).unwrap(), cluster_types::ServiceSpec::default());
    spec.labels = text.lines().filter_map(|line| line.split_once(' ')).map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    spec.task.container.labels = spec.labels.clone();
    assert_eq!(spec.autoscale(), Some(cluster_types::scaling::Autoscale { min: 0, max: 50, targets: [80, 10, 100] }));
    assert_eq!(spec.task.container.sleep_after().unwrap().as_secs(), 36 * 3_600);
}

#[test]
fn a_node_timeout_is_stored_with_format_15() {
    let written = cluster_golden::golden_paths("snapshot-with-node-timeout").remove(0);
    let bytes = fs::read(&written).unwrap();
    let state = State::decode(&bytes).unwrap();
    let view = state.view();
    assert_eq!(view.cluster().unwrap().node_timeout, Some(std::time::Duration::from_secs(45)));
}

#[test]
fn a_route_with_a_raw_path_is_readable() {
    let bytes = fs::read(cluster_golden::golden_paths("route-with-raw-path").remove(0)).unwrap();
    let route: cluster_types::Route = codec::read(&bytes).unwrap();
    assert_eq!(route.to_string(), "https://shop.example,port=3000,raw-path");
}

#[test]
fn compose_options_are_readable() {
    let bytes = std::fs::read(cluster_golden::golden_paths("compose-options").remove(0)).unwrap();
    let options: cluster_types::ComposeOptions = codec::read(&bytes).unwrap();
    assert_eq!((options.container_name(2).as_str(), options.links["database"].as_str()), ("shop-web-2", "shop-db"));
    assert!(options.traffic_ports.contains(&8000) && options.mounts["/data"].creates_source);
}

#[test]
fn the_usage_of_standalone_containers_is_readable() {
    let bytes = fs::read(cluster_golden::golden_paths("standalone-usage").remove(0)).unwrap();
    let usage: cluster_types::StandaloneUsage = codec::read(&bytes).unwrap();
    let port = usage.ports.first().unwrap();
    assert_eq!((port.port, port.container.as_str(), usage.reserved.memory), (8080, "web", 1 << 30));
    assert!(usage.volumes.contains("data"));
}

#[test]
fn the_names_from_a_compose_file_are_readable() {
    let bytes = fs::read(cluster_golden::golden_paths("compose-names").remove(0)).unwrap();
    let options: cluster_types::ComposeOptions = codec::read(&bytes).unwrap();
    assert!(options.fixed_name == "shop_cache" && options.network_names.contains("shop_back"));
}

#[test]
fn uploads_hooks_and_cgroup_options_are_readable() {
    let bytes = fs::read(cluster_golden::golden_paths("compose-uploads-and-hooks").remove(0)).unwrap();
    let options: cluster_types::ComposeOptions = codec::read(&bytes).unwrap();
    let nested = cluster_types::UploadStorage::Nested { directory: "data".to_owned(), subpath: "media".to_owned() };
    assert_eq!((&options.uploads["/srv"].storage, options.uploads["/etc/app.ini"].is_file), (&nested, true));
    assert_eq!((options.pre_stop[0].command[0].as_str(), options.cgroup.devices["/dev/sda"].read_bps), ("warm-up", 4096));
    assert!(options.joins.is_some_and(|joins| joins.pid));
}

#[test]
fn the_changes_of_backups_and_restores_are_stored_with_format_17() {
    fn type_reasons(value: &mut Value) {
        match value {
            Value::Array(elements) => elements.iter_mut().for_each(type_reasons),
            Value::Map(entries) => entries.iter_mut().for_each(|(_, field)| type_reasons(field)),
            _ if value.as_str() == Some("full") => {
                *value = Value::Map(vec![("text".into(), "full".into()), ("output".into(), "".into())]);
            }
            _ => {}
        }
    }
    let mut stored = golden("backup-changes");
    let changes = migrated(stored.as_array().unwrap().clone());
    type_reasons(&mut stored);
    assert_eq!((changes.len(), encoded(&changes)), (18, stored));
}

#[test]
fn channels_alerts_and_silences_are_stored_with_format_18() {
    let bytes = fs::read(cluster_golden::golden_paths("alert-objects").remove(0)).unwrap();
    let (contents, mut again) = (codec::read::<Vec<cluster_types::NamedContent>>(&bytes).unwrap(), Vec::new());
    codec::write(&mut again, &contents).unwrap();
    assert_eq!((contents.len(), again), (31, bytes));
    assert_eq!(contents[0].channel().unwrap().url.bytes(), b"https://hook.example/key");
}

#[test]
fn generations_and_the_quality_of_backups_are_stored_with_format_21() {
    let stored = golden("generation-changes");
    let changes = migrated(stored.as_array().unwrap().clone());
    assert_eq!((changes.len(), encoded(&changes)), (10, stored));
}

#[test]
fn the_methods_of_databases_and_a_request_to_overwrite_keep_their_stored_encoding() {
    use cluster_types::backup::CaptureMethod::{Mongodump, Mysqldump, Online};
    let (upload, mut bytes) = (cluster_types::Upload { overwrite_ms: 7, ..Default::default() }, Vec::new());
    codec::write(&mut bytes, &(vec![Online, Mysqldump, Mongodump], upload)).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("methods-and-overwrite").remove(0)).unwrap());
}

#[test]
fn the_generation_of_a_stale_copy_keeps_its_stored_encoding() {
    use cluster_types::{Generation, NodeId, Volume};
    let ([own, old], mut bytes) = ([1, 2].map(NodeId::from_bits), Vec::new());
    let volume =
        Volume { node: Some(own), remains: [old].into(), stale_generations: [(old, Generation::from_bits(3))].into(), ..Volume::default() };
    codec::write(&mut bytes, &volume).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("stale-generations").remove(0)).unwrap());
    assert_eq!(codec::read::<Volume>(&bytes).unwrap(), volume);
}

#[test]
fn the_moves_and_held_backups_of_a_volume_keep_their_stored_encoding() {
    use cluster_types::{Generation, NodeId, Volume, VolumeStep};
    let (moved_from, held_backups) = (vec![Generation::from_bits(3)], ["a".to_owned()].into());
    let volume = Volume { node: Some(NodeId::from_bits(1)), moved_from, held_backups, ..Volume::default() };
    let (all, mut bytes) = ((volume, VolumeStep::Hold("b".to_owned()), VolumeStep::Release("a".to_owned())), Vec::new());
    codec::write(&mut bytes, &all).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("volume-history").remove(0)).unwrap());
    assert_eq!(codec::read::<(Volume, VolumeStep, VolumeStep)>(&bytes).unwrap(), all);
}

#[test]
fn the_time_limit_of_a_run_and_a_cause_keep_their_stored_encoding() {
    use cluster_types::{Cause, spec::Settings};
    let (all, mut bytes) =
        ((Settings { run_timeout: Some(std::time::Duration::from_secs(60)), ..Settings::default() }, Cause::OutOfMemory), Vec::new());
    codec::write(&mut bytes, &all).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("run-timeout-and-cause").remove(0)).unwrap());
    assert_eq!(codec::read::<(Settings, Cause)>(&bytes).unwrap(), all);
}

#[test]
fn the_listening_ports_of_a_container_keep_their_stored_encoding() {
    use cluster_types::ContainerStatus;
    let (status, mut bytes) = (ContainerStatus { is_listening: true, listening_ports: [80, 81].into(), ..Default::default() }, Vec::new());
    codec::write(&mut bytes, &status).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("listening-ports").remove(0)).unwrap());
    assert_eq!(codec::read::<ContainerStatus>(&bytes).unwrap(), status);
}

#[test]
fn releases_previews_and_limited_tokens_keep_their_stored_encoding() {
    use cluster_types::release::*;
    use cluster_types::{NamedContent, NamedId, NetworkId, ServiceSpec, ServiceStep, Timestamp, TokenLimits, Version};
    let (names, id) = (std::collections::BTreeSet::from(["web".to_owned()]), NamedId::from_bits(1));
    let spec = std::sync::Arc::new(ServiceSpec { name: "web".into(), ..Default::default() });
    let (service, reason, notes) = ("web".into(), "it exits".into(), vec!["A job has run.".into()]);
    let result =
        ReleaseResult { state: ReleaseState::Undone, service, reason, notes, returned: (names.clone(), Version(8)), ..Default::default() };
    let release = Release {
        stack: "shop".into(),
        number: 2,
        origin: Origin::Promotion("staging".into(), 5),
        commit: "abc".into(),
        traits: Traits {
            lifecycles: [("web".into(), cluster_types::Lifecycle::Background)].into(),
            public_variables: names.clone(),
            ..Default::default()
        },
        may_undo: true,
        interrupted: names.clone(),
        completed: names.clone(),
        services: [("web".into(), spec.clone())].into(),
        changed: [("web".into(), ChangedService { before: Some(spec), since: Version(7) })].into(),
        networks: vec![(NetworkId::from_bits(2), Default::default())],
        configs: vec![KeptConfig { object: id, number: 1, is_template: false, data: b"text".to_vec().into() }],
        result: result.clone(),
        decided: Version(9),
        newest_deploy: None,
    };
    let preview = Preview { project: "shop".into(), expires: Timestamp(3), is_closing: true };
    let (decide, record) = (ReleaseStep::Decide { decided: Version(7), result }, ReleaseStep::Record { previous: Some((id, names)) });
    let stored = (
        vec![NamedContent::Release(Box::new(release)), NamedContent::Preview(preview)],
        vec![ReleaseStep::Begin, record, decide, ReleaseStep::Keep(id)],
        vec![Origin::Deploy, Origin::Rollback(1), Origin::Variables(vec!["KEY".into()])],
        ServiceStep::Restored { is_undo: true, runs: false, revision: None },
        TokenLimits { stacks: vec!["pr-*".into()], domains: vec!["*.test".into()], images: vec!["postgres".into()], previews_only: false },
    );
    let (written, current) = (golden("releases"), encoded(&stored));
    assert_eq!(written.as_array().unwrap()[1..], current.as_array().unwrap()[1..]);
    assert_eq!(stored.0, Vec::from_iter(written[0].as_array().unwrap().iter().map(migrated_content)));
}

#[test]
fn confinement_maintenance_and_join_limits_are_stored_with_format_25() {
    let mut spec = ServiceSpec::default();
    let container = &mut spec.task.container;
    for option in ["apparmor=web", "label=disable", "label=user:u", "label=role:r", "label=type:t", "label=filetype:f", "label=level:s0"] {
        SecurityOption::parse(option).unwrap().apply(container);
    }
    for modes in [["slave", "z"], ["rslave", "Z"], ["shared", "shared"], ["rshared", "z"], ["private", "Z"]] {
        let mut sharing = MountSharing::default();
        assert!(modes.iter().all(|mode| sharing.set(mode)));
        container.mounts.push(Mount { kind: MountKind::Bind { source: "/a".into() }, target: "/a".into(), read_only: false, sharing });
    }
    spec.routes = vec!["http://a,forward-auth=http://login user cookie:session".parse().unwrap()];
    let allowed = vec!["10.0.0.0/8".parse().unwrap()];
    let page = route::Maintenance { scope: "a/api".parse().unwrap(), page: "sorry".into(), is_on: true, allowed };
    let secret = JoinSecret { words: [1, 2], expires: Some(Timestamp(3)) };
    let limited =
        vec![LimitedJoinSecret { request: RequestId::from_bits(4), role: Role::Manager, secret: secret.clone(), uses_left: Some(5) }];
    let join = JoinSecrets { worker: secret.clone(), manager: secret, limited };
    let (stored, mut bytes) = ((spec, RoutingConfig { maintenance: vec![page], ..Default::default() }, join), Vec::new());
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("confinement").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}

#[test]
fn adoptions_are_stored_with_format_26() {
    use cluster_types::adoption::{Adoption, Step};
    let steps = [Step::Prepare, Step::PrepareReturn, Step::Finish]
        .map(|first| Vec::from_iter(std::iter::successors(Some(first), |step| step.next())));
    let (stacks, volumes) = (["shop".to_owned()].into(), ["shop_data".to_owned()].into());
    let adoption = Adoption {
        step: Step::Stop,
        stacks,
        volumes,
        reversed_by: "a".into(),
        error: "b".into(),
        plan: b"{}".to_vec().into(),
        ..Adoption::default()
    };
    let (stored, mut bytes) = ((NamedContent::Adoption(Box::new(adoption)), steps.concat(), alert::Rule::Adoption), Vec::new());
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("adoption").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}

#[test]
fn the_homes_of_adopted_services_are_stored_with_format_26() {
    use cluster_types::adoption::{Adoption, Home};
    let home = Home { host: "a".into(), paths: [("/srv".into(), true)].into(), is_observed: true };
    let (stored, mut bytes) = (Adoption { homes: [("shop-db".into(), home)].into(), ..Adoption::default() }, Vec::new());
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("adoption-homes").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}

#[test]
fn standbys_are_stored_with_format_27() {
    use std::time::Duration;

    use cluster_types::standby::*;
    let ([one, two], minute) = ([1, 2].map(NodeId::from_bits), Duration::from_secs(60));
    let volumes = [("data".to_owned(), Member { id: NamedId::from_bits(3), generation: Generation::from_bits(4) })].into();
    let set = StandbySet {
        former: [two].into(),
        copied: Some(Timestamp(6)),
        error: Some("a".into()),
        retry_at: Some(Timestamp(7)),
        succession: Some(Succession { from: two, pairing: 1, is_handover: false, lag: Some(minute) }),
        is_leaving: true,
        later: Some(Pair::new(two)),
        last_sent: [(two, (1, 8))].into(),
        losses: vec![(Timestamp(2), Timestamp(3))],
        ..StandbySet::new(volumes, Pair { standby: Some(two), ..Pair::new(one) }, Timestamp(5))
    };
    let stages = [Stage::Switching(Direction::OutOfPool), Stage::Ready, Stage::Promoting, Stage::Ended { keeps_copies: true }];
    let phases = [Phase::HandingOver, Phase::Revoked { is_forced: true }, Phase::Suspended];
    let variants = (stages, phases, [Freshness::CatchingUp, Freshness::Current], VolumeStep::Follow(two), alert::Rule::Standby);
    let settings = spec::Settings { standbys: [("data".to_owned(), minute)].into(), ..Default::default() };
    let (stored, mut bytes) = ((NamedContent::Standby(Box::new(set)), variants, settings), Vec::new());
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("standby").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}

#[test]
fn a_token_for_previews_is_stored_with_format_28() {
    let limits = TokenLimits { stacks: vec!["pr-*".into()], previews_only: true, ..TokenLimits::default() };
    let mut bytes = Vec::new();
    codec::write(&mut bytes, &limits).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("preview-token").remove(0)).unwrap());
    assert_eq!(limits, codec::read(&bytes).unwrap());
}

#[test]
fn the_complete_copies_of_backups_are_stored_with_format_28() {
    use cluster_types::backup::{Operation, Repository, RepositoryStep, Subject};
    use cluster_types::{NamedId, NodeId};
    let [first, second] = [1, 2].map(NodeId::from_bits);
    let record =
        Repository { holders: [first, second].into(), complete: [first].into(), ..Repository::new(NamedId::from_bits(3), Subject::State) };
    let (stored, mut bytes) = ((record, RepositoryStep::Complete([second].into()), Operation::Copy), Vec::new());
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("complete-copies").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}

#[test]
fn second_tries_are_stored_with_format_28() {
    use cluster_types::Version;
    use cluster_types::release::ReleaseResult;
    use cluster_types::verdict::{Judgment, LeftVersion, Retry};
    let left = LeftVersion { version: Version(8), has_served: false, fault: None, retry: Some(Retry { release: Some(2), is_due: true }) };
    let judgment = Judgment { left: Some(left), is_second_try: true, ..Judgment::default() };
    let (stored, mut bytes) = ((judgment, ReleaseResult { retried: Some(Version(9)), ..ReleaseResult::default() }), Vec::new());
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("second-tries").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}

#[test]
fn host_ties_and_local_inputs_are_stored_with_format_28() {
    use cluster_types::release::{LocalInputs, Traits};
    use cluster_types::{NamedContent, NodeId, host_use};
    let tie = host_use::HostTie { node: NodeId::from_bits(1), stack: Some("shop".into()), slot: 2, paths: ["/srv/db".into()].into() };
    let names = || [(".env".into(), ["KEY".into()].into())].into();
    let inputs = LocalInputs { compose_files: ["db.yaml".into()].into(), interpolated: names(), env_files: names() };
    let (stored, mut bytes) = (
        (NamedContent::HostTie(tie), Traits { inputs: Some(inputs), ..Traits::default() }, cluster_types::alert::Rule::NodeClock),
        Vec::new(),
    );
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("host-ties-and-inputs").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}

#[test]
fn the_output_of_a_failure_and_later_inputs_are_stored_with_format_28() {
    use cluster_types::backup::{FailureReason, Operation, RepositoryStep};
    use cluster_types::release::{LocalInputs, ReleaseStep};
    let reason = FailureReason { text: "the dump failed".into(), output: "locked".into() };
    let inputs = LocalInputs { compose_files: ["db.yaml".into()].into(), ..LocalInputs::default() };
    let bytes = fs::read(cluster_golden::golden_paths("failure-and-inputs-steps").remove(0)).unwrap();
    assert_eq!((RepositoryStep::Failed(Operation::Backup, reason), ReleaseStep::Inputs(inputs)), codec::read(&bytes).unwrap());
}

#[test]
fn verdicts_and_the_facts_behind_them_are_stored_with_format_28() {
    use cluster_types::evidence::Answer;
    use cluster_types::release::{ReleaseResult, ReleaseStep};
    use cluster_types::verdict::*;
    let faults = [FaultKind::Start, FaultKind::Probation, FaultKind::Analysis, FaultKind::Interruption].map(|kind| Fault {
        kind,
        reason: "it exits".into(),
        output: "no key".into(),
    });
    let judgment = Judgment {
        target: Version(9),
        revision: 3,
        release: Some(2),
        began: Timestamp(4),
        verdict: Verdict::Observing { since: Timestamp(5), until: Timestamp(6) },
        fallbacks: vec![Fallback { version: Version(7), revision: 1, release: Some(1) }],
        baseline: Some(Answer::Status(200)),
        usual_life: Some(Duration::from_secs(60)),
        dismissed: Version(10),
        comparison: Some(Comparison {
            since: Timestamp(5),
            index: Version(11),
            until: Timestamp(6),
            state: ComparisonState::Running,
            is_of_start: true,
        }),
        stays: true,
        left: Some(LeftVersion { version: Version(8), has_served: true, fault: Some(faults[1].clone()), retry: None }),
        is_second_try: false,
    };
    let policy = ReleasePolicy {
        has_own_order: true,
        has_own_parallelism: true,
        probe: ProbePath::Path("/up".into()),
        probation: Some(Duration::from_secs(30)),
        allows_older_image: Some(false),
    };
    let writer = Writer { image: "web:2".into(), replaced: Some(("web:1".into(), Timestamp(3))) };
    let volume = Volume { written_by: [("web".to_owned(), writer.clone())].into(), ..Volume::default() };
    // The stored ID of a template must stay that of the same template.
    let job = JobStatus { template: Some(ServiceSpec::default().template().id()), has_started: true, ..JobStatus::default() };
    let result = ReleaseResult { output: "no key".into(), had_succeeded: true, ..ReleaseResult::default() };
    let stored = (
        (ServiceStep::Judged(Box::new(judgment)), faults.map(Verdict::Failed), [Verdict::Waiting, Verdict::Proven]),
        [ComparisonState::Impossible, ComparisonState::NoDifference, ComparisonState::EarlierFailed, ComparisonState::Restarted],
        (spec::Settings { release: Some(policy), ..Default::default() }, [ProbePath::Root, ProbePath::Off]),
        (volume, NamedStep::Written("web".into(), writer), job),
        (result, ReleaseStep::Queue, ServiceStep::Restored { is_undo: false, runs: false, revision: Some(1) }),
        ([Cause::DiskFull, Cause::Fenced], ContainerStatus { never_started: true, ..Default::default() }),
    );
    let mut bytes = Vec::new();
    codec::write(&mut bytes, &stored).unwrap();
    assert_eq!(bytes, fs::read(cluster_golden::golden_paths("verdicts").remove(0)).unwrap());
    assert_eq!(stored, codec::read(&bytes).unwrap());
}
