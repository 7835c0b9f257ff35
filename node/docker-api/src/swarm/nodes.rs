//! The endpoints that list, inspect, update and remove nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb;
use cluster_api::status::code;
use cluster_client::{NodeView, call_with_timeout, request_id};
use cluster_types::{Availability, DrainSpec, NodeState, Role, Timestamp};
use http::StatusCode;
use serde_json::{Value, json};

use super::info::without_port;
use super::{cache, cluster, fields, phrases};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, Filters, reply};

/// The label that stores Docker's node name, which is separate from the host name.
const NAME_LABEL: &str = "cluster.docker.name";

/// How long the tasks of a drained node may wait for their replacements before they are stopped.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn list(engine: &Arc<Engine>, call: Call) -> ApiResult {
    cache::cached_response(engine, format!("nodes {}", call.param("filters")), |moment| async move {
        let filters = call.filters(&["id", "name", "label", "node.label", "role", "membership"])?;
        let nodes: Vec<NodeView> = moment.client.all().await?;
        let tls = cluster::tls_info(&moment.client).await?;
        Ok(cache::json_array(nodes.iter().filter(|view| matches_filters(view, &filters)).map(|view| to_json(view, &tls))))
    })
    .await
}

/// Returns whether a node matches the filters. The `label` filter refers to Docker engine labels.
/// Hosts have no such labels, so that filter never matches.
fn matches_filters(view: &NodeView, filters: &Filters) -> bool {
    filters.allows("id", |id| view.node.id.to_string().starts_with(id))
        && filters.allows("name", |name| view.name().starts_with(name))
        && filters.allows("role", |role| role.eq_ignore_ascii_case(view.node.spec.role.as_str()))
        && filters.allows("membership", |membership| membership.eq_ignore_ascii_case("accepted"))
        && filters.has_all("node.label", &view.node.spec.labels)
        && filters.values("label").is_empty()
}

pub(super) async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    cache::cached_response(engine, format!("node {}", call.object), |moment| async move {
        Ok(reply::line(&to_json(&cache::find_one(&moment.client, &call.object).await?, &cluster::tls_info(&moment.client).await?)))
    })
    .await
}

fn to_json(view: &NodeView, tls: &Value) -> Value {
    let (mut node, spec) = (view.inspect(), &view.node.spec);
    let mut labels = spec.labels.clone();
    let name = labels.remove(NAME_LABEL);
    node["Spec"] = json!({ "Labels": labels, "Role": spec.role, "Availability": spec.availability });
    if let Some(name) = name {
        node["Spec"]["Name"] = json!(name);
    }
    node["Description"]["TLSInfo"] = tls.clone();
    node["Status"]["Addr"] = json!(without_port(&view.node.address()));
    node
}

pub(super) async fn update(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let expect = cluster::version(&call)?;
    let (labels_set, role, availability) = fields::read_strict(&call.json().await?, |spec| {
        let mut labels: BTreeMap<String, String> = spec.get("Labels");
        labels.extend(spec.non_zero("Name").map(|name| (NAME_LABEL.to_owned(), name)));
        (labels, spec.non_zero::<Role>("Role"), spec.non_zero::<Availability>("Availability"))
    })?;
    let node = cache::find_one::<NodeView>(&engine.client, &call.object).await?.node;
    if node.meta.version.0 != expect {
        return Err(ApiError::out_of_sequence());
    }
    let request = pb::UpdateNodeRequest {
        reference: node.id.to_string(),
        expect,
        role: role.map(|role| pb::Role::from(role).into()),
        availability: availability.map(|availability| pb::Availability::from(availability).into()),
        labels_removed: node.spec.labels.into_keys().collect(),
        labels_set: labels_set.into_iter().collect(),
        request_id: request_id(),
        drain: drain(node.spec.availability, availability, Timestamp(cluster_standalone::now_ns() / 1_000_000)).map(Into::into),
    };
    let is_last = role == Some(Role::Worker) && cache::snapshot(engine).await?.cluster.managers == 1;
    let phrase = if is_last { "attempting to demote the last manager of the swarm" } else { "can't remove member from the raft" };
    let phrase = phrases::rpc("FailedPrecondition", phrase);
    call_with_timeout(engine.client.control().update_node(request)).await.map_err(|failure| match failure.code.as_deref() {
        Some(code::PRECONDITION | code::QUORUM) => ApiError::from(failure).prefixed(&phrase),
        _ => failure.into(),
    })?;
    reply::empty(StatusCode::OK)
}

/// Returns the drain settings for a change of availability. In Swarm, a drain stops all tasks even
/// if they fit nowhere else, so it gets a deadline, which is removed when the drain ends.
fn drain(old: Availability, new: Option<Availability>, now: Timestamp) -> Option<DrainSpec> {
    match (old == Availability::Drain, new? == Availability::Drain) {
        (false, true) => Some(DrainSpec { max_unavailable: u32::MAX.into(), deadline: Some(now.plus(DRAIN_TIMEOUT)) }),
        (true, false) => Some(DrainSpec::default()),
        (true, true) | (false, false) => None,
    }
}

pub(super) async fn remove(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let node = cache::find_one::<NodeView>(&engine.client, &call.object).await?.node;
    // The leader refuses a host name that several nodes share, although a lookup picks the live one.
    let request = pb::RemoveNodeRequest { reference: call.object.clone(), force: call.flag("force"), request_id: request_id() };
    let state = if node.manager.is_some() {
        "is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"
    } else {
        "is not down and can't be removed"
    };
    let phrase = phrases::rpc("FailedPrecondition", &format!("node {} {state}", node.id));
    let removed = call_with_timeout(engine.client.control().remove_node(request)).await;
    // Docker has no reason to refuse a worker that is down.
    match removed {
        Err(failure) if node.manager.is_none() && node.status.state == NodeState::Down => return Err(failure.into()),
        removed => removed.map_err(|failure| phrases::on_code(failure, code::PRECONDITION, &phrase))?,
    };
    reply::empty(StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_has_a_deadline_until_it_ends() {
        let deadline = |old, new| drain(old, Some(new), Timestamp(0)).map(|drain| drain.deadline.is_some());
        assert_eq!(deadline(Availability::Active, Availability::Drain), Some(true));
        assert_eq!(deadline(Availability::Drain, Availability::Drain), None);
        assert_eq!(deadline(Availability::Drain, Availability::Pause), Some(false));
    }
}
