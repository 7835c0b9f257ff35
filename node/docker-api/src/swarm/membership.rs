//! `docker swarm init`, `join`, `leave` and `unlock`, which are forwarded to this host's daemon.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::{DEFAULT_PORT, pb};
use cluster_client::{NodeView, answer, outcome, request_id};
use cluster_types::{Availability, JoinToken, NodeState, Role};
use http::StatusCode;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::fields::{self, Fields};
use super::standing::{Standing, without_port};
use super::{cluster, memory};
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, reply};

/// Docker's error messages, which clients match.
const MEMBER: &str = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.";
const NO_MEMBER: &str = "This node is not part of a swarm";
const MANAGER: &str = "You are attempting to leave the swarm on a node that is participating as a manager. Demote it first; the last manager \
    leaves with `--force`, which erases all state of the swarm.";
/// Docker's manager port. Scripts use it to mean the default port.
const DOCKER_PORT: &str = ":2377";
/// How long to wait for an unlocked daemon to finish starting, and the polling interval.
const START: Duration = Duration::from_secs(30);
const AGAIN: Duration = Duration::from_millis(100);
/// How long to wait for the first node to become ready.
const READY: Duration = Duration::from_secs(5);

pub(super) async fn init(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let read = |body: &Fields<'_>| (first(body), body.get::<bool>("ForceNewCluster"), body.said("Availability"));
    let (request, is_forced, availability) = fields::read_all(&call.json().await?, read)?;
    let node = match Standing::of(engine).await {
        Standing::Inactive | Standing::Pending => outcome(engine.local()?.init(request)).await?.node_id,
        Standing::Manager(host) if is_forced => recover(engine, request).await.map(|()| host.node_id)?,
        Standing::Locked => return Err(unavailable(Fault::LOCKED)),
        Standing::Manager(_) | Standing::Worker(_) => return Err(unavailable(MEMBER)),
    };
    make_available(engine, &node, availability).await?;
    // The swarm exists even if this times out.
    drop(timeout(READY, ready(engine, &node)).await);
    reply::json(&json!(node))
}

/// Waits until the node is ready and its version is stable. Clients update the new node
/// immediately, and its version keeps changing until its agent has finished reporting.
async fn ready(engine: &Engine, node: &str) -> Result<(), Fault> {
    let mut seen = None;
    loop {
        let node = memory::one::<NodeView>(&engine.client, node).await?.node;
        if seen.replace(node.meta.version) == Some(node.meta.version) && node.status.state == NodeState::Ready {
            return Ok(());
        }
        sleep(AGAIN).await;
    }
}

fn first(body: &Fields<'_>) -> pb::InitRequest {
    let (spec, pools) = (body.at("Spec"), body.get::<Vec<String>>("DefaultAddrPool"));
    if pools.len() > 1 {
        body.refuse("DefaultAddrPool", "a cluster has only one address pool; specify one that is large enough");
    }
    // The Docker CLI always sends its default of 24, so that value only counts if a pool is
    // specified too.
    let network_prefix = body.said("SubnetSize").filter(|prefix| *prefix != 24 || !pools.is_empty()).unwrap_or_default();
    pb::InitRequest {
        name: spec.said("Name").filter(|name| name != "default").unwrap_or_default(),
        advertise_address: advertised(body),
        network: Some(pb::NetworkPool { pool: pools.concat(), network_prefix, data_port: body.get("DataPathPort") }),
        autolock: body.get::<bool>("AutoLockManagers") | cluster::autolock(&spec).unwrap_or_default(),
    }
}

/// Returns the address to advertise. The listen address cannot be changed, because it is set when
/// the daemon starts.
fn advertised(body: &Fields<'_>) -> String {
    let (listen, advertise) = (body.get::<String>("ListenAddr"), body.get::<String>("AdvertiseAddr"));
    let host = without_port(&listen);
    if !host.is_empty() && !host.parse().is_ok_and(|host: IpAddr| host.is_unspecified()) {
        body.refuse("ListenAddr", "the listen address is set with `cluster daemon --listen-addr`; pass only --advertise-addr");
    }
    body.only("DataPathAddr", &[without_port(&advertise)], "container traffic always uses the advertised address; omit it");
    advertise.strip_suffix(DOCKER_PORT).unwrap_or(&advertise).to_owned()
}

async fn recover(engine: &Engine, request: pb::InitRequest) -> Result<(), Fault> {
    if request.autolock || request.network.is_some_and(|pool| pool != pb::NetworkPool::default()) {
        return Err(Fault::refused("--force-new-cluster keeps the cluster's address pool and autolock setting; omit those flags"));
    }
    let request = pb::RecoverRequest { confirmed: true, advertise_address: request.advertise_address, ..Default::default() };
    Ok(outcome(engine.local()?.recover(futures::stream::iter([request]))).await.map(drop)?)
}

async fn make_available(engine: &Engine, node: &str, availability: Option<Availability>) -> Result<(), Fault> {
    let Some(wanted) = availability else { return Ok(()) };
    let availability = Some(pb::Availability::from(wanted).into());
    let request = pb::UpdateNodeRequest { reference: node.to_owned(), availability, request_id: request_id(), ..Default::default() };
    let undone = |failure| {
        Fault::failed(format!("this node is in the swarm, but setting its availability to `{}` failed: {failure}", wanted.word()))
    };
    answer(engine.client.control().update_node(request)).await.map(drop).map_err(undone)
}

pub(super) async fn join(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let read = |body: &Fields<'_>| {
        (advertised(body), body.get::<String>("JoinToken"), body.get::<Vec<String>>("RemoteAddrs"), body.said("Availability"))
    };
    let (advertise_address, token, managers, availability) = fields::read_all(&call.json().await?, read)?;
    if !matches!(Standing::of(engine).await, Standing::Inactive | Standing::Pending) {
        return Err(unavailable(MEMBER));
    }
    let availability = availability.filter(|availability| *availability != Availability::Active);
    if token.parse::<JoinToken>().map_err(Fault::bad)?.role == Role::Worker && availability.is_some() {
        return Err(Fault::refused("a worker always joins as active; omit --availability and use `docker node update` on a manager"));
    }
    let mut fault = Fault::bad("at least 1 RemoteAddr is required to join");
    for address in managers {
        let address = address.strip_suffix(DOCKER_PORT).map_or(address.clone(), |host| format!("{host}:{DEFAULT_PORT}"));
        match enter(engine, pb::JoinRequest { token: token.clone(), address, advertise_address: advertise_address.clone() }).await {
            Ok(node) => return make_available(engine, &node, availability).await.and(reply::empty(StatusCode::OK)),
            Err(failed) => fault = failed,
        }
    }
    Err(fault)
}

/// Joins the cluster and returns the new node's ID.
async fn enter(engine: &Engine, request: pb::JoinRequest) -> Result<String, Fault> {
    let mut checks = outcome(engine.local()?.join(request)).await?;
    while let Some(check) = checks.message().await? {
        if !check.node_id.is_empty() {
            return Ok(check.node_id);
        }
    }
    Err(Fault::failed("the daemon ended the join without a result"))
}

pub(super) async fn leave(engine: &Arc<Engine>, call: Call) -> Answer {
    let force = call.flag("force");
    match Standing::of(engine).await {
        Standing::Inactive => return Err(unavailable(NO_MEMBER)),
        Standing::Manager(_) if !force => return Err(unavailable(MANAGER)),
        Standing::Locked if !force => return Err(unavailable(Fault::LOCKED)),
        Standing::Locked => {
            answer(engine.client.lock()?.abandon(pb::AbandonRequest {})).await?;
            started(engine).await?;
        }
        Standing::Pending | Standing::Manager(_) | Standing::Worker(_) => {
            _ = outcome(engine.local()?.leave(pb::LeaveRequest { force })).await?
        }
    }
    reply::empty(StatusCode::OK)
}

pub(super) async fn unlock(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let key = fields::read_all(&call.json().await?, |body| body.get("UnlockKey"))?;
    if !matches!(Standing::of(engine).await, Standing::Locked) {
        return Err(Fault::conflict("swarm is not locked"));
    }
    answer(engine.client.lock()?.unlock(pb::UnlockRequest { key })).await?;
    started(engine).await?;
    reply::empty(StatusCode::OK)
}

async fn started(engine: &Engine) -> Result<(), Fault> {
    let wait = async {
        while matches!(Standing::of(engine).await, Standing::Locked | Standing::Pending) {
            sleep(AGAIN).await;
        }
    };
    timeout(START, wait).await.map_err(|_| unavailable("the daemon did not finish starting in time; check its log"))
}

fn unavailable(message: &str) -> Fault {
    Fault::new(StatusCode::SERVICE_UNAVAILABLE, message)
}
