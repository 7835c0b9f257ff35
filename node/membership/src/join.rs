//! Implements `cluster join`. The checks run, and their results are reported, before anything is
//! stored. After a failure the node is not a member.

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
use crate::member::{Member, credentials};
use crate::{leave, managers};
use cluster_host::address::{self, AdvertiseAddress};
use cluster_host::config::DaemonConfig;
use cluster_host::error::DaemonError;
use cluster_host::files::remove_directory;
use cluster_host::machine;

/// How long a manager's port may take to accept a connection. The kernel accepts connections
/// itself, so this does not depend on how busy the manager is.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The response timeouts of successive attempts, once the manager's port is known to be open.
const RESPONSE_TIMEOUTS: [Duration; 3] = [Duration::from_secs(10), Duration::from_secs(30), Duration::from_secs(60)];
/// The timeout of each request after the manager has first responded. These requests are not
/// retried, because one of them creates the node.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum clock difference to the manager. Certificates are backdated by an hour, so a clock
/// that is further behind would reject them.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(50 * 60);
/// The clock difference above which a warning is shown.
const CLOCK_SKEW_WARNING: Duration = Duration::from_secs(5);

/// The result of a check that did not fail.
pub(crate) enum CheckResult {
    /// The check passed. Contains a description of the result.
    Passed(String),
    /// The check was skipped. Contains the reason.
    Skipped(String),
}

impl CheckResult {
    /// Converts the result to a progress message for the client.
    pub(crate) fn into_response(self, check: &str) -> pb::JoinResponse {
        let (result, skipped) = match self {
            Self::Passed(result) => (result, false),
            Self::Skipped(result) => (result, true),
        };
        pb::JoinResponse { check: check.to_owned(), result, skipped, ..pb::JoinResponse::default() }
    }
}

/// A callback that reports the name and result of a check to the user.
pub(crate) type Reporter<'a> = &'a (dyn Fn(&str, CheckResult) + Send + Sync);

/// The manager to join through and this node's advertise address, after all checks have passed.
pub(crate) struct JoinTarget {
    channel: Channel,
    manager: String,
    advertise: AdvertiseAddress,
}

/// Joins the cluster that issued the token, through the manager at the requested address.
///
/// # Errors
/// A [`check`] fails, or the managers reject the node.
pub(crate) async fn join(host: &Host, request: &pb::JoinRequest, tell: Reporter<'_>) -> Result<Member, DaemonError> {
    let entrance = check(&host.config, host.engine.network.is_some(), request, tell).await?;
    let identity = request_certificate(entrance, request).await?;
    tell("certificate", CheckResult::Passed(format!("issued: this node is a {}", role_name(token(request)?.role))));
    start_member(host, identity).await
}

/// Checks that this host can join the cluster, without changing anything.
///
/// # Errors
/// The token is invalid or belongs to another cluster, the manager is unreachable, the clocks
/// differ too much, the address pool is in use on this host, or overlay traffic is blocked.
pub(crate) async fn check(
    config: &DaemonConfig,
    has_network: bool,
    request: &pb::JoinRequest,
    tell: Reporter<'_>,
) -> Result<JoinTarget, DaemonError> {
    let token = token(request)?;
    let manager = address::resolve(&request.address, cluster_api::DEFAULT_PORT).map_err(DaemonError::host("invalid manager address"))?;
    let channel = tls::connect_to_join(&manager.to_string(), token.ca_digest).map_err(DaemonError::host("invalid manager address"))?;
    check_manager(&channel, &manager.to_string(), &token, tell).await?;
    let asked = Some(request.advertise_address.as_str()).filter(|asked| !asked.is_empty()).or(config.advertise.as_deref());
    let advertise = address::choose(asked, config.listen.port(), Some(manager))
        .map_err(DaemonError::host("failed to determine the advertise address"))?;
    tell("address", CheckResult::Passed(format!("{} ({})", advertise.address, advertise.reason)));
    let manager = manager.to_string();
    let token = token.to_string();
    let overlay = overlay::OverlayCheck { channel: &channel, manager: &manager, token: &token, advertise: &advertise };
    if has_network {
        overlay.check(tell).await?;
    }
    Ok(JoinTarget { channel, manager, advertise })
}

fn token(request: &pb::JoinRequest) -> Result<JoinToken, DaemonError> {
    request.token.parse().map_err(|error: cluster_types::token::InvalidToken| {
        DaemonError::Manager(ApiError::new(ApiErrorKind::Invalid, code::TOKEN, error.to_string()))
    })
}

/// Points a worker at another manager of its own cluster. This is needed when none of its stored
/// manager addresses work anymore. The node keeps its identity, and its containers keep running.
///
/// # Errors
/// As for [`join`]. Also fails if the node is a manager or belongs to another cluster.
pub(crate) async fn switch_manager(
    host: &Host,
    slot: &mut Option<Member>,
    request: &pb::JoinRequest,
    tell: Reporter<'_>,
) -> Result<(), DaemonError> {
    let same = |member: &&Member, token: &JoinToken| member.role() == Role::Worker && member.credentials.root_digest() == token.ca_digest;
    let token = request.token.parse().ok();
    let found = slot.as_ref().zip(token.as_ref()).filter(|(member, token)| same(member, token));
    let (member, token) = found.ok_or(DaemonError::AlreadyMember)?;
    let manager = address::resolve(&request.address, cluster_api::DEFAULT_PORT).map_err(DaemonError::host("invalid manager address"))?;
    let channel = tls::connect_to_join(&manager.to_string(), token.ca_digest).map_err(DaemonError::host("invalid manager address"))?;
    check_manager(&channel, &manager.to_string(), token, tell).await?;
    check_membership(member, manager.to_string()).await?;
    let identity =
        StoredIdentity { managers: vec![manager.to_string()], manager_name: manager_name(&request.address), ..member.identity.clone() };
    host.identities.save(&identity).map_err(DaemonError::host("failed to save the manager's address"))?;
    if let Some(member) = slot.take() {
        member.stop(host).await;
    }
    *slot = Some(Member::start(host, identity).await?);
    tell("node", CheckResult::Passed("already in this cluster: switched to this manager, and containers keep running".to_owned()));
    Ok(())
}

/// Fails if a manager rejects this node. A recovered cluster does not know the nodes that joined after its
/// state was saved. Any authenticated request shows that, and an unused certificate changes nothing.
async fn check_membership(member: &Member, manager: String) -> Result<(), DaemonError> {
    match managers::renew(&[manager], &member.credentials).await {
        Err(error) if error.code == code::REMOVED => {
            let error =
                ApiError { message: "the cluster has removed this node, or was recovered from a state without it".to_owned(), ..error };
            Err(DaemonError::Manager(error.hint("run `cluster leave --force`, which keeps the volumes, and then join again")))
        }
        _ => Ok(()),
    }
}

/// Saves the identity and starts the node. If it fails to start, the node leaves the cluster again.
async fn start_member(host: &Host, identity: StoredIdentity) -> Result<Member, DaemonError> {
    remove_directory(&host.config.data_dir.join("agent")).map_err(DaemonError::host("failed to remove an old task store"))?;
    host.identities.save(&identity).map_err(DaemonError::host("failed to save this node's identity"))?;
    match Member::start(host, identity.clone()).await {
        Ok(member) => Ok(member),
        Err(error) => {
            if let Err(left) = managers::leave(&identity.managers, &credentials(&identity)?, true).await {
                tracing::warn!(error = %left, "the managers may still list this node: remove it with `cluster node rm --force`");
            }
            // The agent may have started, and its VXLAN device would occupy the port for the next attempt.
            leave::remove_containers(host.engine.runtime.as_ref()).await;
            leave::reset_data_path(host.engine.data_path.as_ref()).await;
            host.identities.remove().map_err(DaemonError::host("failed to remove this node's identity"))?;
            Err(error)
        }
    }
}

/// Connects to the manager, verifies its root certificate against the token, and compares the
/// clocks.
async fn check_manager(channel: &Channel, address: &str, token: &JoinToken, tell: Reporter<'_>) -> Result<(), DaemonError> {
    let root = fetch_root(channel, address).await?;
    let presented = identity::certificate_der(&root.certificate_pem).map_err(DaemonError::host("invalid cluster root certificate"))?;
    if identity::digest(&presented) != token.ca_digest {
        return Err(wrong_cluster(address));
    }
    tell("reach", CheckResult::Passed(format!("{address}: the certificate matches the token")));
    check_clock(root.now_ms, tell)
}

/// Fetches the cluster's root certificate and the manager's time. Fails immediately if the port is
/// closed, but retries if the manager is slow.
async fn fetch_root(channel: &Channel, address: &str) -> Result<pb::GetRootResponse, DaemonError> {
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

fn check_clock(manager_ms: u64, tell: Reporter<'_>) -> Result<(), DaemonError> {
    let here = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let apart = here.abs_diff(Duration::from_millis(manager_ms));
    if apart > MAX_CLOCK_SKEW {
        let reason = format!(
            "this host's clock is {} min {} the manager's (Unix time {} here, {} on \
             the manager): synchronize the clocks, then join again",
            apart.as_secs() / 60,
            if here.as_millis() > u128::from(manager_ms) { "ahead of" } else { "behind" },
            here.as_secs(),
            manager_ms / 1000,
        );
        return Err(DaemonError::Manager(ApiError::new(ApiErrorKind::Precondition, code::CLOCK, reason)));
    }
    let warning = if apart > CLOCK_SKEW_WARNING { "; timestamps in certificates and logs will differ: consider enabling NTP" } else { "" };
    tell("clock", CheckResult::Passed(format!("{} ms apart{warning}", apart.as_millis())));
    Ok(())
}

/// Generates a key and requests a certificate for it.
async fn request_certificate(entrance: JoinTarget, request: &pb::JoinRequest) -> Result<StoredIdentity, DaemonError> {
    let JoinTarget { channel, manager, advertise } = entrance;
    let (key, csr_pem) = cluster_manager::ca::generate_key_and_csr().map_err(DaemonError::host("failed to generate this node's key"))?;
    let issue = pb::IssueRequest {
        token: token(request)?.to_string(),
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
        manager_name: manager_name(&request.address),
    })
}

/// Returns `NAME:PORT` if the manager was given by name.
fn manager_name(given: &str) -> Option<String> {
    let with_port =
        if given.contains(':') && !given.ends_with(']') { given.to_owned() } else { format!("{given}:{}", cluster_api::DEFAULT_PORT) };
    (given.parse::<std::net::IpAddr>().is_err() && with_port.parse::<std::net::SocketAddr>().is_err()).then_some(with_port)
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Worker => "worker",
        Role::Manager => "manager",
    }
}

fn unreachable(address: &str, reason: &str) -> DaemonError {
    let what = format!("the manager at {address} cannot be reached: {reason}");
    let error = ApiError::new(ApiErrorKind::Unavailable, code::MANAGER_UNREACHABLE, what);
    DaemonError::Manager(error.hint("check the address and that the port is reachable from this host; nothing was changed"))
}

fn unresponsive(address: &str, reason: &str) -> DaemonError {
    let what = format!("{address} accepts connections, but no manager responds: {reason}");
    let error = ApiError::new(ApiErrorKind::Unavailable, code::MANAGER_UNREACHABLE, what);
    DaemonError::Manager(error.hint("check that this is a manager port and that neither host is overloaded, then run the command again"))
}

fn wrong_cluster(address: &str) -> DaemonError {
    let what = format!("the manager at {address} belongs to another cluster: its certificate does not match the token");
    let hint = "run `cluster join-token worker` on one of the cluster's managers to get its token, which `ca rotate` also replaces; \
                nothing was changed";
    DaemonError::Manager(ApiError::new(ApiErrorKind::Denied, code::TOKEN, what).hint(hint))
}

/// Returns a specific error if the manager's certificate belongs to another cluster or has expired
/// at this host's time. Both cases otherwise appear only as "transport error".
fn certificate_error(address: &str, status: &Status) -> Option<DaemonError> {
    let deepest = cluster_api::status::root_cause(status);
    if deepest.contains("UnknownIssuer") {
        return Some(wrong_cluster(address));
    }
    ["Expired", "expired"].iter().any(|word| deepest.contains(word)).then(|| {
        let what = format!(
            "the certificate of {address} has expired according to this \
         host's clock: synchronize the clocks, then join again ({deepest})"
        );
        DaemonError::Manager(ApiError::new(ApiErrorKind::Precondition, code::CLOCK, what))
    })
}
