//! `docker swarm init`, `join`, `leave` and `unlock`, which are forwarded to this host's daemon.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::status::code;
use cluster_api::{DEFAULT_PORT, pb};
use cluster_client::{NodeView, call_with_timeout, call_without_timeout, leave, request_id};
use cluster_types::{Availability, JoinToken, NodeState, Role, Subnet};
use http::StatusCode;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::fields::{self, Fields};
use super::info::{LocalNodeState, without_port};
use super::settings::Settings;
use super::{cache, cluster, phrases};
use crate::engine::Engine;
use crate::wire::{ApiError, ApiResult, Call, reply};

/// Docker's error messages, which clients match.
const ALREADY_IN_SWARM: &str = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.";
const NOT_IN_SWARM: &str = "This node is not part of a swarm";
const MANAGER_CANNOT_LEAVE: &str = "You are attempting to leave the swarm on a node that is participating as a manager. Demote it first; the last manager \
    leaves with `--force`, which erases all state of the swarm.";
/// Docker's default manager port. Scripts often specify it explicitly, so it is replaced with this
/// cluster's default port.
const DOCKER_PORT: &str = ":2377";
/// How long to wait for an unlocked daemon to finish starting, and the polling interval.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the first node to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn init(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let read =
        |body: &Fields<'_>| (init_request(body), init_settings(body), body.get::<bool>("ForceNewCluster"), body.non_zero("Availability"));
    let (request, settings, is_forced, availability) = fields::read_strict(&call.json().await?, read)?;
    let node = match LocalNodeState::query(engine).await {
        LocalNodeState::Inactive | LocalNodeState::Pending => call_without_timeout(engine.local()?.init(request)).await?.node_id,
        LocalNodeState::Manager(host) if is_forced => recover(engine, request).await.map(|()| host.node_id)?,
        LocalNodeState::Locked => return Err(unavailable(ApiError::LOCKED)),
        LocalNodeState::Manager(_) | LocalNodeState::Worker(_) => return Err(unavailable(ALREADY_IN_SWARM)),
    };
    set_availability(engine, &node, availability).await?;
    // Ignore a timeout, because the swarm has been created either way.
    drop(timeout(READY_TIMEOUT, wait_until_ready(engine, &node)).await);
    if settings != Settings::default() {
        let stored = settings.store(&engine.client, &cache::snapshot(engine).await?.cluster).await;
        stored.map_err(|fault| fault.prefixed("the swarm was created, but its settings were not stored"))?;
    }
    reply::json(&json!(node))
}

/// Waits until the node is ready and its version is stable. Clients update the new node right after
/// `init`. The node's version keeps changing until its agent has finished reporting, and each
/// change would make that update conflict.
async fn wait_until_ready(engine: &Engine, node: &str) -> Result<(), ApiError> {
    let mut seen = None;
    loop {
        let node = cache::find_one::<NodeView>(&engine.client, node).await?.node;
        if seen.replace(node.meta.version) == Some(node.meta.version) && node.status.state == NodeState::Ready {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn init_request(body: &Fields<'_>) -> pb::InitRequest {
    let (spec, pools) = (body.at("Spec"), body.get::<Vec<String>>("DefaultAddrPool"));
    // The Docker CLI always sends a subnet size of 24 by default, so treat 24 as unset unless an
    // address pool is specified too.
    let network_prefix = body.non_zero("SubnetSize").filter(|prefix| *prefix != 24 || !pools.is_empty()).unwrap_or_default();
    pb::InitRequest {
        name: spec.non_zero("Name").filter(|name| name != "default").unwrap_or_default(),
        advertise_address: advertise_address_of(body),
        network: Some(pb::NetworkPool {
            pool: pools.first().cloned().unwrap_or_default(),
            network_prefix,
            data_port: body.get("DataPathPort"),
        }),
        autolock: body.get::<bool>("AutoLockManagers") | cluster::autolock(&spec).unwrap_or_default(),
        ..Default::default()
    }
}

fn init_settings(body: &Fields<'_>) -> Settings {
    let mut settings = Settings::default().merged(&body.at("Spec"));
    settings.unused_pools = body.parsed("DefaultAddrPool", str::parse::<Subnet>).iter().skip(1).map(Subnet::to_string).collect();
    settings.is_named = !init_request(body).name.is_empty();
    settings.data_path_address = ignored_data_path_address(body);
    settings
}

/// Returns `DataPathAddr` if it differs from the advertised address, which container traffic
/// always uses.
fn ignored_data_path_address(body: &Fields<'_>) -> Option<String> {
    body.non_zero::<String>("DataPathAddr").filter(|address| address != without_port(&body.get::<String>("AdvertiseAddr")))
}

/// Returns the address to advertise. Rejects a specific `ListenAddr`, because the listen address is
/// fixed when the daemon starts.
fn advertise_address_of(body: &Fields<'_>) -> String {
    let (listen, advertise) = (body.get::<String>("ListenAddr"), body.get::<String>("AdvertiseAddr"));
    let host = without_port(&listen);
    if !host.is_empty() && !host.parse().is_ok_and(|host: IpAddr| host.is_unspecified()) {
        body.unsupported("ListenAddr", "the listen address is set with `cluster daemon --listen-addr`; pass only --advertise-addr");
    }
    advertise.strip_suffix(DOCKER_PORT).unwrap_or(&advertise).to_owned()
}

async fn recover(engine: &Engine, request: pb::InitRequest) -> Result<(), ApiError> {
    if request.autolock || request.network.is_some_and(|pool| pool != pb::NetworkPool::default()) {
        return Err(ApiError::not_implemented(
            "--force-new-cluster keeps the cluster's address pool and autolock setting; omit those flags",
        ));
    }
    // The only manager of a working cluster already is what a recovery would make it.
    let force = cache::snapshot(engine).await.is_ok_and(|moment| moment.cluster.managers == 1);
    if force {
        let host = call_with_timeout(engine.local()?.status(pb::StatusRequest {})).await?;
        if request.advertise_address.is_empty() || without_port(&request.advertise_address) == without_port(&host.advertise_address) {
            return Ok(());
        }
    }
    let request = pb::RecoverRequest { force, confirmed: true, advertise_address: request.advertise_address, ..Default::default() };
    Ok(call_without_timeout(engine.local()?.recover(futures::stream::iter([request]))).await.map(drop)?)
}

async fn set_availability(engine: &Engine, node: &str, availability: Option<Availability>) -> Result<(), ApiError> {
    let Some(wanted) = availability else { return Ok(()) };
    let availability = Some(pb::Availability::from(wanted).into());
    let request = pb::UpdateNodeRequest { reference: node.to_owned(), availability, request_id: request_id(), ..Default::default() };
    let undone = |failure| {
        ApiError::internal(format!("this node is in the swarm, but setting its availability to `{}` failed: {failure}", wanted.as_str()))
    };
    call_with_timeout(engine.client.control().update_node(request)).await.map(drop).map_err(undone)
}

pub(super) async fn join(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let read = |body: &Fields<'_>| {
        if let Some(address) = ignored_data_path_address(body) {
            tracing::warn!(address, "ignoring DataPathAddr: container traffic uses the advertised address");
        }
        (advertise_address_of(body), body.get::<String>("JoinToken"), body.get::<Vec<String>>("RemoteAddrs"), body.non_zero("Availability"))
    };
    let (advertise_address, token, managers, availability) = fields::read_strict(&call.json().await?, read)?;
    if !matches!(LocalNodeState::query(engine).await, LocalNodeState::Inactive | LocalNodeState::Pending) {
        return Err(unavailable(ALREADY_IN_SWARM));
    }
    let availability = availability.filter(|availability| *availability != Availability::Active);
    if token.parse::<JoinToken>().map_err(|error| ApiError::bad_request(error).prefixed("invalid join token"))?.role == Role::Worker
        && availability.is_some()
    {
        return Err(ApiError::not_implemented(
            "a worker always joins as active; omit --availability and use `docker node update` on a manager",
        ));
    }
    let mut fault = ApiError::bad_request("at least 1 RemoteAddr is required to join");
    for address in managers {
        let address = address.strip_suffix(DOCKER_PORT).map_or(address.clone(), |host| format!("{host}:{DEFAULT_PORT}"));
        match send_join(engine, pb::JoinRequest { token: token.clone(), address, advertise_address: advertise_address.clone() }).await {
            Ok(node) => return set_availability(engine, &node, availability).await.and(reply::empty(StatusCode::OK)),
            Err(failed) => fault = failed,
        }
    }
    Err(fault)
}

/// Joins the cluster and returns the new node's ID.
async fn send_join(engine: &Engine, request: pb::JoinRequest) -> Result<String, ApiError> {
    let phrase = phrases::rpc("InvalidArgument", "A valid join token is necessary to join this cluster");
    let rejected = |failure| phrases::on_code(failure, code::TOKEN, &phrase);
    let mut checks = call_without_timeout(engine.local()?.join(request)).await.map_err(rejected)?;
    while let Some(check) = checks.message().await.map_err(|status| rejected(status.into()))? {
        if !check.node_id.is_empty() {
            return Ok(check.node_id);
        }
    }
    Err(ApiError::internal("the daemon ended the join without a result"))
}

pub(super) async fn leave(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let force = call.flag("force");
    match LocalNodeState::query(engine).await {
        LocalNodeState::Inactive => return Err(unavailable(NOT_IN_SWARM)),
        LocalNodeState::Manager(_) if !force => return Err(unavailable(MANAGER_CANNOT_LEAVE)),
        LocalNodeState::Locked if !force => return Err(unavailable(ApiError::LOCKED)),
        LocalNodeState::Locked => {
            call_with_timeout(engine.client.lock()?.abandon(pb::AbandonRequest {})).await?;
            wait_until_started(engine).await?;
        }
        LocalNodeState::Pending | LocalNodeState::Manager(_) | LocalNodeState::Worker(_) => {
            leave::leave(&engine.client, force, leave::DEFAULT_TIMEOUT, &|_| ()).await?;
        }
    }
    reply::empty(StatusCode::OK)
}

pub(super) async fn unlock(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let key = fields::read_strict(&call.json().await?, |body| body.get("UnlockKey"))?;
    if !matches!(LocalNodeState::query(engine).await, LocalNodeState::Locked) {
        return Err(ApiError::conflict("swarm is not locked"));
    }
    let unlocked = call_with_timeout(engine.client.lock()?.unlock(pb::UnlockRequest { key })).await.map_err(ApiError::from);
    unlocked.map_err(|fault| if fault.status.is_server_error() { fault } else { fault.prefixed("invalid key") })?;
    wait_until_started(engine).await?;
    reply::empty(StatusCode::OK)
}

async fn wait_until_started(engine: &Engine) -> Result<(), ApiError> {
    let wait = async {
        while matches!(LocalNodeState::query(engine).await, LocalNodeState::Locked | LocalNodeState::Pending) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(START_TIMEOUT, wait).await.map_err(|_| unavailable("the daemon did not finish starting in time; check its log"))
}

fn unavailable(message: &str) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
}
