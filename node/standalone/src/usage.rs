//! Summarizes what standalone containers use, for the scheduler. Each change to the summary is
//! written to the Raft log, so it contains only what affects the placement of tasks.

use std::sync::Arc;

use cluster_types::{PublishedPort, Reservation, StandalonePort, StandaloneUsage};

use crate::{ANONYMOUS_VOLUME_LABEL, Container, Volume};

/// Returns the usage of a host's standalone containers and volumes. A container that waits for its
/// restart counts as running.
pub(crate) fn summarize<'a>(
    containers: impl Iterator<Item = Arc<Container>>,
    volumes: impl Iterator<Item = &'a Volume>,
) -> StandaloneUsage {
    let named = volumes.filter(|volume| !volume.labels.contains_key(ANONYMOUS_VOLUME_LABEL));
    let mut usage = StandaloneUsage { volumes: named.map(|volume| volume.name.clone()).collect(), ..StandaloneUsage::default() };
    for container in containers.filter(|container| container.state.phase.is_up()) {
        let Reservation { nano_cpus, memory } = reservation(&container);
        usage.reserved.nano_cpus = usage.reserved.nano_cpus.saturating_add(nano_cpus);
        usage.reserved.memory = usage.reserved.memory.saturating_add(memory);
        let held = |port: &PublishedPort| StandalonePort {
            port: port.published,
            protocol: port.protocol,
            address: port.address,
            container: container.desired.name.clone(),
        };
        usage.ports.extend(container.desired.ports.iter().chain(&container.state.ports).filter(|port| port.published != 0).map(held));
    }
    usage
}

/// Returns the resources to set aside for a container. As in Kubernetes, a limit takes the place of
/// a missing reservation.
fn reservation(container: &Container) -> Reservation {
    let (limits, soft_limit) = (container.desired.spec.limits, container.desired.standalone.memory_reservation);
    Reservation { nano_cpus: limits.nano_cpus, memory: if soft_limit > 0 { soft_limit } else { limits.memory } }
}

#[cfg(test)]
mod tests {
    use cluster_types::{Protocol, PublishMode, TaskId};

    use super::*;
    use crate::{Phase, StandaloneSpec, State};

    fn container(phase: Phase, edit: impl FnOnce(&mut Container)) -> Arc<Container> {
        let (desired, state) =
            (StandaloneSpec { name: "web".to_owned(), ..StandaloneSpec::default() }, State { phase, ..State::default() });
        let mut container = Container { task: TaskId::from_bits(1), id: String::new(), created_ns: 0, desired, state, is_task: false };
        edit(&mut container);
        Arc::new(container)
    }

    fn port(published: u16) -> PublishedPort {
        PublishedPort { target: 80, published, protocol: Protocol::Tcp, mode: PublishMode::Host, address: None }
    }

    #[test]
    fn stopped_or_unlimited_containers_and_anonymous_volumes_are_not_reported() {
        let stopped = container(Phase::Exited, |it| (it.desired.ports, it.desired.spec.limits.memory) = (vec![port(80)], 100));
        let containers = [stopped, container(Phase::Running, |_| ())];
        assert!(summarize(containers.into_iter(), [Volume::default().anonymous()].iter()).is_empty());
    }

    #[test]
    fn ports_reservations_limits_and_named_volumes_are_reported() {
        let containers = [
            container(Phase::Running, |it| (it.desired.ports, it.state.ports) = (vec![port(0), port(80)], vec![port(30_000), port(80)])),
            container(Phase::Restarting, |it| (it.desired.ports, it.desired.spec.limits.memory) = (vec![port(81)], 100)),
            container(Phase::Paused, |it| (it.desired.standalone.memory_reservation, it.desired.spec.limits.memory) = (10, 500)),
            container(Phase::Running, |it| it.desired.spec.limits.nano_cpus = 7),
        ];
        let usage = summarize(containers.into_iter(), [Volume { name: "data".to_owned(), ..Volume::default() }].iter());
        assert_eq!(usage.ports.iter().map(|port| port.port).collect::<Vec<_>>(), [80, 81, 30_000]);
        assert_eq!((usage.reserved, usage.volumes), (Reservation { nano_cpus: 7, memory: 110 }, ["data".to_owned()].into()));
    }
}
