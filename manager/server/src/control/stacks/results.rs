//! Proposes the results of releases, which `cluster_decide::planning::release` decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_decide::diagnosis::{FindingKind, Focus, diagnose};
use cluster_decide::planning::release::{self, Decision, Suspicion};
use cluster_raft::{StateUpdate, Subscription};
use cluster_types::release::ReleaseState;
use cluster_types::{Event, EventKind, NamedId, NodeState};

use crate::control::diagnosis;
use crate::core::Core;
use crate::request::IdempotencyKey;
use crate::usage::activity;

/// The shortest time between two reviews while a release is in progress.
const REVIEW_INTERVAL: Duration = Duration::from_millis(50);
/// The same while releases are only watched for a recovery, and the interval at which a suspicion is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the future is dropped.
pub(super) async fn run(core: &Arc<Core>) {
    let mut suspicions: BTreeMap<NamedId, Suspicion> = BTreeMap::new();
    loop {
        for (id, suspicion) in std::mem::take(&mut suspicions) {
            let state = core.raft.view().named(id).and_then(|named| Some(named.content.release()?.result.state));
            if matches!(state, Some(ReleaseState::InProgress | ReleaseState::Failed)) && fault(core, &suspicion.service).await.is_some() {
                suspicions.insert(id, suspicion);
            }
        }
        let (view, mut feed) = core.raft.subscribe();
        let review = release::review(&view, &suspicions, core.clock.now(), rand::random());
        drop(view);
        let has_decisions = !review.decisions.is_empty();
        for decision in review.decisions {
            propose(core, decision, &mut suspicions).await;
        }
        let is_watching = review.is_watching;
        let is_relevant = |event: &Event| {
            let is_removed_service = event.kind == EventKind::Removed && event.object.service().is_some();
            is_watching || is_removed_service || event.object.object().is_some_and(|named| named.content.release().is_some())
        };
        let next = review.wake_at.map(|at| at.since(core.clock.now()));
        wait_for(
            &mut feed,
            is_relevant,
            next.into_iter().chain((has_decisions || !suspicions.is_empty()).then_some(RECHECK_INTERVAL)).min(),
        )
        .await;
        let is_urgent = core.raft.view().releases().any(|(_, release)| release.result.state.is_open());
        tokio::time::sleep(if is_urgent && suspicions.is_empty() { REVIEW_INTERVAL } else { RECHECK_INTERVAL / 4 }).await;
    }
}

async fn propose(core: &Arc<Core>, Decision { release, changes, healthy }: Decision, suspicions: &mut BTreeMap<NamedId, Suspicion>) {
    if !healthy.is_empty() && suspicions.contains_key(&release) {
        return;
    }
    for service in healthy.iter().map(|service| service.spec.name.clone()) {
        if let Some(summary) = fault(core, &service).await {
            suspicions.insert(release, Suspicion { service, summary, since: core.clock.now() });
            return;
        }
    }
    if let Err(error) = core.propose(IdempotencyKey::random(), changes).await {
        tracing::debug!(%error, "the result of a release was not recorded, and is decided again");
    }
}

/// Returns why a service whose tasks are running may not work: its node is silent, its traffic goes to a closed
/// port, or it is between two crashes. Failing requests are measured too late to be blamed on a release.
async fn fault(core: &Arc<Core>, name: &str) -> Option<String> {
    let view = core.raft.view();
    let service = view.service_by_name(name)?;
    let mut nodes = view.tasks_of_service(service.id).filter(|task| task.should_run()).filter_map(|task| view.node(task.node?));
    if let Some(node) =
        nodes.find(|node| !service.spec.mode.is_job() && node.status.state == NodeState::Ready && core.sessions.get(node.id).is_none())
    {
        return Some(format!("{} does not report the state of {name}", node.description.hostname));
    }
    let has_restarted = view.tasks_of_service(service.id).any(|task| task.should_run() && task.failures > 0);
    if service.spec.mode.is_job() || service.spec.ports.is_empty() && service.spec.routes.is_empty() && !has_restarted {
        return None;
    }
    activity::refresh(core, &view, service).await;
    let snapshot = diagnosis::snapshot(core, &view, Some(service));
    let findings = diagnose(&snapshot, snapshot.service(name)?, &Focus::Service).findings;
    findings.into_iter().find(|it| it.blocks_success && it.kind != FindingKind::RequestsFailing).map(|finding| finding.summary)
}

/// Waits until a relevant change is applied, or until the timeout.
pub(super) async fn wait_for(feed: &mut Subscription, is_relevant: impl Fn(&Event) -> bool, timeout: Option<Duration>) {
    let changed = async {
        loop {
            match feed.next().await {
                Some(StateUpdate::Applied(applied)) if !applied.events.iter().any(&is_relevant) => {}
                Some(_) => return,
                None => std::future::pending().await,
            }
        }
    };
    tokio::select! {
        () = changed => {}
        () = tokio::time::sleep(timeout.unwrap_or_default()), if timeout.is_some() => {}
    }
}
