//! Tests that the scheduler respects the ports, resources and volumes of standalone containers.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::*;

use super::{Subject, never_fits, why};
use crate::testbed::{Testbed, host_port, ingress_port, node_id, spec};

fn report(bed: &mut Testbed, node: u128, edit: impl FnOnce(&mut StandaloneUsage)) {
    let mut description = bed.view().node(node_id(node)).unwrap().description.clone();
    edit(&mut description.standalone);
    bed.apply(vec![Change::Node(node_id(node), NodeStep::Describe(description))]);
    bed.settle();
}

fn publish(bed: &mut Testbed, node: u128, port: u16) {
    report(bed, node, |usage| {
        usage.ports.extend([StandalonePort { port, protocol: Protocol::Tcp, address: None, container: "old".to_owned() }])
    });
}

fn create(bed: &mut Testbed, number: u128, replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) -> ServiceId {
    let mut spec = spec(&format!("s{number}"), replicas);
    edit(&mut spec);
    let id = bed.create(number, spec);
    bed.settle();
    id
}

fn mount(spec: &mut ServiceSpec, name: &str) {
    let volume = VolumeMount { name: name.to_owned(), ..VolumeMount::default() };
    spec.task.container.mounts =
        vec![Mount { kind: MountKind::Volume(volume), target: "/data".to_owned(), read_only: false, sharing: Default::default() }];
}

fn reason(bed: &Testbed, service: ServiceId) -> String {
    bed.wanted(service).iter().find_map(|task| task.status.error.clone()).unwrap()
}

#[test]
fn a_task_waits_for_the_host_port_of_a_standalone_container() {
    let mut bed = Testbed::new(2);
    publish(&mut bed, 1, 80);
    let web = create(&mut bed, 1, 2, |spec| spec.ports = vec![host_port(80)]);
    assert_eq!(bed.running(web), BTreeMap::from([(2, 1)]));
    assert!(reason(&bed, web).contains("node-1 already has port 80/tcp in use by the standalone container old"));
    assert!(why(&bed.view(), bed.now, Subject::Service(web)).unwrap().remedies.contains(&"run `docker stop old` on node-1".to_owned()));
    report(&mut bed, 1, |usage| usage.ports.clear());
    assert_eq!(bed.running(web), BTreeMap::from([(1, 1), (2, 1)]));
}

#[test]
fn an_automatic_ingress_port_is_free_on_all_nodes() {
    let mut bed = Testbed::new(2);
    publish(&mut bed, 2, 30_000);
    let web = create(&mut bed, 1, 1, |spec| spec.ports = vec![ingress_port(0)]);
    assert_eq!(bed.view().service(web).unwrap().endpoint.ports[0].published, 30_001);
}

#[test]
fn the_resources_of_standalone_containers_hold_back_new_tasks_but_evict_none() {
    let mut bed = Testbed::new(1);
    let reserve = |spec: &mut ServiceSpec| spec.task.reservation.memory = 2 << 30;
    let running = create(&mut bed, 1, 1, reserve);
    report(&mut bed, 1, |usage| usage.reserved = Reservation { nano_cpus: 3_500_000_000, memory: 7 << 30 });
    let (memory, cpu) = (create(&mut bed, 2, 1, reserve), create(&mut bed, 3, 1, |spec| spec.task.reservation.nano_cpus = 1_000_000_000));
    let unreserved = create(&mut bed, 4, 1, |_| ());
    assert_eq!([running, memory, cpu, unreserved].map(|service| bed.running(service).len()), [1, 0, 0, 1]);
    assert!(reason(&bed, memory).ends_with("memory (2 GiB requested, 0 B free, 7 GiB set aside for standalone containers)"));
    assert!(reason(&bed, cpu).ends_with("CPU (1 requested, 0.5 free, 3.5 set aside for standalone containers)"));
    assert_eq!(never_fits(&bed.view(), &bed.view().service(memory).unwrap().spec), None, "the containers may stop");
    report(&mut bed, 1, |usage| usage.reserved = Reservation::default());
    assert_eq!([memory, cpu].map(|service| bed.running(service).len()), [1, 1]);
}

#[test]
fn a_task_returns_to_its_data_although_standalone_containers_claim_the_memory() {
    let mut bed = Testbed::new(1);
    let db = create(&mut bed, 1, 1, |spec| {
        mount(spec, "data");
        spec.task.reservation.memory = 2 << 30;
    });
    report(&mut bed, 1, |usage| usage.reserved.memory = 8 << 30);
    bed.end(bed.wanted(db)[0].id, TaskState::Failed);
    bed.settle();
    assert_eq!(bed.running(db), BTreeMap::from([(1, 1)]));
}

#[test]
fn a_service_takes_over_the_volume_of_standalone_containers_on_their_node() {
    let mut bed = Testbed::new(3);
    report(&mut bed, 3, |usage| usage.volumes = ["data", "declared", "cache"].map(str::to_owned).into());
    let content = NamedContent::Volume(Volume::default());
    let (id, name) = (NamedId::from_bits(1), "declared".to_owned());
    let declared = Named { meta: Meta::default(), id, name, labels: BTreeMap::new(), author: Author::default(), content };
    bed.apply(vec![Change::Create(Object::Named(Arc::new(declared)))]);
    for (number, name) in [(1, "data"), (2, "declared")] {
        let service = create(&mut bed, number, 1, |spec| mount(spec, name));
        assert_eq!(bed.running(service), BTreeMap::from([(3, 1)]), "{name}");
    }
    let global = create(&mut bed, 3, 1, |spec| {
        mount(spec, "cache");
        spec.mode = ServiceMode::Global;
    });
    assert_eq!(bed.running(global).len(), 3);
}

#[test]
fn a_task_does_not_start_empty_if_it_cannot_run_where_the_standalone_volume_is() {
    let mut bed = Testbed::new(2);
    report(&mut bed, 2, |usage| usage.volumes = ["data".to_owned()].into());
    bed.set_node(2, NodeState::Down);
    let db = create(&mut bed, 1, 1, |spec| mount(spec, "data"));
    assert!(reason(&bed, db).starts_with("volume data was created for standalone containers on node-2, which is down; "));
    report(&mut bed, 2, |usage| usage.volumes.clear());
    assert_eq!(bed.running(db), BTreeMap::from([(1, 1)]));
}
