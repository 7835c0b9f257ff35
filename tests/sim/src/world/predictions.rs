//! Compares what `what-if lose` predicts with what happens when the simulated host loses power.

use cluster_decide::predictions::what_if::{Layout, Scenario, predict};
use cluster_seeds::{Config, SeededRng};
use cluster_types::{Mount, MountKind, NodeLossPolicy, ServiceMode, ServiceSpec, VolumeMount};

use super::World;
use super::incidents::spec;
use crate::client::{Client, Operation};
use crate::fault::Class;

fn random_service(number: usize, chance: &mut SeededRng) -> ServiceSpec {
    let mut spec = spec(&format!("service-{number}"), "good:1", ServiceMode::Replicated { replicas: chance.within(1..=6) });
    spec.task.reservation.nano_cpus = chance.below(4) * 500_000_000;
    match chance.below(7) {
        0 => spec.mode = ServiceMode::Global,
        1 => spec.task.placement.max_per_node = 1,
        2 => spec.task.placement.constraints.extend("node.role==worker".parse()),
        3 => spec.task.on_node_lost = NodeLossPolicy::Keep,
        4 => {
            let kind = MountKind::Volume(VolumeMount { name: format!("data-{number}"), ..VolumeMount::default() });
            spec.task.container.mounts.push(Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() });
            spec.mode = ServiceMode::Replicated { replicas: 1 };
        }
        _ => {}
    }
    spec
}

#[test]
fn the_loss_of_a_host_has_the_predicted_outcome() {
    let (mut moved, mut stranded, mut volumes) = (0, 0, 0);
    for seed in 1..=20 {
        let mut chance = SeededRng::new(seed, 2);
        let hosts = 4 + chance.index(3);
        let mut world = World::with_size(seed, Config::default(), (3, hosts), SeededRng::new(seed, 3));
        world.clients.push_mut(Client::new(0, 3)).is_idle = true;
        world.pass_time(5_000);
        (0..6).for_each(|number| world.request(Operation::Create(Box::new(random_service(number, &mut chance)))));
        world.pass_time(20_000);

        let (lost, view) = (chance.index(hosts), world.newest().state.view());
        let prediction = predict(&view, view.time(), &Scenario { lost: [world.node(lost)].into(), ..Scenario::default() }).unwrap();
        world.lose_power(lost, 3_600_000, Class::NodeLoss);
        world.pass_time(90_000);

        let view = world.newest().state.view();
        assert!(prediction.settles && prediction.services.len() == 6 && world.context.watch.violation.is_none(), "seed {seed}");
        for (name, [before, after]) in &prediction.services {
            assert_eq!(*after, Layout::of(&view, view.service_by_name(name).unwrap()), "seed {seed}, {name}");
            moved += usize::from(after.placed.iter().any(|(host, count)| before.placed.get(host) < Some(count)));
            stranded += usize::from(before.waiting.is_empty() && !after.waiting.is_empty());
        }
        volumes += prediction.volumes.len();
    }
    assert!(moved > 0 && stranded > 0 && volumes > 0, "the scenarios must cover each kind of outcome");
}
