//! The CA's gRPC service. Anyone can fetch the root certificate. Probes and a node's first
//! certificate require a join token, and renewals require the certificate of a known node.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::incoming::Peer;
use cluster_api::pb::ca_server::Ca;
use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_api::{Caller, Identity, pb};
use cluster_state::View;
use cluster_types::{Change, JoinToken, Meta, Node, NodeId, NodeNetwork, NodeSpec, NodeStatus, Object, Role, Timestamp};
use sha2::{Digest as _, Sha256};
use tonic::{Request, Response, Status};

use super::{CaError, NodeCertificate, ProbeHandler, certificate, token};
use crate::clock::{Clock as _, SystemClock};
use crate::core::{Core, manager_addresses, require_cluster};
use crate::node_description;
use crate::request::IdempotencyKey;

/// How often an admission is repeated because another change of the cluster object came first.
const MAX_ADMISSION_ATTEMPTS: u32 = 500;

/// The CA service of one manager.
#[derive(Clone)]
pub(crate) struct CaService {
    pub(crate) core: Arc<Core>,
    pub(crate) probes: ProbeHandler,
}

#[tonic::async_trait]
impl Ca for CaService {
    async fn get_root(&self, _: Request<pb::GetRootRequest>) -> Result<Response<pb::GetRootResponse>, Status> {
        let view = self.core.raft.view();
        let cluster = require_cluster(&view)?;
        let (certificate_pem, incarnation) = (cluster.ca.certificate.clone(), cluster.incarnation);
        let (now_ms, format) = (self.core.clock.wall().0, cluster_types::FormatVersion::CURRENT.0);
        Ok(Response::new(pb::GetRootResponse { certificate_pem, now_ms, incarnation, format }))
    }

    async fn issue(&self, request: Request<pb::IssueRequest>) -> Result<Response<pb::IssueResponse>, Status> {
        let from = peer_address(&request);
        Ok(Response::new(issue(&self.core, request.into_inner(), from).await?))
    }

    async fn probe(&self, request: Request<pb::ProbeRequest>) -> Result<Response<pb::ProbeResponse>, Status> {
        let from = peer_address(&request);
        Ok(Response::new(self.probes.handle(&self.core, from, request.into_inner()).await?))
    }

    async fn renew(&self, request: Request<pb::RenewRequest>) -> Result<Response<pb::IssueResponse>, Status> {
        let own = peer_identity(&request)?;
        self.core.term().ok_or_else(|| self.core.not_leader_error())?;
        let view = self.core.read_current().await?;
        let node = view.node(own.node).ok_or_else(ApiError::removed)?;
        // Authorization used the local state, which may be stale. Check again with this view, which
        // includes all writes before the request.
        if own.is_superseded(node.status.certified) {
            return Err(ApiError::superseded().into());
        }
        self.core.presented_certificates().insert(node.id, own.state_version);
        if own.ended {
            let hostname = &node.description.hostname;
            tracing::warn!(node = %node.id, hostname, "a node reconnected with an expired certificate; issuing a new one");
        }
        Ok(Response::new(self.core.issue_certificate(&view, node, &request.get_ref().csr_pem, peer_address(&request))?))
    }
}

/// Returns the IP address of the connection's peer.
fn peer_address<T>(request: &Request<T>) -> Option<IpAddr> {
    match request.extensions().get::<Peer>() {
        Some(Peer::Network { address, .. }) => Some(address.ip()),
        Some(Peer::Socket) | None => None,
    }
}

/// Returns the identity of the connection's peer. A node can only renew its own certificate. Not
/// even a manager can do so for another node, so renewals are never forwarded.
fn peer_identity<T>(request: &Request<T>) -> Result<Identity, Status> {
    let shown = match request.extensions().get::<Peer>() {
        Some(Peer::Network { identity, .. }) => identity.clone(),
        Some(Peer::Socket) | None => None,
    };
    let shown = shown.ok_or_else(|| Status::unauthenticated("renewal requires the node's existing certificate"))?;
    if Caller::from_request(request)?.node != Some(shown.node) {
        return Err(ApiError::denied("a node must renew its own certificate: renewal on behalf of another node is not allowed").into());
    }
    Ok(shown)
}

/// Admits a node: creates its node object, then issues its certificate.
async fn issue(core: &Core, request: pb::IssueRequest, from: Option<IpAddr>) -> Result<pb::IssueResponse, ApiError> {
    // Check the token against the local state first, so that only plausible callers can trigger a
    // quorum read. A node whose response was lost may have used up the token itself.
    check_token(core, &core.raft.view(), &request.token, &request.advertise_address, true)?;
    let (id, mut attempt) = (node_id(&request.csr_pem)?, 0);
    let view = loop {
        match admit(core, id, &request).await {
            // Nodes that join together compete to count the uses of their token.
            Err(error) if error.kind == ApiErrorKind::Conflict && attempt < MAX_ADMISSION_ATTEMPTS => attempt += 1,
            admitted => break admitted?,
        }
    };
    let node = view.node(id).ok_or_else(removed_node_error)?;
    tracing::info!(node = %id, role = ?node.spec.role, hostname = node.description.hostname, "admitted a node");
    core.issue_certificate(&view, node, &request.csr_pem, from)
}

/// Creates a node unless it exists, and counts the use of its token in the same step.
async fn admit(core: &Core, id: NodeId, request: &pb::IssueRequest) -> Result<Arc<View>, ApiError> {
    let view = core.read_current().await?;
    let token = check_token(core, &view, &request.token, &request.advertise_address, view.node(id).is_some())?;
    let node = new_node(id, token.role, request)?;
    if node.is_outdated() {
        let error =
            ApiError::new(ApiErrorKind::Precondition, code::OUTDATED, "this host runs an older version of cluster than the managers");
        return Err(error.hint("install their version; on a manager, this does so and adds the host: cluster node add USER@HOST"));
    }
    if view.was_removed(id) {
        return Err(removed_node_error());
    }
    if view.node(id).is_some() {
        return Ok(view);
    }
    let cluster = require_cluster(&view)?;
    let expect = cluster.meta.version;
    let counted = token::after_use(cluster, &token).map(|used| Change::Update { object: Object::Cluster(Arc::new(used)), expect });
    let key = IdempotencyKey::hashed(&["Issue", &id.to_string(), &expect.0.to_string()]);
    core.propose(key, [Change::Create(Object::Node(Arc::new(node)))].into_iter().chain(counted).collect()).await
}

/// Validates a join token. `address` is only used for logging.
pub(super) fn check_token(core: &Core, view: &View, token: &str, address: &str, may_be_used_up: bool) -> Result<JoinToken, ApiError> {
    let invalid = |message: String| ApiError::new(ApiErrorKind::Denied, code::TOKEN, message);
    let wanted: JoinToken = token.parse().map_err(|error: cluster_types::token::InvalidToken| invalid(error.to_string()))?;
    match token::check(require_cluster(view)?, &wanted, core.latest_time()) {
        Err(refused) if refused != token::JoinTokenError::UsedUp || !may_be_used_up => {
            tracing::warn!(%refused, address, "rejected a join request");
            Err(invalid(refused.to_string()).hint("join again with the new token"))
        }
        Ok(_) | Err(_) => Ok(wanted),
    }
}

/// Derives the node id from the public key, so that retrying after a lost response does not create
/// a second node.
fn node_id(request_pem: &str) -> Result<NodeId, ApiError> {
    let key = certificate::requested_key(request_pem).map_err(api_error)?;
    let digest = Sha256::digest(rcgen::PublicKeyData::subject_public_key_info(&key));
    let (first, _) = digest.split_at(16);
    Ok(NodeId::from_bits(first.iter().fold(0, |bits, byte| bits << 8 | u128::from(*byte))))
}

fn removed_node_error() -> ApiError {
    ApiError::denied("this key belongs to a removed node; generate a new key and join again")
}

fn new_node(id: NodeId, role: Role, request: &pb::IssueRequest) -> Result<Node, ApiError> {
    let missing = || cluster_api::FieldError::new("description", "is missing");
    let description = request.description.clone().ok_or_else(missing)?;
    let description = node_description::parse(description).map_err(|error| error.within("description"))?;
    if request.advertise_address.len() > node_description::TEXT_BYTES {
        let reason = format!("is longer than {} bytes", node_description::TEXT_BYTES);
        return Err(cluster_api::FieldError::new("advertise_address", reason).into());
    }
    let status = NodeStatus {
        message: "joined, but has not connected yet".to_owned(),
        address: request.advertise_address.clone(),
        ..NodeStatus::default()
    };
    let spec = NodeSpec { role, ..NodeSpec::default() };
    Ok(Node {
        meta: Meta::default(),
        id,
        spec,
        description,
        status,
        manager: None,
        number: None,
        found_volumes: [].into(),
        network: NodeNetwork::default(),
    })
}

impl Core {
    /// Issues a certificate for a node in its current role.
    fn issue_certificate(&self, view: &View, node: &Node, request_pem: &str, from: Option<IpAddr>) -> Result<pb::IssueResponse, ApiError> {
        let issued = sign(view, (node, from), request_pem, self.latest_time(), self.certificate_lifetime)?;
        let raft_member = pb::HeldSeat { raft_id: node.manager.as_ref().map_or(0, |raft_member| raft_member.raft_id) };
        Ok(pb::IssueResponse { seat: Some(raft_member), ..issued })
    }
}

/// Issues a new certificate to this manager from its local state. This is needed once its
/// certificate has expired, because no peer then accepts its connections. Returns `None` if the
/// node is not a manager in the local state. The new private key is returned with the certificate
/// and never leaves the host.
///
/// # Errors
/// Fails if the root in the state is unusable, or if the system's random number generator fails.
pub fn issue_own_certificate(view: &View, own: NodeId, lifetime: Duration) -> Result<Option<(pb::IssueResponse, String)>, ApiError> {
    let Some(node) = view.node(own).filter(|node| node.role() == Role::Manager) else { return Ok(None) };
    let (key_pem, request_pem) = certificate::generate_key_and_csr().map_err(api_error)?;
    let address = node.manager.as_ref().map(|raft_member| raft_member.address.ip());
    Ok(Some((sign(view, (node, address), &request_pem, SystemClock::default().wall(), lifetime)?, key_pem)))
}

/// Signs a node certificate. The response omits the node's Raft membership, which only the leader
/// knows reliably.
fn sign(
    view: &View,
    (node, address): (&Node, Option<IpAddr>),
    request_pem: &str,
    now: Timestamp,
    lifetime: Duration,
) -> Result<pb::IssueResponse, ApiError> {
    let cluster = require_cluster(view)?;
    let role = node.role();
    let certificate =
        NodeCertificate { cluster: cluster.id, node: node.id, role, state_version: view.state_version(), now, lifetime, address };
    let leaf = certificate.issue(&cluster.ca, request_pem).map_err(api_error)?;
    Ok(pb::IssueResponse {
        node_id: node.id.to_string(),
        cluster_id: cluster.id.to_string(),
        role: pb::Role::from(role).into(),
        certificate_pem: format!("{leaf}{}{}", cluster.ca.certificate, cluster.ca_lineage.concat()),
        root_pem: cluster.trusted_roots(),
        manager_addresses: manager_addresses(view),
        seat: None,
    })
}

fn api_error(error: CaError) -> ApiError {
    match error {
        CaError::Request(_) | CaError::KeyKind => cluster_api::FieldError::new("csr_pem", error.to_string()).into(),
        CaError::Root(_) => ApiError::internal(error.to_string()),
    }
}
