//! Emits container events for the containers of tasks, which proxies follow to find their backends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster_runtime::Runtime as _;
use cluster_runtime::embedded::HealthProbe;
use cluster_types::TaskId;
use tokio::sync::broadcast::error::RecvError;

use super::StandaloneEngine;
use crate::{Container, Phase, Probe, now_ns};

/// The actions in the life of a task's container, in order.
const ACTIONS: [&str; 3] = ["create", "start", "die"];

/// Follows the runtime's changes until the engine is dropped.
pub(super) async fn follow(engine: Weak<StandaloneEngine>) {
    let Some(first) = engine.upgrade() else { return };
    let mut changes = first.runtime().events();
    let mut known: BTreeMap<TaskId, Arc<Container>> =
        first.tasks().await.into_iter().map(|container| (container.task, container)).collect();
    drop(first);
    loop {
        let change = changes.recv().await;
        let Some(engine) = engine.upgrade() else { return };
        let tasks: BTreeSet<TaskId> = match change {
            Ok(change) => [change.task].into(),
            Err(RecvError::Lagged(_)) => {
                engine.runtime().list().await.unwrap_or_default().into_iter().chain(known.keys().copied()).collect()
            }
            Err(RecvError::Closed) => return,
        };
        for task in tasks {
            let (before, now) = (known.remove(&task), engine.task(task).await);
            let Some(container) = now.as_ref().or(before.as_ref()) else { continue };
            let phase = |container: &Option<Arc<Container>>| container.as_ref().map(|container| container.state.phase);
            for action in actions(phase(&before), phase(&now)) {
                let code = (*action == "die").then(|| ("exitCode", container.state.code.to_string()));
                engine.emit(container, action, code.as_slice());
            }
            if now.is_none() {
                engine.index().task_health.remove(&task);
            }
            known.extend(now.map(|container| (task, container)));
        }
    }
}

/// Records the results of the agent's health checks until the engine is dropped.
pub(super) async fn follow_health(engine: Weak<StandaloneEngine>) {
    let Some(mut probes) = engine.upgrade().map(|engine| engine.runtime().health_probes()) else { return };
    loop {
        match (probes.recv().await, engine.upgrade()) {
            (Ok(probe), Some(engine)) => drop(record_probe(&engine, probe).await),
            (Err(RecvError::Lagged(_)), Some(_)) => {}
            (Err(RecvError::Closed), _) | (_, None) => return,
        }
    }
}

async fn record_probe(engine: &StandaloneEngine, HealthProbe { task, began_ns, outcome }: HealthProbe) -> Option<()> {
    let observed = engine.runtime().observe(task).await.ok()?;
    let check = observed.checks.health.as_ref()?;
    let probe = Probe::of(outcome, check, began_ns, now_ns())?;
    let age = Duration::from_nanos(began_ns.saturating_sub(observed.at.0.saturating_mul(1_000_000)));
    let word = {
        let mut index = engine.index();
        let health = index.task_health.entry(task).or_default();
        let before = health.state;
        health.record(check, age, probe);
        (health.state != before).then(|| health.as_str())
    }?;
    engine.emit(&*engine.task(task).await?, &format!("health_status: {word}"), &[]);
    Some(())
}

/// Returns the actions that lead from one phase to another. `None` means that the container does
/// not exist.
fn actions(before: Option<Phase>, now: Option<Phase>) -> &'static [&'static str] {
    let done = |phase| match phase {
        None => 0,
        Some(Phase::Created) => 1,
        Some(Phase::Running) => 2,
        Some(_) => 3,
    };
    match (before, now) {
        (Some(Phase::Running), None) => &["die", "destroy"],
        (Some(_), None) => &["destroy"],
        _ => ACTIONS.get(done(before)..done(now)).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_that_were_not_observed_still_cause_their_events() {
        assert_eq!(actions(None, Some(Phase::Exited)), ACTIONS);
        assert_eq!(actions(Some(Phase::Created), Some(Phase::Running)), ["start"]);
        assert_eq!(actions(Some(Phase::Running), None), ["die", "destroy"]);
        assert!(actions(Some(Phase::Running), Some(Phase::Running)).is_empty());
    }
}
