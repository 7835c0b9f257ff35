//! Freezes a container that has had no connection for some time, and is not computing.
//!
//! The kernel accepts connections for a frozen process. Each one is also recorded in a socket that is
//! never emptied between the last check for open connections and the freeze, so a connection either
//! prevents the sleep or ends it.

mod connections;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster_types::CheckKind;
use tokio::sync::watch;
use tokio::time::Instant;

use self::connections::Arrivals;
use super::Shared;
use super::container::Container;
use crate::shim::message::{Reply, Request, ShimOperation};

/// The shortest and the longest interval between two checks for activity.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(15));
/// The longest time for which the CPU usage is measured before a sleep, and the share of a core that counts as work.
const CPU_SAMPLE: Duration = Duration::from_secs(1);
const BUSY_SHARE: f64 = 0.02;
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// What other operations know about a container's sleep.
#[derive(Debug, Default)]
pub(super) struct SleepState {
    /// The number of [`Awake`] guards.
    holders: watch::Sender<usize>,
    is_asleep: watch::Sender<bool>,
    /// Whether the last probe of each kind has passed.
    passed: [AtomicBool; 2],
}

/// Keeps a container awake. It has been thawed once its `probing` lock can be taken.
#[derive(Debug)]
pub(super) struct Awake(watch::Sender<usize>);

impl SleepState {
    pub(super) fn keep_awake(&self) -> Awake {
        self.end();
        Awake(self.holders.clone())
    }

    /// Wakes the container for good.
    pub(super) fn end(&self) {
        self.holders.send_modify(|count| *count += 1);
    }

    pub(super) fn is_asleep(&self) -> bool {
        *self.is_asleep.borrow()
    }

    pub(super) async fn wait_until_asleep(&self) {
        let _ = self.is_asleep.subscribe().wait_for(|is_asleep| *is_asleep).await;
    }

    pub(super) fn record_probe(&self, check: CheckKind, has_passed: bool) {
        self.passed[check as usize].store(has_passed, SeqCst);
    }
}

impl Drop for Awake {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Lets a running container sleep whenever it is idle, if its spec asks for that.
pub(super) fn watch(shared: &Arc<Shared>, container: &Arc<Container>) {
    let Some(idle_time) = container.record.config.spec.container.sleep_after().filter(|_| !container.is_standalone()) else { return };
    let (shared, container) = (Arc::downgrade(shared), Arc::clone(container));
    cluster_async::spawn(async move {
        let retry = async {
            while let Err(error) = run(&shared, &container, idle_time).await {
                tracing::warn!(%error, name = container.record.config.name, "the container cannot sleep, and stays awake");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            () = retry => {}
            () = container.wait_for_exit() => {}
        }
    });
}

async fn run(shared: &Weak<Shared>, container: &Container, idle_time: Duration) -> io::Result<()> {
    let Some((namespace, started)) = container.record.netns.clone().zip(container.started()) else { return Ok(()) };
    let arrivals = Arrivals::open(namespace).await?;
    let (mut holders, mut idle_since) = (container.sleep.holders.subscribe(), None);
    let interval = (idle_time / 8).clamp(INTERVALS.0, INTERVALS.1);
    while shared.strong_count() > 0 {
        tokio::time::sleep(interval).await;
        // Without a running probe, every open connection belongs to a client.
        let _no_probes = container.probing.lock().await;
        let is_held = holders.has_changed().unwrap_or_default() | (*holders.borrow_and_update() > 0);
        if arrivals.take() || is_held || !is_ready(container) || !connections::only_listens(started.init.pid).await? {
            idle_since = None;
        } else if idle_since.get_or_insert_with(Instant::now).elapsed() >= idle_time {
            idle_since = None;
            if is_computing(container, interval.min(CPU_SAMPLE)).await {
                continue;
            }
            container.sleep.is_asleep.send_replace(true);
            let slept = sleep(shared, container, &arrivals, &mut holders).await;
            container.sleep.is_asleep.send_replace(false);
            slept?;
        }
    }
    Ok(())
}

/// Returns whether the container uses the CPU during the next period, in which no probe may run.
async fn is_computing(container: &Container, period: Duration) -> bool {
    let used = || crate::usage::cpu_time(&container.record.layout, &container.record.cgroup);
    let before = used();
    tokio::time::sleep(period).await;
    used().saturating_sub(before) > period.mul_f64(BUSY_SHARE)
}

/// Returns whether the container has passed its checks, which cannot run during its sleep.
pub(super) fn is_ready(container: &Container) -> bool {
    let has_passed = |check| container.record.checks.get(check).is_none() || container.sleep.passed[check as usize].load(SeqCst);
    has_passed(CheckKind::Health) && has_passed(CheckKind::Readiness) && !container.observed().awaits_hooks
}

async fn sleep(shared: &Weak<Shared>, container: &Container, arrivals: &Arrivals, holders: &mut watch::Receiver<usize>) -> io::Result<()> {
    tracing::debug!(name = container.record.config.name, "the container falls asleep");
    let (alarm, ring) = io::pipe()?;
    let (request, [external, local]) =
        (Request { verb: ShimOperation::Sleep, dir: container.directory.0.clone() }, arrivals.descriptors()?);
    let Some(woken) = shared.upgrade().map(|shared| shared.spawner.submit(&request, &[external, local, alarm.into()])) else {
        return Ok(());
    };
    let mut woken = std::pin::pin!(woken?);
    let reply = tokio::select! {
        reply = &mut woken => reply,
        _ = holders.changed() => {
            drop(ring);
            woken.await
        }
    };
    // The shim process may have been killed.
    container.record.freezer().map_or(Ok(()), |freezer| freezer.set_frozen(false))?;
    if let Some(Reply::Failed(reason)) = reply? { Err(io::Error::other(reason)) } else { Ok(()) }
}
