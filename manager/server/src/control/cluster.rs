//! Control methods for cluster settings and the managers' unlock key.

mod settings;

use std::sync::Arc;
use std::time::Duration;

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::nodes::liveness;
use cluster_state::View;
use cluster_types::release::{DEFAULT_KEPT_RELEASES, MAX_KEPT_RELEASES};
use cluster_types::{Change, Cluster, EncryptionConfig, Object, UnlockKey, limits};

use crate::ca;
use crate::core::{Core, Freshness, ManagerPresence, require_cluster};
use crate::request::IdempotencyKey;

/// Returns the cluster's identity, settings and object counts.
pub(super) async fn get(core: &Core, _: pb::GetClusterRequest) -> Result<(pb::GetClusterResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    let cluster = require_cluster(&view)?;
    let leadership = *core.raft.leadership().borrow();
    let managers = ManagerPresence::of(core, &view, freshness).await;
    let digest = ca::digest(&cluster.ca.certificate).map_err(|error| ApiError::internal(error.to_string()))?;
    let response = pb::GetClusterResponse {
        id: cluster.id.to_string(),
        name: cluster.name.clone(),
        created_ms: cluster.meta.created.0,
        leader: managers.leader.map(|node| node.to_string()).unwrap_or_default(),
        incarnation: cluster.incarnation,
        term: leadership.term,
        log_index: view.index().0,
        nodes: count(view.node_count()),
        managers: count(view.nodes().filter(|node| node.manager.is_some()).count()),
        managers_present: count(managers.present.len()),
        services: count(view.service_count()),
        tasks: count(view.task_count()),
        ca_digest: digest.iter().map(|byte| format!("{byte:02x}")).collect(),
        network: Some((&cluster.network).into()),
        encryption: encryption(cluster).into(),
        node_timeout_ms: u64::try_from(liveness::HeartbeatTiming::of(&view).grace.as_millis()).unwrap_or(u64::MAX),
        docker_settings: Some(cluster.docker_settings.clone().unwrap_or_default()),
        overlay: Some(settings::overlay_status(&view, cluster)),
        wanted_managers: cluster.manager_policy.map_or(0, |policy| policy.count),
        manager_timeout_ms: cluster.manager_policy.map_or(0, |policy| u64::try_from(policy.replace_after.as_millis()).unwrap_or(u64::MAX)),
        eligible_managers: count(cluster_decide::nodes::membership::replacement::eligible(&view).count()),
        supports_scaling: true,
        kept_releases: cluster_decide::queries::releases::kept_count(&view),
        limits: crate::scope::limits().as_deref().map(Into::into),
        format: view.format().0,
        ca_rotation: ca::rotation::progress(core, &view, cluster).unwrap_or_default(),
    };
    Ok((response, freshness))
}

fn encryption(cluster: &Cluster) -> pb::Encryption {
    match cluster.encryption {
        None => pb::Encryption::None,
        Some(EncryptionConfig { unlock: None }) => pb::Encryption::KeyOnDisk,
        Some(EncryptionConfig { unlock: Some(_) }) => pb::Encryption::Autolock,
    }
}

/// Updates the settings that are set in the request. A request that sets autolock or nothing at all
/// also enables encryption at rest on the managers.
pub(super) async fn update(
    core: &Core,
    key: IdempotencyKey,
    request: pb::UpdateClusterRequest,
) -> Result<pb::UpdateClusterResponse, ApiError> {
    let view = core.read_current().await?;
    let mut wanted = Cluster::clone(require_cluster(&view)?);
    if let Some(millis) = request.node_timeout_ms {
        wanted.node_timeout = node_timeout(millis)?;
    }
    if let Some(settings) = &request.docker_settings {
        if settings.len() > limits::MAX_SPEC_BYTES {
            return Err(FieldError::new("docker_settings", format!("must be at most {} bytes", limits::MAX_SPEC_BYTES)).into());
        }
        wanted.docker_settings = Some(settings.clone()).filter(|settings| !settings.is_empty());
    }
    if let Some(count) = request.kept_releases {
        if !(2..=MAX_KEPT_RELEASES).contains(&count) {
            return Err(FieldError::new("kept_releases", format!("{count} is out of range: use 2 to {MAX_KEPT_RELEASES}")).into());
        }
        wanted.kept_releases = Some(count).filter(|count| *count != DEFAULT_KEPT_RELEASES);
    }
    wanted.ipv6 = request.ipv6.unwrap_or(wanted.ipv6);
    settings::update_overlay(&view, &mut wanted, &request, core.clock.now())?;
    settings::update_manager_policy(&mut wanted, &request)?;
    if request.rotate_ca {
        settings::begin_ca_rotation(&view, &mut wanted, core.clock.now())?;
    }
    let mut unlock_key = String::new();
    let empty = pb::UpdateClusterRequest { request_id: request.request_id.clone(), ..pb::UpdateClusterRequest::default() };
    if request.autolock.is_some() || request == empty {
        let unlock = match request.autolock {
            None => current_unlock_key(&wanted),
            Some(false) => None,
            Some(true) => current_unlock_key(&wanted).or_else(|| Some(new_key())),
        };
        (wanted.encryption, unlock_key) = (Some(EncryptionConfig { unlock }), format_key(unlock));
    }
    replace(core, key, &view, wanted).await?;
    Ok(pb::UpdateClusterResponse { unlock_key })
}

/// Validates a requested node timeout. Returns `None` for zero, which selects the default.
fn node_timeout(millis: u64) -> Result<Option<Duration>, FieldError> {
    let (timeout, allowed) = (Duration::from_millis(millis), liveness::NODE_TIMEOUTS);
    if timeout.is_zero() || allowed.contains(&timeout) {
        return Ok(Some(timeout).filter(|timeout| !timeout.is_zero()));
    }
    let (least, most) = (allowed.start().as_secs(), allowed.end().as_secs());
    Err(FieldError::new("node_timeout", format!("{timeout:?} is out of range: use {least}s to {most}s, or 0 for the default")))
}

/// Returns the managers' unlock key, after rotating it if requested.
pub(super) async fn unlock_key(
    core: &Core,
    key: IdempotencyKey,
    request: pb::GetUnlockKeyRequest,
) -> Result<pb::GetUnlockKeyResponse, ApiError> {
    let mut view = core.read_current().await?;
    if current_unlock_key(require_cluster(&view)?).is_none() {
        let error = ApiError::precondition("this cluster has no unlock key because autolock is disabled");
        return Err(error.hint("enable autolock: cluster update --autolock"));
    }
    if request.rotate {
        view = set_unlock_key(core, key, &view, Some(new_key())).await?;
    }
    Ok(pb::GetUnlockKeyResponse { unlock_key: format_key(current_unlock_key(require_cluster(&view)?)) })
}

fn current_unlock_key(cluster: &Cluster) -> Option<UnlockKey> {
    cluster.encryption.as_ref().and_then(|encryption| encryption.unlock)
}

fn new_key() -> UnlockKey {
    UnlockKey::new(rand::random())
}

fn format_key(key: Option<UnlockKey>) -> String {
    key.map(|key| key.to_string()).unwrap_or_default()
}

/// Stores the unlock key and enables encryption at rest. When a manager applies the change, it
/// encrypts its data on disk and protects its own encryption keys with `unlock`.
async fn set_unlock_key(core: &Core, key: IdempotencyKey, view: &Arc<View>, unlock: Option<UnlockKey>) -> Result<Arc<View>, ApiError> {
    replace(core, key, view, Cluster { encryption: Some(EncryptionConfig { unlock }), ..Cluster::clone(require_cluster(view)?) }).await
}

/// Stores the cluster object, unless it is unchanged.
async fn replace(core: &Core, key: IdempotencyKey, view: &Arc<View>, wanted: Cluster) -> Result<Arc<View>, ApiError> {
    let cluster = require_cluster(view)?;
    if wanted == **cluster {
        return Ok(Arc::clone(view));
    }
    core.propose(key, vec![Change::Update { object: Object::Cluster(Arc::new(wanted)), expect: cluster.meta.version }]).await
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
