//! Control methods to list, update and remove nodes.

use std::sync::Arc;

use cluster_api::convert::FieldError;
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, pb};
use cluster_decide::storage::backup::only_stored_on;
use cluster_decide::validate;
use cluster_types::{Availability, Change, DrainSpec, Node, NodeId, NodeSpec, NodeState, Object, Role, Version};

use super::{page, reference};
use crate::core::{Core, Freshness, ManagerPresence};
use crate::membership;
use crate::request::IdempotencyKey;

/// Lists all nodes, ordered by id, or the one that the request refers to.
pub(super) async fn list(core: &Core, request: pb::ListNodesRequest) -> Result<(pb::ListNodesResponse, Freshness), ApiError> {
    let after = page::parse_token::<NodeId>(&request.page_token)?;
    let (view, freshness) = core.read().await;
    let managers = ManagerPresence::of(core, &view, freshness).await;
    let message = |node: &Arc<Node>| (node.id, node_message(node, &managers));
    let page = if request.reference.is_empty() {
        page::first_page(view.nodes().skip_while(|node| after.is_some_and(|after| node.id <= after)).map(message))
    } else {
        page::first_page(std::iter::once(message(reference::node(&view, &request.reference)?)))
    };
    Ok((pb::ListNodesResponse { nodes: page.items, next_page_token: page.next }, freshness))
}

/// The maximum number of attempts for an update without an expected version. Retries are needed
/// because the node's own status reports can conflict with the update.
const MAX_ATTEMPTS: u32 = 8;

/// Updates a node's role, availability or labels.
pub(super) async fn update(core: &Core, key: IdempotencyKey, request: pb::UpdateNodeRequest) -> Result<pb::UpdateNodeResponse, ApiError> {
    for tries in 0..MAX_ATTEMPTS - 1 {
        // Outcomes are cached by idempotency key, so each attempt needs its own key. A retry of the
        // whole request derives the same keys.
        match update_once(core, key.for_attempt(tries), &request).await {
            Err(error) if error.code == code::CHANGED && request.expect == 0 => {}
            answer => return answer,
        }
    }
    update_once(core, key.for_attempt(MAX_ATTEMPTS - 1), &request).await
}

async fn update_once(core: &Core, key: IdempotencyKey, request: &pb::UpdateNodeRequest) -> Result<pb::UpdateNodeResponse, ApiError> {
    let view = core.read_current().await?;
    let node = reference::node(&view, &request.reference)?;
    let spec = updated_spec(&node.spec, request)?;
    if node.spec.role == Role::Manager && spec.role == Role::Worker {
        membership::check_demotable(core, &view, node)?;
    }
    let expect = if request.expect == 0 { node.meta.version } else { Version(request.expect) };
    let (id, object) = (node.id, Object::Node(Arc::new(Node { spec, ..Node::clone(node) })));
    let view = core.propose(key, vec![Change::Update { object, expect }]).await?;
    let node = view.node(id).ok_or_else(|| ApiError::not_found("node", &id.to_string()))?;
    Ok(pb::UpdateNodeResponse { node: Some(node_message(node, &ManagerPresence::current(core, &view))) })
}

/// Removes a node permanently. Its certificate is no longer accepted afterward.
pub(super) async fn remove(core: &Core, key: IdempotencyKey, request: pb::RemoveNodeRequest) -> Result<pb::RemoveNodeResponse, ApiError> {
    let _turn = core.departures.lock().await;
    let view = core.read_current().await?;
    let node = match reference::unambiguous_node(&view, &request.reference) {
        Ok(node) => node,
        Err(error) if error.kind == ApiErrorKind::NotFound && view.request(key.request()).is_some() => {
            return Ok(pb::RemoveNodeResponse { id: request.reference });
        }
        Err(error) => return Err(error),
    };
    if !request.force && matches!(node.status.state, NodeState::Ready | NodeState::Disconnected) {
        return Err(ApiError::precondition(format!("node {} is still up", node.description.hostname))
            .hint("run `cluster leave` on it, which first passes its work on; --force removes it without that"));
    }
    if let Some(subject) = only_stored_on(&view, node.id).filter(|_| !request.force) {
        return Err(ApiError::precondition(format!("only {} stores the backups of {subject}", node.description.hostname))
            .hint("start that host and run `cluster leave` on it, or give those backups up with --force"));
    }
    let id = node.id;
    membership::remove_node(core, key, &view, node, request.force).await?;
    Ok(pb::RemoveNodeResponse { id: id.to_string() })
}

/// Returns the node spec with the requested changes applied, after validating it.
fn updated_spec(spec: &NodeSpec, request: &pb::UpdateNodeRequest) -> Result<NodeSpec, ApiError> {
    let (mut spec, before) = (spec.clone(), spec.availability);
    if let Some(role) = request.role {
        let role = pb::Role::try_from(role).map_err(|_| FieldError::new("role", format!("{role} is not a known value")))?;
        spec.role = Role::from(role);
    }
    if let Some(availability) = request.availability {
        let known = pb::Availability::try_from(availability);
        spec.availability =
            Availability::from(known.map_err(|_| FieldError::new("availability", format!("{availability} is not a known value")))?);
    }
    for key in &request.labels_removed {
        spec.labels.remove(key);
    }
    for (key, value) in &request.labels_set {
        spec.labels.insert(key.clone(), value.clone());
    }
    // The deadline of an earlier drain would stop the tasks of the next one at once.
    if spec.availability != before {
        spec.drain = DrainSpec::default();
    }
    if let Some(drain) = request.drain {
        spec.drain = drain.into();
    }
    let problems = validate::node(&spec);
    if !problems.is_empty() {
        return Err(ApiError::invalid(problems.into_iter().map(|problem| FieldError::new(problem.field, problem.reason)).collect()));
    }
    Ok(spec)
}

/// Builds the API message for a node, with its leader and reachability status, which are not in the
/// replicated state.
fn node_message(node: &Node, managers: &ManagerPresence) -> pb::Node {
    let mut message = pb::Node { leader: managers.leader == Some(node.id), reachable: managers.present.contains(&node.id), ..node.into() };
    if crate::scope::limits().is_some() {
        message.found_volumes.clear();
        message.description.iter_mut().for_each(|description| description.standalone = None);
    }
    message
}
