//! Presents the cluster as a Docker swarm, with its settings, join tokens and unlock key.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use cluster_api::pb;
use cluster_client::{Client, call_with_timeout, request_id, rfc3339};
use cluster_types::{JoinToken, Timestamp, UnlockKey, limits};
use http::StatusCode;
use serde_json::{Value, json};

use super::cache::{self, Snapshot};
use super::fields::{self, Fields};
use super::settings::Settings;
use crate::engine::Engine;
use crate::wire::{Access, ApiError, ApiResult, Call, reply};

/// The name that Docker gives every swarm.
const DEFAULT_SWARM_NAME: &str = "default";
/// Each role, with the query parameter that rotates its join token.
const ROTATIONS: [(pb::Role, &str); 2] = [(pb::Role::WorkerNode, "rotateWorkerToken"), (pb::Role::ManagerNode, "rotateManagerToken")];

pub(super) async fn inspect(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let shows_tokens = call.access == Access::Full;
    cache::cached_response(engine, format!("swarm {shows_tokens}"), |moment| async move {
        let (mut swarm, tokens) = swarm_and_tokens(&moment).await?;
        swarm["TLSInfo"] = tls_info(&moment.client).await?;
        swarm["JoinTokens"] = if shows_tokens { tokens } else { json!({ "Worker": "", "Manager": "" }) };
        Ok(reply::line(&swarm))
    })
    .await
}

/// Returns the root certificate, which Docker's client compares between the swarm and its nodes.
pub(super) async fn tls_info(client: &Client) -> Result<Value, ApiError> {
    Ok(json!({ "TrustRoot": client.read(client.images().list_keepers(pb::ListKeepersRequest {})).await?.root_pem }))
}

/// Returns the swarm object and its join tokens.
pub(super) async fn swarm_and_tokens(moment: &Snapshot) -> Result<(Value, Value), ApiError> {
    let (client, cluster) = (&moment.client, &moment.cluster);
    let (worker, manager) = (token(client, pb::Role::WorkerNode, false).await?, token(client, pb::Role::ManagerNode, false).await?);
    // Docker's swarm object has a version, but the managers keep none for the cluster, so we use a
    // hash of the mutable fields. The hash covers the join tokens, but is too short to reveal them.
    let mut version = DefaultHasher::new();
    (&worker, &manager, has_autolock(cluster), cluster.incarnation, &cluster.docker_settings).hash(&mut version);
    let (pool, created) = (cluster.network.clone().unwrap_or_default(), rfc3339(Timestamp(cluster.created_ms)));
    let mut swarm = json!({
        "ID": cluster.id,
        "Version": { "Index": version.finish() >> 33 },
        "CreatedAt": created,
        "UpdatedAt": created,
        "Spec": {
            "Name": if Settings::of(cluster).is_named { &cluster.name } else { DEFAULT_SWARM_NAME },
            "Labels": {},
            "Orchestration": { "TaskHistoryRetentionLimit": limits::TASK_HISTORY },
            "Raft": {},
            "Dispatcher": {},
            "CAConfig": {},
            "TaskDefaults": {},
            "EncryptionConfig": { "AutoLockManagers": has_autolock(cluster) },
        },
        "TLSInfo": {},
        "RootRotationInProgress": !cluster.ca_rotation.is_empty(),
        "DefaultAddrPool": [pool.pool],
        "SubnetSize": pool.network_prefix,
        "DataPathPort": pool.data_port,
    });
    Settings::of(cluster).show(&mut swarm);
    Ok((swarm, json!({ "Worker": worker, "Manager": manager })))
}

fn has_autolock(cluster: &pb::GetClusterResponse) -> bool {
    cluster.encryption() == pb::Encryption::Autolock
}

async fn token(client: &Client, role: pb::Role, rotate: bool) -> Result<String, ApiError> {
    let request = pb::GetJoinTokenRequest { role: role.into(), rotate, request_id: request_id(), ..Default::default() };
    let token = call_with_timeout(client.control().get_join_token(request)).await?.token;
    Ok(token.parse::<JoinToken>().map_err(ApiError::internal)?.docker_form())
}

/// Returns the autolock setting of a swarm spec.
pub(super) fn autolock(spec: &Fields<'_>) -> Option<bool> {
    spec.at("EncryptionConfig").given("AutoLockManagers")
}

pub(super) async fn update(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (version, body) = (version(&call)?, call.json().await?);
    let (client, moment) = (&engine.client, cache::snapshot(engine).await?);
    let (wanted, settings) = fields::read_strict(&body, |spec| {
        spec.allow_only("Name", &[DEFAULT_SWARM_NAME, &moment.cluster.name], "a cluster cannot be renamed");
        (autolock(spec), Settings::of(&moment.cluster).merged(spec))
    })?;
    if swarm_and_tokens(&moment).await?.0["Version"]["Index"] != version {
        return Err(ApiError::out_of_sequence());
    }
    if settings.rotations() != Settings::of(&moment.cluster).rotations() {
        cluster_client::settings::begin_ca_rotation(client).await?;
    }
    settings.store(client, &moment.cluster).await?;
    if wanted.is_some_and(|wanted| wanted != has_autolock(&moment.cluster)) {
        call_with_timeout(client.control().update_cluster(pb::UpdateClusterRequest {
            autolock: wanted,
            request_id: request_id(),
            node_timeout_ms: None,
            docker_settings: None,
            ..Default::default()
        }))
        .await?;
    }
    if call.flag("rotateManagerUnlockKey") {
        key(client, true).await?;
    }
    for (role, parameter) in ROTATIONS {
        if call.flag(parameter) {
            token(client, role, true).await?;
        }
    }
    reply::empty(StatusCode::OK)
}

/// Returns the object version that an update is based on.
pub(super) fn version(call: &Call) -> Result<u64, ApiError> {
    call.number("version")?.ok_or_else(|| ApiError::bad_request("invalid version '': pass the object's current Version.Index"))
}

pub(super) async fn unlock_key(engine: &Arc<Engine>, _: Call) -> ApiResult {
    let has_one = has_autolock(&cache::snapshot(engine).await?.cluster);
    let key = if has_one { key(&engine.client, false).await? } else { String::new() };
    reply::json(&json!({ "UnlockKey": key }))
}

async fn key(client: &Client, rotate: bool) -> Result<String, ApiError> {
    let key = call_with_timeout(client.control().get_unlock_key(pb::GetUnlockKeyRequest { rotate, request_id: request_id() })).await?;
    Ok(key.unlock_key.parse::<UnlockKey>().map_err(ApiError::internal)?.docker_form())
}
