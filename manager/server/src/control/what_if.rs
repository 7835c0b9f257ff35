//! The control method that predicts the effects of a scenario.

use std::sync::Arc;

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::predictions::what_if::{Layout, Prediction, Scenario, predict};
use cluster_state::View;
use cluster_types::{Node, NodeId};
use tokio::sync::Semaphore;

use super::explain::hostname;
use super::{reference, scale};
use crate::core::{Core, Freshness};

const MAX_ADDED_NODES: u32 = 1_000;
const MAX_SCALED_TASKS: u64 = 100_000;
/// Predictions run one at a time, because any reader can ask for an expensive one.
static PREDICTING: Semaphore = Semaphore::const_new(1);

pub(super) async fn what_if(core: &Core, request: pb::WhatIfRequest) -> Result<(pb::WhatIfResponse, Freshness), ApiError> {
    let turn = PREDICTING.acquire().await;
    let (view, freshness) = core.read().await;
    let (scenario, now) = (scenario(&view, &request)?, core.clock.now());
    let computed = cluster_async::spawn_blocking(move || {
        let _turn = turn;
        predict(&view, now, &scenario).map(|prediction| response(&view, &scenario, prediction))
    });
    Ok((computed.await.map_err(|error| ApiError::internal(format!("the prediction was aborted: {error}")))??, freshness))
}

fn scenario(view: &View, request: &pb::WhatIfRequest) -> Result<Scenario, ApiError> {
    if request.add > MAX_ADDED_NODES {
        return Err(FieldError::new("add", format!("at most {MAX_ADDED_NODES} nodes can be simulated")).into());
    }
    if request.scale.values().copied().fold(0, u64::saturating_add) > MAX_SCALED_TASKS {
        return Err(FieldError::new("scale", format!("at most {MAX_SCALED_TASKS} replicas can be simulated")).into());
    }
    let mut scenario = Scenario::default();
    for selector in &request.lose {
        scenario.lost.extend(select(view, selector)?);
    }
    for (name, replicas) in &request.scale {
        let service = reference::service(view, name)?;
        if service.spec.mode.is_job() {
            return Err(ApiError::precondition(format!("{name} is a job, and predictions cover only services"))
                .hint("use `cluster service scale --dry-run`"));
        }
        scale::scaled_spec(view, service, *replicas)?;
        scenario.scaled.insert(service.id, *replicas);
    }
    if request.add > 0 {
        scenario.added = Some((request.add, Arc::clone(template(view, &request.like)?)));
    }
    Ok(scenario)
}

fn select(view: &View, selector: &str) -> Result<Vec<NodeId>, ApiError> {
    let Some((key, value)) = selector.split_once('=') else { return Ok(vec![reference::node(view, selector)?.id]) };
    // The spelling of a constraint is accepted too.
    let (key, value) = (key.trim_start_matches("node.labels."), value.trim_start_matches('='));
    let nodes: Vec<_> = view.nodes().filter(|node| node.spec.labels.get(key).is_some_and(|own| own == value)).map(|node| node.id).collect();
    if nodes.is_empty() {
        Err(ApiError::not_found("node label", selector).hint("`cluster node inspect` shows the labels of a node"))
    } else {
        Ok(nodes)
    }
}

/// Returns the named node, or else the smallest worker, which gives the most cautious prediction.
fn template<'v>(view: &'v View, name: &str) -> Result<&'v Arc<Node>, ApiError> {
    let smallest = view.nodes().min_by_key(|node| (node.manager.is_some(), node.description.capacity.memory, &node.description.hostname));
    smallest.filter(|_| name.is_empty()).map_or_else(|| reference::node(view, name), Ok)
}

fn response(view: &View, scenario: &Scenario, prediction: Prediction) -> pb::WhatIfResponse {
    let Prediction { loses_quorum, services, volumes, takeovers, rebalanced, settles } = prediction;
    let affected = services.into_iter().filter(|(_, [before, after])| before != after || !after.waiting.is_empty());
    let outcome = |(name, [before, after]): (String, [Layout; 2])| {
        let [before, after, waiting] = [before.placed, after.placed, after.waiting].map(|counts| counts.into_iter().collect());
        pb::ServiceOutcome { name, before, after, waiting }
    };
    pb::WhatIfResponse {
        lost: scenario.lost.iter().map(|node| hostname(view, *node)).collect(),
        like: scenario.added.as_ref().map(|(_, like)| like.description.hostname.clone()).unwrap_or_default(),
        loses_quorum,
        services: affected.map(outcome).collect(),
        volumes: volumes.into_iter().map(|(name, node)| pb::UnreachableVolume { name, hostname: hostname(view, node) }).collect(),
        takeovers: takeovers.into_iter().map(|(name, node)| (name, hostname(view, node))).collect(),
        rebalanced,
        settles,
    }
}
