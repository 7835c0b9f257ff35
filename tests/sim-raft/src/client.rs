//! Simulated clients, which send one request at a time and retry with the same idempotency key
//! after a timeout.

use std::sync::Arc;
use std::time::Duration;

use cluster_raft::Timing;
use cluster_raft::types::Command;
use cluster_seeds::SeededRng;
use cluster_state::View;
use cluster_types::{Author, Change, Entry, EntryMode, Object, ObjectKey, RequestId, Service, ServiceMode, ServiceSpec, Timestamp};
use openraft::ReadPolicy;
use openraft::errors::{ClientWriteError, RaftError};

use crate::fault::Class;
use crate::members;
use crate::platform::{now, sleep, timeout};
use crate::world::World;

/// The maximum number of services.
const MAX_SERVICES: u64 = 8;
/// The maximum number of attempts for one request.
const MAX_ATTEMPTS: u32 = 20;
const HOUR_MS: u64 = 3_600_000;

/// Sends random reads and writes until fault injection ends.
pub(crate) async fn run(world: Arc<World>) {
    loop {
        let pause = world.chance(|chance| chance.millis(1..=150));
        sleep(pause).await;
        if world.lock().conditions.is_fair {
            return;
        }
        if world.chance(|chance| chance.percent(15)) {
            read(&world).await;
        } else {
            write(&world).await;
        }
    }
}

/// Sends one write, with retries. Returns whether it was acknowledged.
pub(crate) async fn write(world: &World) -> bool {
    let Some((_, process)) = random_manager(world) else { return false };
    let view = process.publisher.view();
    let (entry, jumped) = world.chance(|chance| random_entry(&view, chance));
    if jumped {
        world.fired(Class::ClockJump);
    }
    let Ok(command) = Command::encode(&entry) else { return false };
    let mut named = None;
    for _ in 0..MAX_ATTEMPTS {
        match send_write(world, named.take(), &command, entry.request).await {
            AttemptResult::Done => return true,
            AttemptResult::Retry(other) => named = other,
        }
        let pause = world.chance(|chance| chance.millis(5..=200));
        sleep(pause).await;
    }
    false
}

enum AttemptResult {
    Done,
    /// The client should retry, at the given manager if one is known.
    Retry(Option<u64>),
}

async fn send_write(world: &World, named: Option<u64>, command: &Command, request: RequestId) -> AttemptResult {
    let manager = named.unwrap_or_else(|| world.chance(|chance| chance.within(1..=world.managers)));
    let Some((raft, process)) = world.running(manager) else { return AttemptResult::Retry(None) };
    let written = timeout(Timing::default().propose, raft.client_write(command.clone())).await;
    if !process.is_alive() {
        return AttemptResult::Retry(None);
    }
    match written {
        Some(Ok(written)) => {
            world.acknowledged(written.log_id, request, &members::quorums(&raft));
            AttemptResult::Done
        }
        Some(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward) | ClientWriteError::LogEntryDiscarded(forward)))) => {
            AttemptResult::Retry(forward.leader_id)
        }
        Some(Err(_)) | None => AttemptResult::Retry(None),
    }
}

/// Performs a linearizable read, which the manager confirms with a quorum.
async fn read(world: &World) {
    let Some((raft, process)) = random_manager(world) else { return };
    let before = world.lock().checks.acknowledged;
    let confirmed = timeout(Duration::from_secs(2), raft.ensure_linearizable(ReadPolicy::ReadIndex)).await;
    if matches!(confirmed, Some(Ok(_))) && process.is_alive() {
        let inner = &mut *world.lock();
        inner.reads += 1;
        let found = inner.checks.read(process.id, before);
        inner.record(found);
    }
}

fn random_manager(world: &World) -> Option<(crate::manager::Raft, crate::manager::Process)> {
    let id = world.chance(|chance| chance.within(1..=world.managers));
    world.running(id)
}

/// Returns a random entry that suits the current state, and whether the client's clock jumped.
fn random_entry(view: &View, chance: &mut SeededRng) -> (Entry, bool) {
    let name = format!("service-{}", chance.below(MAX_SERVICES));
    let change = match view.service_by_name(&name) {
        None => Change::Create(Object::Service(Arc::new(Service::new(chance.id(), spec(&name, chance), Author::default())))),
        Some(service) if chance.percent(10) => Change::Remove { key: ObjectKey::Service(service.id), expect: Some(service.meta.version) },
        Some(service) => {
            let mut next = Service::clone(service);
            edit(Arc::make_mut(&mut next.spec), chance);
            Change::Update { object: Object::Service(Arc::new(next)), expect: service.meta.version }
        }
    };
    let jumped = chance.percent(3);
    let millis = u64::try_from(now().as_millis()).unwrap_or_default();
    // The normal time is offset by an hour, so that a jump can also go backward.
    let at = Timestamp(millis + if jumped { chance.below(2 * HOUR_MS) } else { HOUR_MS });
    let entry = Entry { request: chance.id(), at, mode: EntryMode::Atomic, changes: vec![change] };
    (entry, jumped)
}

fn spec(name: &str, chance: &mut SeededRng) -> ServiceSpec {
    let mut spec = ServiceSpec { name: name.to_owned(), ..ServiceSpec::default() };
    edit(&mut spec, chance);
    spec
}

/// Changes the scale or the image, or occasionally adds a large label so that log segments fill
/// quickly.
fn edit(spec: &mut ServiceSpec, chance: &mut SeededRng) {
    match chance.below(10) {
        0..=4 => spec.mode = ServiceMode::Replicated { replicas: chance.below(50) },
        5..=7 => spec.task.container.image = format!("web:{}", chance.below(100)),
        _ => {
            let length = usize::try_from(chance.within(1..=1_500)).unwrap_or(1);
            spec.labels.insert("note".to_owned(), "x".repeat(length));
        }
    }
}
