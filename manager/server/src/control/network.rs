//! Control methods to create, remove and list networks.

use std::sync::Arc;

use cluster_api::convert::FieldError;
use cluster_api::pb;
use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_decide::networking::network;
use cluster_decide::validate::{self, Problem};
use cluster_state::View;
use cluster_types::{BlockOwner, Change, DEFAULT_NETWORK, Meta, Network, NetworkId, NetworkSpec, Object, ObjectKey, Subnet};

use super::{page, reference, required};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

/// The maximum number of attempts to allocate a subnet. An attempt fails if a concurrent request
/// takes the chosen subnet first.
const MAX_ATTEMPTS: u32 = 8;
/// The maximum number of services named in an error.
const MAX_SERVICES_IN_ERROR: usize = 10;
/// The maximum number of services listed for a network, so that one network always fits into a
/// message.
const MAX_SERVICES_LISTED: usize = 1_000;

/// Creates a network with the requested subnet, or with a free one from the pool. The name must not
/// be in use.
pub(super) async fn create(
    core: &Core,
    key: IdempotencyKey,
    request: pb::CreateNetworkRequest,
) -> Result<pb::CreateNetworkResponse, ApiError> {
    let spec = NetworkSpec::try_from(required("spec", request.spec)?).map_err(|error| error.within("spec"))?;
    reject_problems(validate::network(&spec))?;
    let id = key.object_id();
    for tries in 0..MAX_ATTEMPTS - 1 {
        match create_once(core, key.for_attempt(tries), id, &spec).await {
            // Another network was created with the chosen subnet in the meantime.
            Err(error) if error.code == code::PRECONDITION && spec.subnet.is_none() => {}
            answer => return answer,
        }
    }
    create_once(core, key.for_attempt(MAX_ATTEMPTS - 1), id, &spec).await
}

async fn create_once(core: &Core, key: IdempotencyKey, id: NetworkId, spec: &NetworkSpec) -> Result<pb::CreateNetworkResponse, ApiError> {
    let view = core.read_current().await?;
    if let Some(done) = view.network(id) {
        return Ok(pb::CreateNetworkResponse { network: Some(network_message(&view, done)) });
    }
    check_name_free(&view, &spec.name)?;
    let subnet = network::subnet(&view, spec).map_err(|problem| ApiError::invalid(vec![field_error(problem)]))?;
    let network = Network {
        meta: Meta::default(),
        id,
        spec: spec.clone(),
        subnet,
        blocks: Default::default(),
        names: std::collections::BTreeMap::new(),
    };
    let view = core.propose(key, vec![Change::Create(Object::Network(Arc::new(network)))]).await?;
    let made = view.network(id).ok_or_else(|| ApiError::not_found("network", &id.to_string()))?;
    Ok(pb::CreateNetworkResponse { network: Some(network_message(&view, made)) })
}

/// Removes an unused network.
pub(super) async fn remove(
    core: &Core,
    key: IdempotencyKey,
    request: pb::RemoveNetworkRequest,
) -> Result<pb::RemoveNetworkResponse, ApiError> {
    let view = core.read_current().await?;
    let network = match reference::network(&view, &request.reference) {
        Ok(network) => network,
        Err(error) if error.kind == ApiErrorKind::NotFound && view.request(key.request()).is_some() => {
            return Ok(pb::RemoveNetworkResponse { id: request.reference });
        }
        Err(error) => return Err(error),
    };
    check_removable(&view, network)?;
    let id = network.id;
    // Tasks that are still stopping may hold addresses in the network. In that case, the state
    // machine rejects the removal.
    let removed = core.propose(key, vec![Change::Remove { key: ObjectKey::Network(id), expect: None }]).await;
    removed.map_err(|error| match error.code.as_str() {
        code::PRECONDITION if network.leases().next().is_some() => {
            error.hint("stop the containers on that node, or use `docker network disconnect`")
        }
        code::PRECONDITION => error.hint("try again once the tasks that use it have stopped; see `cluster service ps`"),
        _ => error,
    })?;
    Ok(pb::RemoveNetworkResponse { id: id.to_string() })
}

/// Checks that a network can be removed. The error names the services that use it.
fn check_removable(view: &View, network: &Network) -> Result<(), ApiError> {
    let name = &network.spec.name;
    if network.id == DEFAULT_NETWORK {
        return Err(ApiError::precondition(format!("{name} is the default network and cannot be removed")));
    }
    let users: Vec<&str> = view.services_in_network(network.id).map(|service| service.spec.name.as_str()).collect();
    let Some(named) = join_truncated(&users, MAX_SERVICES_IN_ERROR) else { return Ok(()) };
    let hint = "remove these services first, or detach them from the network with `cluster service update`";
    Err(ApiError::precondition(format!("network {name} is used by {named}")).hint(hint))
}

/// Joins up to `most` items, as in `a, b and 3 more`. Returns `None` if there are no items.
pub(super) fn join_truncated(words: &[&str], most: usize) -> Option<String> {
    let (shown, rest) = words.split_at(words.len().min(most));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    (!shown.is_empty()).then(|| format!("{}{more}", shown.join(", ")))
}

/// Lists all networks, ordered by id, or the one that the request refers to.
pub(super) async fn list(core: &Core, request: pb::ListNetworksRequest) -> Result<(pb::ListNetworksResponse, Freshness), ApiError> {
    let after = page::parse_token::<NetworkId>(&request.page_token)?;
    let (view, freshness) = core.read().await;
    let message = |network: &Arc<Network>| (network.id, network_message(&view, network));
    let page = if request.reference.is_empty() {
        let (rest, own) = (view.networks().skip_while(|network| after.is_some_and(|after| network.id <= after)), crate::scope::of(&view));
        page::first_page(rest.filter(|network| own.has_network(network)).map(message))
    } else {
        page::first_page(std::iter::once(message(reference::network(&view, &request.reference)?)))
    };
    Ok((pb::ListNetworksResponse { networks: page.items, next_page_token: page.next }, freshness))
}

/// Builds the API message for a network, with its address usage, hostnames and service names.
fn network_message(view: &View, network: &Network) -> pb::Network {
    let usage = network::usage(view, network);
    let mut message = pb::Network::from(network);
    for (block, (number, owner)) in message.blocks.iter_mut().zip(&network.blocks) {
        block.used = network.block(*number).map_or(0, |block| used(view, block));
        block.node_hostname = hostname(view, *owner);
    }
    let services = view.services_in_network(network.id).take(MAX_SERVICES_LISTED).map(|service| service.spec.name.clone()).collect();
    pb::Network { used: usage.tasks + usage.services, free: usage.free, services, ..message }
}

fn used(view: &View, block: Subnet) -> u64 {
    view.addresses_within(block).count() as u64
}

fn hostname(view: &View, owner: BlockOwner) -> String {
    owner.node().and_then(|node| view.node(node)).map(|node| node.description.hostname.clone()).unwrap_or_default()
}

/// Returns an error that lists all validation problems with their fields, if there are any.
fn reject_problems(problems: Vec<Problem>) -> Result<(), ApiError> {
    if problems.is_empty() { Ok(()) } else { Err(ApiError::invalid(problems.into_iter().map(field_error).collect())) }
}

fn field_error(problem: Problem) -> FieldError {
    FieldError::new(problem.field, problem.reason).within("spec")
}

/// Checks that the name is free before proposing. The state machine performs the authoritative
/// check when it applies the change.
fn check_name_free(view: &View, name: &str) -> Result<(), ApiError> {
    match view.network_by_name(name) {
        Some(holder) => {
            let message = format!("the name `{name}` is taken by network {}", holder.id.short());
            Err(ApiError::new(ApiErrorKind::Conflict, code::NAME_TAKEN, message).hint("choose another name"))
        }
        None => Ok(()),
    }
}
