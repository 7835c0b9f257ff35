//! Supervises a running container: runs its health checks, waits for it to exit, and then applies
//! its restart policy or removes it.

use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::{ProbeOutcome, Runtime as _};
use cluster_types::{Check, HealthCheck, HealthState, Observed};
use futures::future::BoxFuture;

use super::Plain;
use super::entry::Entry;
use crate::{Container, Phase, Probe, State, now_ns};

/// The exit code of a container whose exit was not observed.
const UNKNOWN: i32 = 255;

impl Plain {
    /// Supervises the container until it exits. The future is boxed because a restart calls this
    /// recursively.
    pub(super) fn attend(self: Arc<Self>, entry: Arc<Entry>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let observed = tokio::select! {
                observed = self.runtime().ended(entry.now().task) => observed,
                never = self.check(&entry) => match never {},
            };
            if self.ended(&entry, &observed).await == Phase::Restarting {
                self.start_again(entry).await;
            }
        })
    }

    async fn ended(&self, entry: &Entry, observed: &Observed) -> Phase {
        let Ok(mut turn) = entry.turn().await else { return Phase::Removed };
        turn.frozen = None;
        let before = entry.now();
        let now = entry.change(|now| {
            now.state.end(observed);
            now.follow_policy();
        });
        self.tell_end(&before, &now);
        self.retell_data_path().await;
        if !now.wish.auto_remove || turn.comes_back {
            self.note(entry).await;
        } else if let Err(error) = self.take_away(entry, true).await {
            tracing::warn!(%error, container = now.wish.name, "failed to remove an exited container");
        }
        now.state.phase
    }

    fn tell_end(&self, before: &Container, now: &Container) {
        if now.state.is_out_of_memory {
            self.tell(now, "oom", &[]);
        }
        self.tell_endpoints(before, "disconnect");
        let seconds = Duration::from_nanos(now.state.ended_ns.saturating_sub(now.state.started_ns)).as_secs();
        self.tell(now, "die", &[("exitCode", now.state.code.to_string()), ("execDuration", seconds.to_string())]);
    }

    /// Restarts a container after its backoff delay, unless another operation has changed its state
    /// in the meantime.
    pub(super) async fn start_again(self: Arc<Self>, entry: Arc<Entry>) {
        loop {
            let ended = entry.now();
            tokio::time::sleep(ended.state.delay).await;
            let Ok(_turn) = entry.turn().await else { return };
            let now = entry.now();
            if (now.state.phase, now.state.ends) != (Phase::Restarting, ended.state.ends) || self.launch(&entry).await.is_ok() {
                return;
            }
            // Retry, because a missing port, disk or network parent may become available.
            entry.change(Container::follow_policy);
            self.note(&entry).await;
        }
    }

    /// Runs health checks until the future is dropped.
    async fn check(&self, entry: &Entry) -> std::convert::Infallible {
        let checks = self.runtime().observe(entry.now().task).await.unwrap_or_default().checks;
        let Some(check) = &checks.health else { return std::future::pending().await };
        loop {
            let now = entry.now();
            tokio::time::sleep(now.state.health.clone().unwrap_or_default().pause(check, now.state.age(now_ns()))).await;
            if let Some(probe) = self.probe(&now, check).await {
                self.hear(entry, check, probe).await;
            }
        }
    }

    async fn probe(&self, container: &Container, check: &HealthCheck) -> Option<Probe> {
        let began_ns = now_ns();
        let (code, output) = match self.runtime().probe(container.task, Check::Health).await.ok()? {
            ProbeOutcome::Exited { code, output } => (code, output),
            ProbeOutcome::TimedOut { output } => (-1, format!("Health check exceeded timeout ({:?}): {output}", check.timeout)),
            ProbeOutcome::NotRun(_) => return None,
        };
        Some(Probe { began_ns, ended_ns: now_ns(), code, output })
    }

    async fn hear(&self, entry: &Entry, check: &HealthCheck, probe: Probe) {
        let word = |container: &Container| container.state.health.as_ref().map(crate::Health::word);
        let before = word(&entry.now());
        let now = entry.change(|Container { state, .. }| {
            let age = state.age(probe.began_ns);
            state.health.get_or_insert_default().hear(check, age, probe);
        });
        if let Some(word) = word(&now).filter(|word| Some(*word) != before) {
            self.tell(&now, &format!("health_status: {word}"), &[]);
            self.note(entry).await;
        }
    }
}

impl State {
    fn age(&self, now_ns: u64) -> Duration {
        Duration::from_nanos(now_ns.saturating_sub(self.started_ns))
    }

    /// Updates the state after the process has exited.
    fn end(&mut self, observed: &Observed) {
        (self.pid, self.code, self.is_out_of_memory) = (0, observed.container.exit_code.unwrap_or(UNKNOWN), observed.container.oom_killed);
        (self.ended_ns, self.ends) = (observed.at.0.saturating_mul(1_000_000).max(self.started_ns + 1), self.ends + 1);
        (self.addresses, self.ports) = Default::default();
        self.health.iter_mut().for_each(|health| health.state = HealthState::Unhealthy);
    }
}

impl Container {
    /// Sets the phase of a container without a process to `Restarting` or `Exited`, according to
    /// its restart policy.
    fn follow_policy(&mut self) {
        let state = &mut self.state;
        match self.wish.restart.delay(state) {
            Some(delay) => (state.phase, state.delay, state.restarts) = (Phase::Restarting, delay, state.restarts + 1),
            None => state.phase = Phase::Exited,
        }
    }
}
