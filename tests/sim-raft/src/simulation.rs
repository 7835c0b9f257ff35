//! Runs one seed: starts a Raft group, injects faults, and checks that the group converges
//! afterwards.

use std::sync::Arc;
use std::time::Duration;

use cluster_seeds::{Config, Report, Row};

use crate::fault::Class;
use crate::platform::{now, sleep, spawn};
use crate::world::World;
use crate::{client, faults, manager, members};

/// The number of concurrent clients.
const CLIENTS: u64 = 4;
/// The virtual time within which the group must converge after the last fault. It covers a restart
/// delay of 4 s, a slow sync and elections.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The virtual time between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs one seed and returns its report.
pub(crate) fn run(seed: u64, config: Config) -> Report {
    let world = World::new(seed, config.aloud);
    let (millis, healed_in) = crate::platform::run(seed, simulate(world.clone(), Duration::from_secs(config.seconds)), || world.clear());
    let inner = world.lock();
    Report {
        simulator: crate::SIMULATOR.name,
        seed,
        end: format!("virtual second {}", millis / 1_000),
        rows: vec![
            Row::sum("virtual minutes", millis).per(60_000),
            Row::sum("entries", inner.checks.entries()),
            Row::sum("acknowledged writes", inner.acknowledgements),
            Row::sum("confirmed reads", inner.reads),
            Row::sum("terms with a leader", inner.checks.terms()),
            // openraft allows two managers to be elected in one term.
            Row::sum("terms with two elected", inner.checks.shared_terms()),
            Row::sum("bytes lost at power-off", inner.lost_bytes()),
            Row::maximum("longest recovery, ms", healed_in),
        ],
        faults: Row::faults(Class::WORDS, &inner.fired),
        violation: inner.violation.clone(),
        trace: inner.trace.clone(),
    }
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

async fn simulate(world: Arc<World>, span: Duration) -> (u64, u64) {
    (1..=world.managers).for_each(|id| spawn(faults::supervise(world.clone(), id)));
    begin(&world, world.managers).await;
    (0..CLIENTS).for_each(|_| spawn(client::run(world.clone())));
    spawn(members::run(world.clone()));
    spawn(faults::run(world.clone()));
    while now() < span && world.lock().violation.is_none() {
        sleep(POLL_INTERVAL).await;
    }
    let ends = now();
    if world.lock().violation.is_none() {
        end_all_faults(&world);
        converge(&world, ends + CONVERGENCE_TIMEOUT).await;
    }
    (millis(now()), millis(now() - ends))
}

/// Initializes the group and waits for the first leader.
pub(crate) async fn begin(world: &World, voters: u64) {
    while world.leader().is_none() && world.lock().violation.is_none() {
        if let Some((raft, _)) = world.running(1) {
            manager::initialize(&raft, voters).await;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn end_all_faults(world: &World) {
    world.log("the faults end");
    world.lock().conditions.end_all_faults();
    // Cancel the crashes that are scheduled but have not occurred yet.
    (1..=world.managers).for_each(|id| world.disk(id).cancel_crash());
}

/// Waits until a write succeeds and all managers have applied every entry.
async fn converge(world: &World, deadline: Duration) {
    let mut wrote = false;
    while world.lock().violation.is_none() {
        wrote = wrote || client::write(world).await;
        if wrote && has_converged(world) {
            return;
        }
        if now() > deadline {
            let alive: Vec<u64> = world.alive().iter().map(|(_, process)| process.id).collect();
            let text =
                format!("{:?} after the last fault: write {wrote}, managers {alive:?}, {}", CONVERGENCE_TIMEOUT, describe_progress(world));
            world.violated("healed", text);
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn describe_progress(world: &World) -> String {
    let ids = world.ids();
    let checks = &world.lock().checks;
    let applied: Vec<u64> = ids.iter().map(|id| checks.index_of(*id)).collect();
    format!("applied {applied:?}, acknowledged {}", checks.acknowledged)
}

/// Returns whether all managers are running, and all voters agree on the leader and have applied
/// the same entries. [`crate::checks`] then guarantees that they have the same state.
fn has_converged(world: &World) -> bool {
    use openraft::async_runtime::WatchReceiver;
    let alive = world.alive();
    let Some((leader, leading)) = world.leader() else { return false };
    let voters = members::voters(&leader);
    let voting: Vec<_> = alive.iter().filter(|(_, process)| voters.contains(&process.id)).collect();
    let checks = &world.lock().checks;
    let applied = checks.index_of(leading.id);
    alive.len() as u64 == world.managers
        && voting.len() == voters.len()
        && applied >= checks.acknowledged
        && voting.iter().all(|(raft, process)| {
            raft.metrics().borrow_watched().current_leader == Some(leading.id) && checks.index_of(process.id) == applied
        })
}
