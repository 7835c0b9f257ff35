//! Tests the refusal of second writers.

use cluster_types::{Dependency, DependencyCondition, PublishedPort, STACK_LABEL};

use super::*;
use crate::testbed::{Testbed, ingress_port, with_host_path, with_volume};

fn in_stack(stack: &str, mut spec: ServiceSpec) -> ServiceSpec {
    spec.name = format!("{stack}-{}", spec.name);
    spec.labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    spec
}

fn declaring(stack: &str, volume: &str) -> ServiceSpec {
    let mut spec = in_stack(stack, with_volume("db", volume));
    let MountKind::Volume(volume) = &mut spec.task.container.mounts[0].kind else { unreachable!() };
    volume.labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    spec
}

fn refusal(bed: &Testbed, spec: &ServiceSpec) -> String {
    check_service(&bed.view(), spec).err().map(|refusal| refusal.what).unwrap_or_default()
}

fn scaled(spec: ServiceSpec, replicas: u64) -> ServiceSpec {
    ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..spec }
}

#[test]
fn a_volume_belongs_to_its_stack_before_its_first_task_and_after_its_last() {
    let mut bed = Testbed::new(1);
    let production = bed.create(1, declaring("shop", "pgdata"));
    let expected = "staging-db would write to the data of the stack shop, to which the volume pgdata belongs";
    assert_eq!(refusal(&bed, &declaring("staging", "pgdata")), expected);
    bed.settle();
    bed.remove(ObjectKey::Service(production));
    bed.settle();
    assert_eq!(refusal(&bed, &declaring("staging", "pgdata")), expected);

    let mut reader = declaring("staging", "pgdata");
    reader.task.container.mounts[0].read_only = true;
    let external = in_stack("staging", with_volume("db", "pgdata"));
    for allowed in [declaring("shop", "pgdata"), declaring("staging", "other"), external, reader] {
        assert_eq!(refusal(&bed, &allowed), "");
    }
}

#[test]
fn a_templated_name_does_not_reach_the_volumes_of_another_stack() {
    let mut bed = Testbed::new(1);
    bed.create(1, declaring("shop", "pg-{{.Task.Slot}}"));
    bed.settle();
    assert!(refusal(&bed, &declaring("staging", "pg-{{.Task.Slot}}")).ends_with("the volume pg-1 belongs"));
    assert_eq!(refusal(&bed, &declaring("staging", "{{.Service.Name}}-{{.Task.Slot}}")), "");
}

#[test]
fn replicas_share_no_database_unless_they_do_so_already() {
    let mut bed = Testbed::new(2);
    for spec in [with_volume("db", "data"), with_host_path("db", "/srv/db")] {
        assert!(refusal(&bed, &scaled(spec.clone(), 2)).starts_with("several replicas of db would write to"));
        let mut declared = scaled(spec.clone(), 2);
        declared.labels.insert(DATABASE_LABEL.to_owned(), "false".to_owned());
        let mut spread = scaled(spec.clone(), 2);
        spread.task.placement.max_per_node = 1;
        let site = ServiceSpec { routes: vec!["http://shop.test".parse().unwrap()], ..scaled(spec.clone(), 2) };
        for allowed in [spec, declared, spread, site] {
            assert_eq!(refusal(&bed, &allowed), "");
        }
    }
    assert_eq!(refusal(&bed, &scaled(with_volume("db", "data-{{.Task.Slot}}"), 2)), "");
    bed.create(1, scaled(with_volume("db", "data"), 2));
    assert_eq!(refusal(&bed, &scaled(with_volume("db", "data"), 3)), "");
}

#[test]
fn a_second_stack_runs_no_database_on_the_same_host_path() {
    let mut bed = Testbed::new(2);
    let on = |stack: &str, host: &str| {
        let mut spec = in_stack(stack, with_host_path("db", "/srv/db"));
        spec.task.placement.constraints.push(format!("node.hostname=={host}").parse().unwrap());
        spec
    };
    bed.create(1, on("shop", "node-1"));
    assert!(refusal(&bed, &on("staging", "node-1")).starts_with("staging-db could write to /srv/db on the same host as shop-db"));
    assert_eq!(refusal(&bed, &on("staging", "node-2")), "");
}

fn postgres(name: &str) -> ServiceSpec {
    let mut spec = with_volume(name, "pg");
    spec.task.container.mounts[0].target = "/var/lib/postgresql/data".to_owned();
    spec
}

#[test]
fn web_servers_and_clients_share_their_files_unless_those_are_an_engine_s() {
    let mut bed = Testbed::new(1);
    let mut queue = with_volume("queue", "other");
    queue.task.container.image = "queue".to_owned();
    bed.create(1, queue);
    let publishing = |target, spec| ServiceSpec { ports: vec![PublishedPort { target, ..ingress_port(9000) }], ..scaled(spec, 2) };
    let dependency = Dependency { service: "queue".to_owned(), condition: DependencyCondition::Started };
    let client = |spec| ServiceSpec { depends_on: vec![dependency.clone()], ..scaled(spec, 2) };
    for allowed in [publishing(80, with_volume("site", "uploads")), client(with_host_path("app", "/srv/storage"))] {
        assert_eq!(refusal(&bed, &allowed), "");
    }
    let routed = ServiceSpec { routes: vec!["http://shop.test".parse().unwrap()], ..scaled(postgres("db"), 2) };
    for refused in [publishing(6379, with_volume("db", "data")), publishing(80, postgres("db")), client(postgres("db")), routed] {
        assert!(refusal(&bed, &refused).starts_with("several replicas of db"));
    }
}

#[test]
fn another_service_may_back_a_database_up_or_succeed_it_but_not_run_beside_it() {
    let mut bed = Testbed::new(1);
    let db = bed.create(1, in_stack("shop", postgres("db")));
    let (mut tuned, mut other_image) = (postgres("tuned"), postgres("maps"));
    tuned.task.container.args = ["postgres", "-c", "max_connections=50"].map(String::from).into();
    other_image.task.container.image = "postgis".to_owned();
    for copy in [
        in_stack("shop", postgres("test")),
        in_stack("staging", postgres("db")),
        postgres("twin"),
        tuned,
        other_image,
        with_volume("other-path", "pg"),
    ] {
        assert!(refusal(&bed, &copy).contains("and shop-db would both write to pg"));
    }
    let (mut reader, mut declared) = (postgres("backup"), postgres("archiver"));
    reader.task.container.mounts[0].read_only = true;
    declared.labels.insert(DATABASE_LABEL.to_owned(), "false".to_owned());
    let mut neighbor = with_volume("site", "pg");
    let target = neighbor.task.container.mounts[0].target.clone();
    neighbor.task.container.compose.get_or_insert_default().mounts.entry(target).or_default().subpath = "uploads".to_owned();
    for allowed in [reader, declared, neighbor] {
        assert_eq!(refusal(&bed, &allowed), "");
    }

    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    assert_eq!(refusal(&bed, &postgres("twin")), "");
    bed.create(2, postgres("twin"));
    assert!(refusal(&bed, &in_stack("shop", postgres("db"))).starts_with("shop-db and twin would both write"));
}

#[test]
fn replicas_may_write_to_a_host_path_that_their_stack_shares_anyway() {
    let mut bed = Testbed::new(1);
    bed.create(1, in_stack("shop", with_host_path("site", "/srv/logs")));
    let worker = |stack, path| in_stack(stack, scaled(with_host_path("worker", path), 2));
    assert_eq!(refusal(&bed, &worker("shop", "/srv/logs")), "");
    let mut engine = worker("shop", "/srv/logs");
    engine.task.container.mounts[0].target = "/var/lib/mysql".to_owned();
    for refused in [worker("shop", "/srv/own"), worker("other", "/srv/logs"), engine] {
        assert!(refusal(&bed, &refused).starts_with("several replicas"));
    }
}

fn one_off(mut spec: ServiceSpec, arguments: &[&str]) -> ServiceSpec {
    spec.labels.insert(ONE_OFF_LABEL.to_owned(), std::mem::replace(&mut spec.name, "run".to_owned()));
    spec.task.container.args = arguments.iter().map(ToString::to_string).collect();
    ServiceSpec { mode: ServiceMode::ReplicatedJob { max_concurrent: 1, total: 1 }, ..spec }
}

#[test]
fn a_one_off_container_does_not_start_its_server_with_more_options() {
    let mut bed = Testbed::new(1);
    let mut cache = with_volume("cache", "data");
    cache.task.container.args = vec!["redis-server".to_owned()];
    bed.create(1, cache.clone());
    bed.settle();
    for arguments in [&["redis-server"][..], &["redis-server", "--save", "1 1"], &["--save", "1 1"]] {
        assert!(refusal(&bed, &one_off(cache.clone(), arguments)).starts_with("a second instance of cache"), "{arguments:?}");
    }
    assert_eq!(refusal(&bed, &one_off(cache, &["redis-cli", "-h", "cache"])), "");
}

#[test]
fn a_one_off_container_writes_to_the_files_of_a_database_only_while_it_is_stopped() {
    let mut bed = Testbed::new(1);
    let db = bed.create(1, postgres("db"));
    let is_protected = |bed: &mut Testbed, service: &str| {
        bed.settle();
        let mut spec = one_off(if service == "db" { postgres("db") } else { with_volume(service, "pg") }, &["sh", "-c", "exec postgres"]);
        let warnings = protect_databases(&bed.view(), &mut spec);
        assert_eq!(warnings.len(), usize::from(spec.task.container.mounts[0].read_only));
        !warnings.is_empty()
    };
    assert!(is_protected(&mut bed, "db") && is_protected(&mut bed, "restore"));
    bed.update(db, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    assert!(!is_protected(&mut bed, "db"));
}

#[test]
fn a_database_does_not_start_on_files_to_which_another_service_writes() {
    let mut bed = Testbed::new(1);
    bed.create(1, with_volume("reports", "pg"));
    assert!(refusal(&bed, &postgres("db")).starts_with("db and reports would both write to pg"));
}
