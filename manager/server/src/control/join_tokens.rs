//! Returns and rotates the permanent join tokens, and creates those that expire or can be used up.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::{ApiError, ApiErrorKind, FieldError, pb};
use cluster_state::View;
use cluster_types::{Change, Cluster, LimitedJoinSecret, Object, Role, Timestamp, limits};

use crate::ca;
use crate::core::{Core, manager_addresses, require_cluster};
use crate::request::IdempotencyKey;

/// The number of limited tokens that are stored. Invalid ones are kept until their room is needed,
/// so that a host is told why it cannot join.
const MAX_LIMITED_TOKENS: usize = 200;
/// How often a change is repeated because a joining node has changed the cluster object first.
const MAX_ATTEMPTS: u32 = 50;

pub(super) async fn get(core: &Core, key: IdempotencyKey, request: pb::GetJoinTokenRequest) -> Result<pb::GetJoinTokenResponse, ApiError> {
    let (role, mut attempt) = (Role::from(request.role()), 0);
    let new = new_secret(key, &request, core.clock.now())?;
    let view = loop {
        match store(core, key.for_attempt(attempt), &request, new.as_ref()).await {
            Err(error) if error.kind == ApiErrorKind::Conflict && attempt < MAX_ATTEMPTS => attempt += 1,
            stored => break stored?,
        }
    };
    let cluster = require_cluster(&view)?;
    let mut token = ca::join_token(cluster, role).map_err(|error| ApiError::internal(error.to_string()))?;
    let mut response = pb::GetJoinTokenResponse { addresses: manager_addresses(&view), ..Default::default() };
    if new.is_some() {
        // If this is a retry, the stored secret is that of the first attempt.
        let stored = cluster.join.limited.iter().find(|stored| stored.request == key.request());
        let stored = stored.ok_or_else(|| ApiError::conflict("the new token was revoked by a rotation").hint("run the command again"))?;
        (token.secret, response.expires_ms, response.uses) = (stored.secret.bits(), stored.secret.expires.map(|at| at.0), stored.uses_left);
    }
    Ok(pb::GetJoinTokenResponse { token: token.to_string(), ..response })
}

/// Returns the limited secret that a request asks for, if any.
fn new_secret(key: IdempotencyKey, request: &pb::GetJoinTokenRequest, now: Timestamp) -> Result<Option<LimitedJoinSecret>, FieldError> {
    if request.ttl_ms.is_some_and(|millis| millis == 0 || Duration::from_millis(millis) > limits::MAX_DURATION) {
        return Err(FieldError::new("ttl", "must be greater than 0 and at most 1 year"));
    }
    if request.uses == Some(0) {
        return Err(FieldError::new("uses", "must be at least 1"));
    }
    let secret = ca::join_secret(rand::random(), request.ttl_ms.map(|millis| Timestamp(now.0 + millis)));
    let new = LimitedJoinSecret { request: key.request(), role: request.role().into(), secret, uses_left: request.uses };
    Ok((request.ttl_ms.is_some() || request.uses.is_some()).then_some(new))
}

async fn store(
    core: &Core,
    key: IdempotencyKey,
    request: &pb::GetJoinTokenRequest,
    new: Option<&LimitedJoinSecret>,
) -> Result<Arc<View>, ApiError> {
    let view = core.read_current().await?;
    let mut cluster = Cluster::clone(require_cluster(&view)?);
    if new.map_or(!request.rotate, |new| cluster.join.limited.iter().any(|stored| stored.request == new.request)) {
        return Ok(view);
    }
    if request.rotate {
        let role = Role::from(request.role());
        *if role == Role::Worker { &mut cluster.join.worker } else { &mut cluster.join.manager } = ca::join_secret(rand::random(), None);
        cluster.join.limited.retain(|limited| limited.role != role);
    }
    if let Some(new) = new {
        make_room(&mut cluster.join.limited, core.clock.now())?;
        cluster.join.limited.push(new.clone());
    }
    let expect = cluster.meta.version;
    core.propose(key, vec![Change::Update { object: Object::Cluster(Arc::new(cluster)), expect }]).await
}

fn make_room(all: &mut Vec<LimitedJoinSecret>, now: Timestamp) -> Result<(), ApiError> {
    if all.len() < MAX_LIMITED_TOKENS {
        return Ok(());
    }
    let oldest = all.iter().position(|limited| ca::check_join_limits(&limited.secret, limited.uses_left, now).is_err());
    let full = ApiError::precondition(format!("the cluster already has {MAX_LIMITED_TOKENS} valid join tokens with limits"));
    all.remove(oldest.ok_or_else(|| full.hint("wait until one expires, or revoke them: cluster join-token --rotate ROLE"))?);
    Ok(())
}
