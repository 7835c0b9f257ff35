//! Implements `cluster recover`, which makes this host the only manager of its cluster, using its
//! own state or a backup. Containers keep running on all nodes. The agents switch to the new
//! manager because its incarnation is higher than any they have seen.
//!
//! The new Raft log is written next to the old one and takes effect when the node's identity refers
//! to it. A crash therefore leaves either the old manager or the new one.

mod target;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_api::pb::ca_client::CaClient;
use cluster_api::{ApiError, ApiErrorKind, pb, tls};
use cluster_manager::recovery::{self, RecoveredCluster, RecoverySource, Survivor};
use cluster_manager::{Clock as _, SystemClock, ca};
use cluster_raft::{PlaintextDial, RaftConfig, RecoveredState, Timing, force_new_cluster};
use cluster_types::NodeId;

use crate::encryption::EncryptedStorage;
use crate::host::Host;
use crate::identity_store::StoredIdentity;
use crate::member::Member;
use crate::raft_directory::staged_dir;
use cluster_host::error::DaemonError;
use cluster_host::{address, machine};

/// The timeout for a response from another manager.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The parameters of a recovery.
pub(crate) struct RecoveryRequest {
    pub(crate) first: pb::RecoverRequest,
    /// The backup to restore, or `None` to use this manager's own state.
    pub(crate) backup: Option<Vec<u8>>,
}

/// Recovers the cluster, or only reports the effects if the request is not confirmed.
///
/// # Errors
/// There is no state to recover from, the other managers still have a quorum, or the disk fails.
/// The previous state is kept in these cases.
pub(crate) async fn recover(host: &Host, slot: &mut Option<Member>, asked: RecoveryRequest) -> Result<pb::RecoverResponse, DaemonError> {
    let pb::RecoverRequest { confirmed, force, advertise_address, target, .. } = asked.first;
    let (backup, source) = match target {
        Some(settings) => {
            target::fetch_state(host.engine.store.as_ref(), settings).await.map(|(state, source)| (Some(state), Some(source)))?
        }
        None => (asked.backup, None),
    };
    let backup = backup.map(|bytes| recovery::read_backup(&bytes)).transpose()?;
    let survivor = local_survivor(host, slot.as_ref(), &advertise_address)?;
    let report = pb::RecoverResponse { is_from_target: source.is_some(), ..build_report(slot.as_ref(), backup.as_ref(), &survivor).await? };
    if !confirmed {
        return Ok(report);
    }
    if !report.objection.is_empty() && !force {
        return Err(ApiError::precondition(report.objection).hint("use `--force` to recover anyway").into());
    }
    let before = match slot.take() {
        Some(member) => {
            let identity = member.identity.clone();
            member.stop(host).await;
            Some(identity)
        }
        None => None,
    };
    let founding = RecoveryInput {
        data_dir: host.config.data_dir.clone(),
        sealed: host.encrypted_storage(),
        life: host.config.certificate_life,
        survivor,
        backup,
        source,
    };
    let founded = cluster_async::spawn_blocking(move || founding.write_state())
        .await
        .map_err(DaemonError::host("failed to create the new Raft group"));
    match founded.and_then(|founded| founded) {
        Ok(identity) => *slot = Some(Member::start(host, identity).await?),
        Err(error) => {
            if let Some(before) = before {
                *slot = Some(Member::resume(host, before).await?);
            }
            return Err(error);
        }
    }
    tracing::warn!(
        cluster = report.cluster_name,
        log_index = report.log_index,
        "this cluster was recovered: this host is its only manager"
    );
    Ok(report)
}

/// Describes the surviving manager: this node, or a new node if the host is not in a cluster.
fn local_survivor(host: &Host, member: Option<&Member>, asked: &str) -> Result<Survivor, DaemonError> {
    let asked = Some(asked).filter(|asked| !asked.is_empty());
    let address = match (asked, member) {
        (None, Some(member)) => member.identity.advertise,
        (asked, _) => {
            let asked = asked.or(host.config.advertise.as_deref());
            address::choose(asked, host.config.listen.port(), None)
                .map_err(DaemonError::host("failed to determine the advertise address"))?
                .address
        }
    };
    let node = member.map_or_else(|| NodeId::from_bits(rand::random()), |member| member.credentials.identity().node);
    Ok(Survivor { node, address, description: machine::describe(address::underlay(address)) })
}

/// Reports the state that a recovery would keep, the managers that it would remove, and any reason
/// not to proceed.
async fn build_report(
    member: Option<&Member>,
    backup: Option<&RecoveredState>,
    survivor: &Survivor,
) -> Result<pb::RecoverResponse, DaemonError> {
    let raft = member.and_then(Member::raft);
    let nothing = || {
        let error = ApiError::precondition("this host is not a manager, so it has no cluster state to recover from");
        error.hint("run this command on the manager that was running most recently, or restore a backup: cluster recover --from FILE")
    };
    let view = match (backup, &raft) {
        (Some(backup), _) => Arc::new(backup.state.view()),
        (None, Some(raft)) => raft.view(),
        (None, None) => return Err(nothing().into()),
    };
    let cluster = view.cluster().ok_or_else(nothing)?;
    if member.is_some_and(|member| member.credentials.identity().cluster != cluster.id) {
        let error = ApiError::precondition(format!("the backup is from cluster {}, but this host is in another cluster", cluster.name));
        return Err(error.hint("leave the current cluster first: cluster leave").into());
    }
    let digest = ca::digest(&cluster.ca.certificate).map_err(DaemonError::host("invalid cluster root certificate"))?;
    let others = view.nodes().filter(|node| node.id != survivor.node).filter_map(|node| Some((node, node.manager.as_ref()?.address)));
    let asked = others.map(async |(node, address)| (node, address, fetch_incarnation(address, digest).await));
    let asked = futures::future::join_all(asked).await;
    let (own, total) = (usize::from(raft.is_some()), asked.len() + usize::from(raft.is_some()));
    let answering = own + asked.iter().filter(|(.., incarnation)| incarnation.is_some()).count();
    let later = asked.iter().find(|(.., incarnation)| incarnation.is_some_and(|incarnation| incarnation > cluster.incarnation));
    let objection = match later {
        Some((_, address, _)) => {
            format!("this cluster was already recovered by the manager at {address}: this host will connect to it automatically")
        }
        None if answering > total / 2 => {
            format!("{answering} of {total} managers are reachable: the cluster has a quorum and does not need recovery")
        }
        None => String::new(),
    };
    let given_up = asked.iter().map(|(node, address, incarnation)| pb::GivenUpManager {
        hostname: node.description.hostname.clone(),
        address: address.to_string(),
        answers: incarnation.is_some(),
    });
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Ok(pb::RecoverResponse {
        cluster_name: cluster.name.clone(),
        advertise_address: survivor.address.to_string(),
        log_index: view.index().0,
        written_ms: view.time().0,
        nodes: count(view.node_count()),
        services: count(view.service_count()),
        tasks: count(view.task_count()),
        given_up: given_up.collect(),
        objection,
        is_from_target: false,
    })
}

/// Returns the incarnation of the manager at `address`, or `None` if it does not respond.
async fn fetch_incarnation(address: SocketAddr, digest: [u8; 32]) -> Option<u64> {
    let mut client = CaClient::new(tls::connect_pinned(&address.to_string(), digest).ok()?);
    let root = tokio::time::timeout(PROBE_TIMEOUT, client.get_root(pb::GetRootRequest {})).await.ok()?;
    // A manager that responds with an error still counts as reachable.
    root.map(|root| root.into_inner().incarnation).or_else(|status| if is_reachable(&status) { Ok(0) } else { Err(status) }).ok()
}

fn is_reachable(status: &tonic::Status) -> bool {
    status.code() == tonic::Code::Unimplemented || matches!(ApiError::from(status).kind, ApiErrorKind::Precondition)
}

/// The inputs for writing the new Raft log.
struct RecoveryInput {
    data_dir: PathBuf,
    sealed: EncryptedStorage,
    life: Duration,
    survivor: Survivor,
    backup: Option<RecoveredState>,
    source: Option<RecoverySource>,
}

impl RecoveryInput {
    /// Writes the new log and then the identity that refers to it. Performs blocking I/O.
    fn write_state(self) -> Result<StoredIdentity, DaemonError> {
        let Self { data_dir, sealed, life, survivor, backup, source } = self;
        let remains = match backup {
            Some(backup) => backup,
            None => RecoveredState::read(&data_dir.join("raft"), sealed.keyring.key_set())
                .map_err(DaemonError::host("failed to read this manager's Raft log"))?,
        };
        let RecoveredCluster { state, raft_id } =
            recovery::recover(remains.state, &survivor, source.as_ref(), SystemClock::default().wall())?;
        let view = state.view();
        let certified =
            ca::issue_own_certificate(&view, survivor.node, life)?.zip(view.cluster().map(|cluster| (cluster.id, cluster.incarnation)));
        let Some(((issued, key), (cluster_id, incarnation))) = certified else {
            return Err(ApiError::internal("the recovered state does not contain this manager").into());
        };
        // The backup may come from a cluster with encryption at rest, for which this host has no
        // keyring yet.
        if let Some(encryption) = view.cluster().and_then(|cluster| cluster.encryption.as_ref()) {
            sealed.keyring.set_unlock_key(encryption.unlock).map_err(DaemonError::host("failed to create this manager's keyring"))?;
        }
        let config = RaftConfig {
            dir: staged_dir(&data_dir, raft_id),
            raft_id,
            cluster_id,
            address: survivor.address,
            dial: Arc::new(PlaintextDial),
            timing: Timing::default(),
            seals: sealed.keyring.key_set().clone(),
        };
        force_new_cluster(&config, &state, remains.term).map_err(DaemonError::host("failed to write the new Raft log"))?;
        let identity = StoredIdentity {
            preferred_address: None,
            certificate: issued.certificate_pem,
            key,
            root: issued.root_pem,
            advertise: survivor.address,
            raft_id: Some(raft_id),
            managers: vec![survivor.address.to_string()],
            incarnation,
            manager_name: None,
        };
        sealed.identities.save(&identity).map_err(DaemonError::host("failed to save this node's identity"))?;
        Ok(identity)
    }
}
