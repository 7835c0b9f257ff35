//! Tests of sidecars and fixed addresses on the simulated cluster.

use std::sync::Arc;

use cluster_types::*;

use crate::testbed::{Testbed, attachment, service_id, spec};

fn sidecar(name: &str, replicas: u64, of: &str) -> ServiceSpec {
    let mut spec = spec(name, replicas);
    spec.task.network = NetworkMode::Service(of.to_owned());
    spec
}

/// Returns each running sidecar task with its network parent.
fn pairs(bed: &Testbed, sidecar: ServiceId) -> Vec<(Arc<Task>, Arc<Task>)> {
    let view = bed.view();
    let runs = bed.wanted(sidecar).into_iter().filter(|task| task.status.state == TaskState::Running);
    runs.map(|task| (Arc::clone(&task), Arc::clone(view.task(task.network_parent.unwrap()).unwrap()))).collect()
}

fn all_together(bed: &Testbed, sidecar: ServiceId, count: usize) {
    let pairs = pairs(bed, sidecar);
    assert_eq!(pairs.len(), count, "{:?}", bed.wanted(sidecar));
    for (task, other) in pairs {
        assert_eq!((task.node, task.slot, other.status.state), (other.node, other.slot, TaskState::Running));
        assert!(other.should_run() && task.addresses.is_empty());
    }
}

#[test]
fn a_sidecar_is_placed_with_its_network_parent_and_follows_its_replacement() {
    let mut bed = Testbed::new(4);
    // The sidecar may be created first, and none of its tasks starts early.
    let app = bed.create(2, sidecar("app", 3, "vpn"));
    bed.settle();
    assert!(
        bed.wanted(app).iter().all(|task| task.unschedulable_reason() == Some("shares the network of service vpn, which does not exist"))
    );
    let vpn = bed.create(1, spec("vpn", 3));
    bed.settle();
    all_together(&bed, app, 3);
    // When a parent crashes, its sidecar follows the replacement.
    let crashed = bed.wanted(vpn)[1].id;
    bed.end(crashed, TaskState::Failed);
    bed.settle();
    all_together(&bed, app, 3);
    assert!(pairs(&bed, app).iter().all(|(_, other)| other.id != crashed));
    // Sidecars also follow during an update in either order, and when a node is drained or lost.
    bed.update(vpn, |spec| (spec.task.force_update, spec.update.order) = (1, UpdateOrder::StartFirst));
    bed.settle();
    all_together(&bed, app, 3);
    bed.update_node(1, |node| node.availability = Availability::Drain);
    bed.settle();
    all_together(&bed, app, 3);
    bed.set_node(2, NodeState::Down);
    bed.settle();
    all_together(&bed, app, 3);
}

#[test]
fn an_updated_sidecar_keeps_its_parent_and_never_overlaps_its_replacement() {
    let mut bed = Testbed::new(2);
    let (_, app) = (bed.create(1, spec("vpn", 2)), bed.create(2, sidecar("app", 2, "vpn")));
    bed.settle();
    let before: Vec<TaskId> = pairs(&bed, app).iter().map(|(_, other)| other.id).collect();
    bed.update(app, |spec| (spec.task.container.image, spec.update.order) = ("web:2".to_owned(), UpdateOrder::StartFirst));
    bed.settle_checked(|bed| {
        let network_parent: Vec<TaskId> = pairs(bed, app).iter().map(|(_, other)| other.id).collect();
        assert!(network_parent.len() <= 1 || network_parent[0] != network_parent[1], "two tasks would bind the same ports");
    });
    assert_eq!(pairs(&bed, app).iter().map(|(_, other)| other.id).collect::<Vec<_>>(), before);
    let message = bed.view().service(app).unwrap().update.clone().unwrap().message;
    assert!(message.contains("old and new tasks would bind the same ports in the network of service vpn"), "{message}");
}

#[test]
fn global_sidecars_run_on_every_node_of_the_parent_service() {
    let mut bed = Testbed::new(3);
    let vpn = ServiceSpec { mode: ServiceMode::Global, ..spec("vpn", 0) };
    let app = ServiceSpec { mode: ServiceMode::Global, ..sidecar("app", 0, "vpn") };
    let (_, app) = (bed.create(1, vpn), bed.create(2, app));
    bed.settle();
    all_together(&bed, app, 3);
}

#[test]
fn an_unschedulable_sidecar_reports_the_reason() {
    let mut bed = Testbed::new(2);
    let vpn = bed.create(1, spec("vpn", 1));
    let app = bed.create(2, sidecar("app", 2, "vpn"));
    bed.settle();
    let why = |bed: &Testbed| bed.wanted(app).iter().filter_map(|task| task.unschedulable_reason().map(str::to_owned)).next();
    assert_eq!(why(&bed).unwrap(), "service vpn has no replica 2 to share a network with: scale it to 2");
    bed.update(vpn, |spec| spec.task.network = NetworkMode::Host);
    bed.settle();
    assert_eq!(why(&bed).unwrap(), "service vpn uses host networking: use --network host for this service too");
    assert!(pairs(&bed, app).is_empty(), "sharing a service's network never grants host networking");
}

#[test]
fn a_service_gets_its_requested_address_regardless_of_creation_order() {
    let mut bed = Testbed::new(3);
    let net = bed.create_network(1, "10.77.0.0/24");
    let wishes = |address: Option<[u8; 4]>| vec![NetworkAttachment { address: address.map(Into::into), ..attachment(net) }];
    let attached = |name: &str, address| {
        let mut spec = spec(name, 4);
        spec.task.networks = wishes(address);
        spec
    };
    // The services are created together. Those without a fixed address must not take one that
    // another service requests.
    for number in 1..=14 {
        bed.create(number, attached(&format!("any-{number}"), None));
    }
    let dns = bed.create(20, attached("dns", Some([10, 77, 0, 5])));
    bed.settle();
    let endpoint = |bed: &Testbed| bed.view().service(dns).unwrap().endpoint.clone();
    assert_eq!((endpoint(&bed).vips[&net].octets(), endpoint(&bed).error), ([10, 77, 0, 5], None));
    // The service requests an address that is in use. It keeps its old address and reports an
    // error.
    let taken = bed.view().service(service_id(3)).unwrap().endpoint.vips[&net];
    bed.update(dns, |spec| spec.task.networks = wishes(Some(taken.octets())));
    bed.pass();
    assert_eq!(endpoint(&bed).vips[&net].octets(), [10, 77, 0, 5]);
    assert!(endpoint(&bed).error.unwrap().contains(&format!("address {taken} in network")));
    bed.remove(ObjectKey::Service(service_id(3)));
    bed.settle();
    assert_eq!((endpoint(&bed).vips[&net], endpoint(&bed).error), (taken, None));
}
