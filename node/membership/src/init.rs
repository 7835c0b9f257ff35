//! Implements `cluster init`, which makes this node the first manager of a new cluster.

use cluster_api::pb;
use cluster_manager::{FirstNode, NewCluster, SystemClock, ca};
use cluster_raft::Raft;
use cluster_types::{EncryptionConfig, NetworkPool, Role, UnlockKey};

use crate::host::Host;
use crate::identity_store::StoredIdentity;
use crate::manager_side::{ManagerListener, raft_config};
use crate::member::{Member, remove_raft};
use crate::prober;
use cluster_host::address::{self, AdvertiseAddress};
use cluster_host::error::DaemonError;
use cluster_host::{machine, pool};

/// The Raft ID of the first manager.
const FIRST: u64 = 1;

/// Returns the data port of a new cluster. A swarm on this host needs the usual one as long as it has an overlay network.
#[must_use]
pub fn default_data_port() -> u16 {
    const SWARM_GOSSIP_PORT: u16 = 7946;
    const BESIDE_SWARM: u16 = 4792;
    let is_in_swarm = cluster_network::ports_in_use("thread-self").contains(&(SWARM_GOSSIP_PORT, cluster_types::Protocol::Udp));
    if is_in_swarm { BESIDE_SWARM } else { cluster_types::NetworkPool::for_new_cluster().data_port }
}

/// Returns the address pool and the data port of a new cluster.
pub(crate) fn choose_network(request: &pb::InitRequest, own: std::net::SocketAddr) -> Result<cluster_types::NetworkPool, DaemonError> {
    let asked = request.network.clone().unwrap_or_default();
    let data_port = if asked.data_port == 0 { default_data_port().into() } else { asked.data_port };
    Ok(pool::choose(pb::NetworkPool { data_port, ..asked }, &pool::used_subnets(own))?)
}

/// Creates the cluster: the CA, the Raft log, its first entry and the node's identity, in that
/// order. It is safe to retry after a failure at any step.
///
/// # Errors
/// No advertise address is found, the address pool is invalid on this host, or the port or disk
/// cannot be used.
pub(crate) async fn init(host: &Host, request: pb::InitRequest) -> Result<(Member, pb::InitResponse), DaemonError> {
    let asked = Some(request.advertise_address.clone()).filter(|asked| !asked.is_empty()).or_else(|| host.config.advertise.clone());
    let advertise = address::choose(asked.as_deref(), host.config.listen.port(), None)
        .map_err(DaemonError::host("failed to determine the advertise address"))?;
    let network = choose_network(&request, advertise.address)?;
    if host.engine.network.is_some() {
        prober::require_free_port(network.data_port).await?;
        if request.overlay_encryption != Some(false) {
            prober::require_encryption_support(network.data_port).await?;
        }
    }
    remove_raft(host)?;
    let unlock = request.autolock.then(|| UnlockKey::new(rand::random()));
    host.keyring.initialize(unlock).map_err(DaemonError::host("failed to create this manager's keyring"))?;
    let new = generate_cluster(host, request, &advertise, (network, unlock))?;
    let credentials = new.credentials().map_err(DaemonError::host("failed to create this node's certificate"))?;
    let identity = StoredIdentity {
        certificate: new.certificate_pem.clone(),
        key: new.key_pem.clone(),
        root: new.root_pem().to_owned(),
        advertise: advertise.address,
        raft_id: Some(FIRST),
        managers: vec![advertise.address.to_string()],
        incarnation: 0,
        preferred_address: Some(advertise.address.ip()).filter(|ip| address::is_local(*ip)),
        manager_name: None,
    };
    let port = ManagerListener::open(&host.config, &credentials, advertise.address).await?;
    let config = raft_config(host, &identity, &credentials, FIRST);
    let raft = Raft::bootstrap(config).await.map_err(DaemonError::host("failed to start Raft"))?;
    new.initialize(&raft, &SystemClock::default()).await?;
    host.identities.save(&identity).map_err(DaemonError::host("failed to save this node's identity"))?;
    let mut response = response(&raft, &advertise, &credentials.identity().node.to_string())?;
    response.unlock_key = unlock.map(|key| key.to_string()).unwrap_or_default();
    Ok((Member::start_first(host, identity, credentials, raft, port).await?, response))
}

fn generate_cluster(
    host: &Host,
    request: pb::InitRequest,
    advertise: &AdvertiseAddress,
    (network, unlock): (NetworkPool, Option<UnlockKey>),
) -> Result<NewCluster, DaemonError> {
    let name = if request.name.is_empty() { generated_name() } else { request.name };
    let has_overlay = host.engine.network.is_some();
    let birth = FirstNode {
        name,
        description: machine::describe(address::underlay(advertise.address)),
        address: advertise.address,
        certificate_lifetime: host.config.certificate_life,
        network,
        encryption: Some(EncryptionConfig { unlock }),
        overlay_encryption: request.overlay_encryption.unwrap_or(has_overlay),
        ipv6: request.ipv6.unwrap_or_else(|| has_overlay && address::has_ipv6()),
    };
    NewCluster::generate(birth, &SystemClock::default()).map_err(DaemonError::host("failed to create the cluster CA"))
}

fn response(raft: &Raft, advertise: &AdvertiseAddress, node: &str) -> Result<pb::InitResponse, DaemonError> {
    let view = raft.view();
    let cluster = view.cluster().ok_or(DaemonError::NotMember)?;
    let token = ca::join_token(cluster, Role::Worker).map_err(DaemonError::host("failed to create the join token"))?;
    Ok(pb::InitResponse {
        cluster_name: cluster.name.clone(),
        node_id: node.to_owned(),
        advertise_address: advertise.address.to_string(),
        advertise_reason: advertise.reason.clone(),
        worker_token: token.to_string(),
        address_pool: cluster.network.pool.to_string(),
        ..pb::InitResponse::default()
    })
}

/// Generates a random two-word cluster name.
fn generated_name() -> String {
    const FIRST: [&str; 8] = ["quiet", "brisk", "amber", "early", "bold", "clear", "warm", "steady"];
    const SECOND: [&str; 8] = ["otter", "heron", "maple", "harbour", "meadow", "falcon", "river", "lantern"];
    let pick = |words: &[&'static str; 8]| words[rand::random_range(0..words.len())];
    format!("{}-{}", pick(&FIRST), pick(&SECOND))
}
