//! Supervises a running container: runs its health checks, waits for it to exit, and then applies
//! its restart policy or removes it.

use std::sync::Arc;
use std::time::Duration;

use cluster_runtime::Runtime as _;
use cluster_types::{CheckKind, HealthCheck, HealthState, ObservedContainer};
use futures::future::BoxFuture;

use super::StandaloneEngine;
use super::entry::Entry;
use crate::{Container, Phase, Probe, State, now_ns};

/// The exit code of a container whose exit was not observed.
const UNKNOWN_EXIT_CODE: i32 = 255;

impl StandaloneEngine {
    /// Supervises the container until it exits. The future is boxed because a restart calls this
    /// recursively.
    pub(super) fn supervise(self: Arc<Self>, entry: Arc<Entry>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let observed = tokio::select! {
                observed = self.runtime().wait_for_exit(entry.current().task) => observed,
                never = self.run_health_checks(&entry) => match never {},
            };
            if self.handle_exit(&entry, &observed).await == Phase::Restarting {
                self.restart_after_delay(entry).await;
            }
        })
    }

    async fn handle_exit(&self, entry: &Entry, observed: &ObservedContainer) -> Phase {
        let Ok(mut turn) = entry.lock_operations().await else { return Phase::Removed };
        turn.frozen = None;
        let before = entry.current();
        let now = entry.change(|now| {
            now.state.record_exit(observed);
            now.apply_restart_policy();
        });
        self.emit_exit_events(&before, &now);
        self.sync_data_path_best_effort().await;
        if !now.desired.auto_remove || turn.comes_back {
            self.save_best_effort(entry).await;
        } else if let Err(error) = self.remove_locked(entry, true).await {
            tracing::warn!(%error, container = now.desired.name, "failed to remove an exited container");
        }
        now.state.phase
    }

    fn emit_exit_events(&self, before: &Container, now: &Container) {
        if now.state.is_out_of_memory {
            self.emit(now, "oom", &[]);
        }
        self.emit_endpoint_events(before, "disconnect");
        let seconds = Duration::from_nanos(now.state.ended_ns.saturating_sub(now.state.started_ns)).as_secs();
        self.emit(now, "die", &[("exitCode", now.state.code.to_string()), ("execDuration", seconds.to_string())]);
    }

    /// Restarts a container after its backoff delay, unless another operation has changed its state
    /// in the meantime.
    pub(super) async fn restart_after_delay(self: Arc<Self>, entry: Arc<Entry>) {
        loop {
            let ended = entry.current();
            tokio::time::sleep(ended.state.delay).await;
            let Ok(_turn) = entry.lock_operations().await else { return };
            let now = entry.current();
            if (now.state.phase, now.state.ends) != (Phase::Restarting, ended.state.ends) || self.launch(&entry).await.is_ok() {
                return;
            }
            // Retry, because a missing port, disk or network parent may become available.
            entry.change(Container::apply_restart_policy);
            self.save_best_effort(&entry).await;
        }
    }

    /// Runs health checks until the future is dropped.
    async fn run_health_checks(&self, entry: &Entry) -> std::convert::Infallible {
        let checks = self.runtime().observe(entry.current().task).await.unwrap_or_default().checks;
        let Some(check) = &checks.health else { return std::future::pending().await };
        loop {
            let now = entry.current();
            tokio::time::sleep(now.state.health.clone().unwrap_or_default().next_interval(check, now.state.age(now_ns()))).await;
            if let Some(probe) = self.probe(&now, check).await {
                self.record_probe(entry, check, probe).await;
            }
        }
    }

    async fn probe(&self, container: &Container, check: &HealthCheck) -> Option<Probe> {
        let began_ns = now_ns();
        Probe::of(self.runtime().probe(container.task, CheckKind::Health).await.ok()?, check, began_ns, now_ns())
    }

    async fn record_probe(&self, entry: &Entry, check: &HealthCheck, probe: Probe) {
        let word = |container: &Container| container.state.health.as_ref().map(crate::Health::as_str);
        let before = word(&entry.current());
        let now = entry.change(|Container { state, .. }| {
            let age = state.age(probe.began_ns);
            state.health.get_or_insert_default().record(check, age, probe);
        });
        if let Some(word) = word(&now).filter(|word| Some(*word) != before) {
            self.emit(&now, &format!("health_status: {word}"), &[]);
            self.save_best_effort(entry).await;
        }
    }
}

impl State {
    fn age(&self, now_ns: u64) -> Duration {
        Duration::from_nanos(now_ns.saturating_sub(self.started_ns))
    }

    /// Updates the state after the process has exited.
    fn record_exit(&mut self, observed: &ObservedContainer) {
        (self.pid, self.code, self.is_out_of_memory) =
            (0, observed.container.exit_code.unwrap_or(UNKNOWN_EXIT_CODE), observed.container.oom_killed);
        (self.ended_ns, self.ends) = (observed.at.0.saturating_mul(1_000_000).max(self.started_ns + 1), self.ends + 1);
        (self.addresses, self.ports) = Default::default();
        self.health.iter_mut().for_each(|health| health.state = HealthState::Unhealthy);
    }
}

impl Container {
    /// Sets the phase of a container without a process to `Restarting` or `Exited`, according to
    /// its restart policy.
    fn apply_restart_policy(&mut self) {
        let state = &mut self.state;
        match self.desired.restart.delay(state) {
            Some(delay) => (state.phase, state.delay, state.restarts) = (Phase::Restarting, delay, state.restarts + 1),
            None => state.phase = Phase::Exited,
        }
    }
}
