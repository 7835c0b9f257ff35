//! Presents the cluster as a Docker swarm, with its settings, join tokens and unlock key.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use cluster_api::pb;
use cluster_client::{Client, answer, request_id, rfc3339};
use cluster_types::{Timestamp, limits};
use http::StatusCode;
use serde_json::{Value, json};

use super::fields::{self, Fields};
use super::memory::{self, Moment};
use crate::endpoints::Access;
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, reply};

/// The name that Docker gives every swarm.
const NAME: &str = "default";
/// Each role, with the query parameter that rotates its join token.
const ROTATIONS: [(pb::Role, &str); 2] = [(pb::Role::WorkerNode, "rotateWorkerToken"), (pb::Role::ManagerNode, "rotateManagerToken")];

pub(super) async fn inspect(engine: &Arc<Engine>, call: Call) -> Answer {
    let shows_tokens = call.access == Access::Full;
    memory::answer(engine, format!("swarm {shows_tokens}"), |moment| async move {
        let (mut swarm, tokens) = described(&moment).await?;
        let keepers = moment.client.read(moment.client.images().list_keepers(pb::ListKeepersRequest {})).await?;
        swarm["TLSInfo"] = json!({ "TrustRoot": keepers.root_pem });
        swarm["JoinTokens"] = if shows_tokens { tokens } else { json!({ "Worker": "", "Manager": "" }) };
        Ok(reply::line(&swarm))
    })
    .await
}

/// Returns the swarm object and its join tokens.
pub(super) async fn described(moment: &Moment) -> Result<(Value, Value), Fault> {
    let (client, cluster) = (&moment.client, &moment.cluster);
    let (worker, manager) = (token(client, pb::Role::WorkerNode, false).await?, token(client, pb::Role::ManagerNode, false).await?);
    // The managers have no version number for the cluster. This hash changes with every mutable
    // field, and is too short to reveal a token.
    let mut version = DefaultHasher::new();
    (&worker, &manager, is_locking(cluster), cluster.incarnation).hash(&mut version);
    let (pool, created) = (cluster.network.clone().unwrap_or_default(), rfc3339(Timestamp(cluster.created_ms)));
    let swarm = json!({
        "ID": cluster.id,
        "Version": { "Index": version.finish() >> 33 },
        "CreatedAt": created,
        "UpdatedAt": created,
        "Spec": {
            "Name": cluster.name,
            "Labels": {},
            "Orchestration": { "TaskHistoryRetentionLimit": limits::TASK_HISTORY },
            "Raft": {},
            "Dispatcher": {},
            "CAConfig": {},
            "TaskDefaults": {},
            "EncryptionConfig": { "AutoLockManagers": is_locking(cluster) },
        },
        "TLSInfo": {},
        "RootRotationInProgress": false,
        "DefaultAddrPool": [pool.pool],
        "SubnetSize": pool.network_prefix,
        "DataPathPort": pool.data_port,
    });
    Ok((swarm, json!({ "Worker": worker, "Manager": manager })))
}

fn is_locking(cluster: &pb::GetClusterResponse) -> bool {
    cluster.encryption() == pb::Encryption::Autolock
}

async fn token(client: &Client, role: pb::Role, rotate: bool) -> Result<String, Fault> {
    let request = pb::GetJoinTokenRequest { role: role.into(), rotate, request_id: request_id() };
    Ok(answer(client.control().get_join_token(request)).await?.token)
}

/// Returns the autolock setting of a swarm spec. The other settings are fixed, so different values
/// are rejected.
pub(super) fn autolock(spec: &Fields<'_>) -> Option<bool> {
    let orchestration = spec.at("Orchestration");
    if orchestration.given("TaskHistoryRetentionLimit").is_some_and(|limit: Value| limit != limits::TASK_HISTORY) {
        orchestration.refuse("TaskHistoryRetentionLimit", &format!("{} tasks are always kept per slot", limits::TASK_HISTORY));
    }
    spec.only("Raft", &[], "the managers choose snapshot intervals and timers automatically; omit it");
    spec.only("Dispatcher", &[], "the heartbeat period depends on the number of nodes; omit it");
    spec.only("CAConfig", &[], "the cluster uses its own CA, which cannot be rotated, and the certificate lifetime is a daemon setting");
    spec.only("TaskDefaults", &[], "set the log driver on each service");
    spec.at("EncryptionConfig").given("AutoLockManagers")
}

pub(super) async fn update(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let (version, body) = (version(&call)?, call.json().await?);
    let (client, moment) = (&engine.client, memory::now(engine).await?);
    let wanted = fields::read_all(&body, |spec| {
        spec.only("Name", &[NAME, &moment.cluster.name], "a cluster cannot be renamed");
        autolock(spec)
    })?;
    if described(&moment).await?.0["Version"]["Index"] != version {
        return Err(Fault::out_of_sequence());
    }
    if wanted.is_some_and(|wanted| wanted != is_locking(&moment.cluster)) {
        answer(client.control().update_cluster(pb::UpdateClusterRequest {
            autolock: wanted,
            request_id: request_id(),
            node_timeout_ms: None,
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
pub(super) fn version(call: &Call) -> Result<u64, Fault> {
    call.number("version")?.ok_or_else(|| Fault::bad("invalid version '': pass the object's current Version.Index"))
}

pub(super) async fn unlock_key(engine: &Arc<Engine>, _: Call) -> Answer {
    let has_one = is_locking(&memory::now(engine).await?.cluster);
    let key = if has_one { key(&engine.client, false).await? } else { String::new() };
    reply::json(&json!({ "UnlockKey": key }))
}

async fn key(client: &Client, rotate: bool) -> Result<String, Fault> {
    Ok(answer(client.control().get_unlock_key(pb::GetUnlockKeyRequest { rotate, request_id: request_id() })).await?.unlock_key)
}
