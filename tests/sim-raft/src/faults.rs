//! Fault injection: which faults occur, when, and for how long.

use std::sync::Arc;
use std::time::Duration;

use crate::disk::CrashKind;
use crate::fault::Class;
use crate::platform::{sleep, spawn};
use crate::world::World;
use crate::{manager, members};

/// Injects random faults until fault injection ends.
pub(crate) async fn run(world: Arc<World>) {
    loop {
        // Short pauses make faults overlap, and long ones let the group recover.
        let pause = world.chance(|chance| if chance.percent(50) { chance.millis(1..=300) } else { chance.millis(300..=4_000) });
        sleep(pause).await;
        if world.lock().conditions.is_fair {
            return;
        }
        inject_fault(&world);
    }
}

fn inject_fault(world: &Arc<World>) {
    let manager = world.chance(|chance| chance.within(1..=world.managers));
    let leader = world.leader().map(|(_, process)| world.machine_of(process.id));
    let target = if world.chance(|chance| chance.percent(40)) { leader.unwrap_or(manager) } else { manager };
    match world.chance(|chance| chance.below(20)) {
        0..=2 => degrade_network(world),
        3 | 4 => cut(world, target),
        5 | 6 => partition(world, target),
        7 | 8 => leader.into_iter().for_each(|leader| crash(world, leader, Class::LeaderKill)),
        9 => crash(world, manager, Class::Kill),
        10 | 11 => crash(world, target, Class::PowerCut),
        12 => blackout(world),
        13 | 14 => schedule_crash(world, target, Class::KillInWrite),
        15 | 16 => schedule_crash(world, target, Class::PowerCutInWrite),
        17 | 18 => slow_disk(world, target),
        _ => transfer(world),
    }
}

/// Undoes a fault after a random time, unless all faults have ended by then.
fn undo_later(world: &Arc<World>, most: u64, undo: impl FnOnce(&Arc<World>) + Send + 'static) {
    let world = world.clone();
    let span = world.chance(|chance| chance.millis(100..=most));
    spawn(async move {
        sleep(span).await;
        if !world.lock().conditions.is_fair {
            undo(&world);
        }
    });
}

fn degrade_network(world: &Arc<World>) {
    let (kind, strength) = world.chance(|chance| (chance.below(3), chance.within(5..=60)));
    world.log(&format!("storm {kind} of {strength}"));
    let conditions = &mut world.lock().conditions;
    match kind {
        0 => conditions.loss = strength,
        1 => conditions.doubled = strength,
        _ => conditions.late = strength * 10,
    }
    restore_network_later(world, kind);
}

fn restore_network_later(world: &Arc<World>, kind: u64) {
    // The caller holds the world's lock, so the delay is drawn inside the task.
    let world = world.clone();
    spawn(async move {
        let span = world.chance(|chance| chance.millis(300..=5_000));
        sleep(span).await;
        let conditions = &mut world.lock().conditions;
        match kind {
            0 => conditions.loss = 0,
            1 => conditions.doubled = 0,
            _ => conditions.late = 0,
        }
    });
}

/// Drops a manager's incoming or outgoing messages, for one peer or for all.
fn cut(world: &Arc<World>, manager: u64) {
    let others = others(world, manager);
    let one = world.chance(|chance| if chance.percent(50) { chance.pick(&others).map(|other| vec![other]) } else { None });
    let hears = world.chance(|chance| chance.percent(50));
    let ways = one.unwrap_or(others).into_iter().map(|other| if hears { (other, manager) } else { (manager, other) }).collect();
    cut_links(world, Class::OneWayCut, ways, 5_000);
}

/// Isolates a random set of managers from the rest, in both directions.
fn partition(world: &Arc<World>, manager: u64) {
    let others = others(world, manager);
    let mut inside = vec![manager];
    inside.extend(others.into_iter().filter(|_| world.chance(|chance| chance.percent(30))));
    let all = 1..=world.managers;
    let across = |from: u64, to: u64| inside.contains(&from) != inside.contains(&to);
    let ways = all.clone().flat_map(|from| all.clone().map(move |to| (from, to))).filter(|(from, to)| across(*from, *to)).collect();
    cut_links(world, Class::Partition, ways, 6_000);
}

fn others(world: &World, manager: u64) -> Vec<u64> {
    (1..=world.managers).filter(|other| *other != manager).collect()
}

fn cut_links(world: &Arc<World>, class: Class, ways: Vec<(u64, u64)>, most: u64) {
    world.log(&format!("{}: {ways:?}", class.word()));
    world.fired(class);
    world.lock().conditions.cut(&ways);
    undo_later(world, most, move |world| world.lock().conditions.restore(&ways));
}

fn crash(world: &Arc<World>, manager: u64, class: Class) {
    if world.running(manager).is_none() {
        return;
    }
    world.fired(class);
    world.crash(manager, if class == Class::PowerCut { CrashKind::PowerCut } else { CrashKind::Kill });
}

fn blackout(world: &Arc<World>) {
    world.fired(Class::Blackout);
    (1..=world.managers).for_each(|manager| world.crash(manager, CrashKind::PowerCut));
}

fn schedule_crash(world: &Arc<World>, manager: u64, class: Class) {
    let operation = world.chance(|chance| u32::try_from(chance.below(8)).unwrap_or(0));
    world.log(&format!("{} of manager {manager} at operation {operation}", class.word()));
    world.disk(manager).schedule_crash(operation, if class == Class::KillInWrite { CrashKind::Kill } else { CrashKind::PowerCut });
    world.fired(class);
}

fn slow_disk(world: &Arc<World>, manager: u64) {
    let most = world.chance(|chance| chance.within(50..=1_500));
    world.log(&format!("the disk of manager {manager} takes up to {most} ms"));
    world.fired(Class::SlowDisk);
    world.lock().conditions.slow.insert(manager, most);
    undo_later(world, 5_000, move |world| _ = world.lock().conditions.slow.remove(&manager));
}

fn transfer(world: &Arc<World>) {
    let Some((raft, leader)) = world.leader() else { return };
    let world = world.clone();
    spawn(async move {
        if members::transfer_leadership(&world, &raft, leader.id).await {
            world.fired(Class::Transfer);
        }
    });
}

/// Restarts a crashed manager after a random delay, and checks that a running manager's Raft has
/// not stopped.
pub(crate) async fn supervise(world: Arc<World>, id: u64) {
    loop {
        sleep(Duration::from_millis(10)).await;
        if let Some((raft, process)) = world.running(id) {
            check_running(&world, &raft, &process);
            continue;
        }
        let pause = world.chance(|chance| if chance.percent(50) { chance.millis(1..=100) } else { chance.millis(100..=4_000) });
        sleep(pause).await;
        if let Some((raft_id, disk)) = world.start(id) {
            manager::start(world.clone(), raft_id, disk).await;
            world.start_ended(id);
        }
    }
}

fn check_running(world: &World, raft: &manager::Raft, process: &manager::Process) {
    use openraft::async_runtime::WatchReceiver;
    let metrics = raft.metrics();
    let stopped = metrics.borrow_watched().running_state.as_ref().err().map(ToString::to_string);
    if let Some(why) = stopped
        && process.is_alive()
    {
        world.violated("raft", format!("manager {} has stopped: {why}", process.id));
    }
}
