//! `cluster join`: this node enters a cluster. Each check is told before anything is kept; a failure leaves the node outside.

mod overlay;
mod verdict;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster_api::pb::ca_client::CaClient;
use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind, identity, pb, tls};
use cluster_types::{JoinToken, Role};
use tonic::Status;
use tonic::transport::Channel;

use crate::host::Host;
use crate::identity_store::StoredIdentity;
use crate::managers;
use crate::member::{Member, credentials};
use cluster_host::address::{self, Advertise};
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::files::remove_directory;
use cluster_host::machine;

/// How long a manager's port may take to accept a connection. The kernel does that, however busy the host is.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a manager whose port is open may take to respond, at each attempt.
const RESPONSE_TIMEOUTS: [Duration; 3] = [Duration::from_secs(10), Duration::from_secs(30), Duration::from_secs(60)];
/// How long a manager may take for each later step. Those are not repeated, because one of them creates the node.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Certificates are backdated by an hour: a clock that is further off would refuse them.
const CLOCK_LIMIT: Duration = Duration::from_secs(50 * 60);
/// A clock that is off by more is worth a word.
const CLOCK_WARNING: Duration = Duration::from_secs(5);

/// What came of a check that did not fail.
pub(crate) enum Checked {
    /// It passed, in words.
    Passed(String),
    /// It was not made: why.
    Skipped(String),
}

impl Checked {
    /// As the user is told of it.
    pub(crate) fn told(self, check: &str) -> pb::JoinResponse {
        let (result, skipped) = match self {
            Self::Passed(result) => (result, false),
            Self::Skipped(result) => (result, true),
        };
        pb::JoinResponse { check: check.to_owned(), result, skipped, ..pb::JoinResponse::default() }
    }
}

/// Tells the user of a check: its name and what came out.
pub(crate) type Tell<'a> = &'a (dyn Fn(&str, Checked) + Send + Sync);

/// The manager that is to let this node in, and the node's own address. All checks have passed.
pub(crate) struct Entrance {
    channel: Channel,
    manager: String,
    advertise: Advertise,
}

/// Enters the cluster that the token names, through the manager at the address.
///
/// # Errors
/// As [`check`]; also when the managers refuse.
pub(crate) async fn join(host: &Host, request: &pb::JoinRequest, tell: Tell<'_>) -> Result<Member, DaemonError> {
    let entrance = check(&host.config, request, tell).await?;
    let identity = admit(entrance, request).await?;
    tell("certificate", Checked::Passed(format!("issued: this node is a {}", role_word(token(request)?.role))));
    enter(host, identity).await
}

/// Whether this host can enter the cluster that the token names. Nothing is changed.
///
/// # Errors
/// When the token is none or not this cluster's, the manager cannot be reached, the clock is off, the cluster's addresses are not free here, or
/// the overlay's packets do not pass.
pub(crate) async fn check(config: &DaemonConfig, request: &pb::JoinRequest, tell: Tell<'_>) -> Result<Entrance, DaemonError> {
    let token = token(request)?;
    let manager = address::resolve(&request.address, cluster_api::DEFAULT_PORT).map_err(DaemonError::host("the manager's address"))?;
    let channel = tls::connect_to_join(&manager.to_string(), token.ca_digest).map_err(DaemonError::host("the manager's address"))?;
    check_manager(&channel, &manager.to_string(), &token, tell).await?;
    let asked = Some(request.advertise_address.as_str()).filter(|asked| !asked.is_empty()).or(config.advertise.as_deref());
    let advertise =
        address::choose(asked, config.listen.port(), Some(manager)).map_err(DaemonError::host("finding this node's address"))?;
    tell("address", Checked::Passed(format!("{} ({})", advertise.address, advertise.reason)));
    let manager = manager.to_string();
    let overlay = overlay::Asked { channel: &channel, manager: &manager, token: &request.token, advertise: &advertise };
    overlay.check(config.runtime, tell).await?;
    Ok(Entrance { channel, manager, advertise })
}

fn token(request: &pb::JoinRequest) -> Result<JoinToken, DaemonError> {
    request.token.parse().map_err(|error: cluster_types::token::InvalidToken| {
        DaemonError::Manager(ApiError::new(ApiErrorKind::Invalid, code::TOKEN, error.to_string()))
    })
}

/// A worker of the token's own cluster goes over to another manager: those that it knew are gone, with their addresses. It stays the node that
/// it is, and its containers run on.
///
/// # Errors
/// As [`join`]; also for a manager, and a node of another cluster.
pub(crate) async fn follow(host: &Host, slot: &mut Option<Member>, request: &pb::JoinRequest, tell: Tell<'_>) -> Result<(), DaemonError> {
    let same = |member: &&Member, token: &JoinToken| member.role() == Role::Worker && member.credentials.root_digest() == token.ca_digest;
    let token = request.token.parse().ok();
    let found = slot.as_ref().zip(token.as_ref()).filter(|(member, token)| same(member, token));
    let (member, token) = found.ok_or(DaemonError::AlreadyMember)?;
    let manager = address::resolve(&request.address, cluster_api::DEFAULT_PORT).map_err(DaemonError::host("the manager's address"))?;
    let channel = tls::connect_to_join(&manager.to_string(), token.ca_digest).map_err(DaemonError::host("the manager's address"))?;
    check_manager(&channel, &manager.to_string(), token, tell).await?;
    let identity = StoredIdentity { managers: vec![manager.to_string()], ..member.identity.clone() };
    host.identities.save(&identity).map_err(DaemonError::host("keeping the manager's address"))?;
    if let Some(member) = slot.take() {
        member.stop(host).await;
    }
    *slot = Some(Member::start(host, identity).await?);
    tell("node", Checked::Passed("of this cluster already: it goes to that manager now, and its containers run on".to_owned()));
    Ok(())
}

/// Keeps the identity and starts; on a failure the node leaves again.
async fn enter(host: &Host, identity: StoredIdentity) -> Result<Member, DaemonError> {
    remove_directory(&host.config.data_dir.join("agent")).map_err(DaemonError::host("removing an old ledger"))?;
    host.identities.save(&identity).map_err(DaemonError::host("keeping this node's identity"))?;
    match Member::start(host, identity.clone()).await {
        Ok(member) => Ok(member),
        Err(error) => {
            if let Err(left) = managers::leave(&identity.managers, &credentials(&identity)?, true).await {
                tracing::warn!(error = %left, "the managers may still list this node: `cluster node rm --force` it");
            }
            host.identities.forget().map_err(DaemonError::host("forgetting this node's identity"))?;
            Err(error)
        }
    }
}

/// Reaches the manager, whose certificate must match the token, and compares the clocks.
async fn check_manager(channel: &Channel, address: &str, token: &JoinToken, tell: Tell<'_>) -> Result<(), DaemonError> {
    let root = root(channel, address).await?;
    let presented = identity::certificate_der(&root.certificate_pem).map_err(DaemonError::host("the cluster's root certificate"))?;
    if identity::digest(&presented) != token.ca_digest {
        return Err(foreign(address));
    }
    tell("reach", Checked::Passed(format!("{address}: the certificate matches the token")));
    check_clock(root.now_ms, tell)
}

/// The cluster's root certificate and the manager's time. A port that is closed fails at once; a slow manager is asked again.
async fn root(channel: &Channel, address: &str) -> Result<pb::GetRootResponse, DaemonError> {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::TcpStream::connect(address)).await;
    let connected = connected.map_err(|_| unreachable(address, &format!("no connection within {} s", CONNECT_TIMEOUT.as_secs())))?;
    drop(connected.map_err(|error| unreachable(address, &error.to_string()))?);
    let mut reason = String::new();
    for limit in RESPONSE_TIMEOUTS {
        reason = match tokio::time::timeout(limit, CaClient::new(channel.clone()).get_root(pb::GetRootRequest {})).await {
            Ok(Ok(root)) => return Ok(root.into_inner()),
            Ok(Err(status)) => certificate_error(address, &status).map_or_else(|| Ok(cluster_api::status::root_cause(&status)), Err)?,
            Err(_) => format!("no response within {} s", limit.as_secs()),
        };
    }
    Err(unresponsive(address, &reason))
}

fn check_clock(manager_ms: u64, tell: Tell<'_>) -> Result<(), DaemonError> {
    let here = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let apart = here.abs_diff(Duration::from_millis(manager_ms));
    if apart > CLOCK_LIMIT {
        let reason = format!(
            "this host's clock is {} min {} the manager's (here {} s, there {} s since 1970): set it, then join again",
            apart.as_secs() / 60,
            if here.as_millis() > u128::from(manager_ms) { "ahead of" } else { "behind" },
            here.as_secs(),
            manager_ms / 1000,
        );
        return Err(DaemonError::Manager(ApiError::new(ApiErrorKind::Precondition, code::CLOCK, reason)));
    }
    let warning = if apart > CLOCK_WARNING { "; certificates and logs will disagree, consider NTP" } else { "" };
    tell("clock", Checked::Passed(format!("{} ms apart{warning}", apart.as_millis())));
    Ok(())
}

/// Gets a certificate for a new key.
async fn admit(entrance: Entrance, request: &pb::JoinRequest) -> Result<StoredIdentity, DaemonError> {
    let Entrance { channel, manager, advertise } = entrance;
    let (key, csr_pem) = cluster_manager::ca::generate_key_and_csr().map_err(DaemonError::host("making this node's key"))?;
    let issue = pb::IssueRequest {
        token: request.token.clone(),
        csr_pem,
        description: Some(pb::NodeDescription::from(&machine::describe(address::underlay(advertise.address)))),
        advertise_address: advertise.address.to_string(),
    };
    let mut client = CaClient::new(channel);
    let issued = tokio::time::timeout(STEP_TIMEOUT, client.issue(issue)).await;
    let issued = issued.map_err(|_| unresponsive(&manager, &format!("no certificate within {} s", STEP_TIMEOUT.as_secs())))?;
    let issued = issued.map_err(ApiError::from)?.into_inner();
    let managers = if issued.manager_addresses.is_empty() { vec![manager] } else { issued.manager_addresses };
    Ok(StoredIdentity {
        certificate: issued.certificate_pem,
        key,
        root: issued.root_pem,
        advertise: advertise.address,
        raft_id: None,
        managers,
        incarnation: 0,
        preferred_address: Some(advertise.address.ip()).filter(|ip| address::is_local(*ip)),
    })
}

fn role_word(role: Role) -> &'static str {
    match role {
        Role::Worker => "worker",
        Role::Manager => "manager",
    }
}

fn unreachable(address: &str, reason: &str) -> DaemonError {
    let what = format!("the manager at {address} cannot be reached: {reason}");
    let error = ApiError::new(ApiErrorKind::Unavailable, code::MANAGER_UNREACHABLE, what);
    DaemonError::Manager(error.hint("check the address and that its port is open from here; nothing was changed"))
}

fn unresponsive(address: &str, reason: &str) -> DaemonError {
    let what = format!("the port {address} is open, but no manager responds there: {reason}");
    let error = ApiError::new(ApiErrorKind::Unavailable, code::MANAGER_UNREACHABLE, what);
    DaemonError::Manager(error.hint("check that it is a manager's port and that neither host is overloaded, then run the command again"))
}

fn foreign(address: &str) -> DaemonError {
    let what = format!("the manager at {address} belongs to another cluster than the token");
    let error = ApiError::new(ApiErrorKind::Denied, code::TOKEN, what);
    DaemonError::Manager(error.hint("`cluster join-token worker` on a manager of the cluster prints its token; nothing was changed"))
}

/// The error for a manager's certificate that is of another cluster or not valid at this host's time. TLS hides both below "transport error".
fn certificate_error(address: &str, status: &Status) -> Option<DaemonError> {
    let deepest = cluster_api::status::root_cause(status);
    if deepest.contains("UnknownIssuer") {
        return Some(foreign(address));
    }
    ["NotValidYet", "Expired", "not valid yet", "expired"].iter().any(|word| deepest.contains(word)).then(|| {
        let what = format!("the certificate of {address} does not hold at this host's time: set the clocks, then join again ({deepest})");
        DaemonError::Manager(ApiError::new(ApiErrorKind::Precondition, code::CLOCK, what))
    })
}
