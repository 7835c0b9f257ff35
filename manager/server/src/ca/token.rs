//! Builds join tokens from the replicated secrets, and validates the tokens of joining nodes.

use cluster_types::{Cluster, JoinSecret, JoinToken, LimitedJoinSecret, Role, Timestamp};

use super::{CaError, digest};

/// The reason why a join token is rejected. The messages are safe to show to the caller that
/// presented the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JoinTokenError {
    /// The token's digest does not match this cluster's root certificate.
    #[error("the join token belongs to another cluster; get one with `cluster join-token worker` on a manager of this cluster")]
    OtherCluster,
    /// The token's secret does not match the current one.
    #[error("the join token is invalid or was rotated; get the current one with `cluster join-token worker` on a manager")]
    Wrong,
    /// The token expired this long ago.
    #[error("the join token expired {} s ago; create another with `cluster join-token --ttl 1h ROLE` on a manager", .0.as_secs())]
    Expired(std::time::Duration),
    /// The token has admitted as many nodes as it may.
    #[error("the join token has been used as often as it may; create another with `cluster join-token --uses 1 ROLE` on a manager")]
    UsedUp,
}

/// Returns the permanent join token for `role`, for display to an operator.
///
/// # Errors
/// Fails if the root certificate in the state cannot be parsed.
pub fn join_token(cluster: &Cluster, role: Role) -> Result<JoinToken, CaError> {
    Ok(JoinToken { role, ca_digest: digest(&cluster.ca.certificate)?, secret: secret(cluster, role).bits() })
}

/// Creates a join secret from 128 random bits.
#[must_use]
pub fn join_secret(bits: u128, expires: Option<Timestamp>) -> JoinSecret {
    #[expect(clippy::cast_possible_truncation, reason = "the number is split into its two halves")]
    let words = [(bits >> 64) as u64, bits as u64];
    JoinSecret { words, expires }
}

/// Checks that `token` admits another node at `now`, and returns its role.
pub(super) fn check(cluster: &Cluster, token: &JoinToken, now: Timestamp) -> Result<Role, JoinTokenError> {
    if digest(&cluster.ca.certificate).ok() != Some(token.ca_digest) {
        return Err(JoinTokenError::OtherCluster);
    }
    let limited = cluster.join.limited.iter().find(|limited| is_secret_of(limited, token));
    let secret = limited.map_or_else(|| secret(cluster, token.role), |limited| &limited.secret);
    if !constant_time_eq(secret.bits(), token.secret) {
        return Err(JoinTokenError::Wrong);
    }
    check_limits(secret, limited.and_then(|limited| limited.uses_left), now).map(|()| token.role)
}

/// Checks that a secret has not expired and is not used up.
pub(crate) fn check_limits(secret: &JoinSecret, uses_left: Option<u32>, now: Timestamp) -> Result<(), JoinTokenError> {
    match secret.expires {
        Some(expires) if expires <= now => Err(JoinTokenError::Expired(now.since(expires))),
        _ if uses_left == Some(0) => Err(JoinTokenError::UsedUp),
        Some(_) | None => Ok(()),
    }
}

/// Returns the cluster after one more use of a token, if its uses are counted.
pub(super) fn after_use(cluster: &Cluster, token: &JoinToken) -> Option<Cluster> {
    let index = cluster.join.limited.iter().position(|limited| is_secret_of(limited, token))?;
    let mut cluster = cluster.clone();
    let uses_left = cluster.join.limited[index].uses_left.as_mut()?;
    *uses_left = uses_left.saturating_sub(1);
    Some(cluster)
}

fn is_secret_of(limited: &LimitedJoinSecret, token: &JoinToken) -> bool {
    constant_time_eq(limited.secret.bits(), token.secret) && limited.role == token.role
}

fn secret(cluster: &Cluster, role: Role) -> &JoinSecret {
    match role {
        Role::Worker => &cluster.join.worker,
        Role::Manager => &cluster.join.manager,
    }
}

/// Compares in constant time: all bits are combined before the result is tested.
fn constant_time_eq(left: u128, right: u128) -> bool {
    std::hint::black_box(left ^ right) == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ca::generate_root;
    use cluster_types::{ClusterId, JoinSecrets, Meta, NetworkPool};

    fn cluster(expires: Option<Timestamp>) -> Cluster {
        let id = ClusterId::from_bits(1);
        let join = JoinSecrets { worker: join_secret(7 << 64 | 5, expires), manager: join_secret(9, None), limited: Vec::new() };
        let ca = generate_root(id, Timestamp(1_700_000_000_000)).unwrap();
        Cluster {
            meta: Meta::default(),
            id,
            name: "c".into(),
            incarnation: 1,
            ca,
            join,
            network: NetworkPool::large(),
            given_up: Vec::new(),
            encryption: None,
            node_timeout: None,
            docker_settings: None,
            overlay: None,
            ipv6: false,
            manager_policy: None,
            ca_rotation: None,
            ca_lineage: Vec::new(),
            kept_releases: None,
        }
    }

    #[test]
    fn a_tokens_role_is_determined_by_its_secret() {
        let cluster = cluster(None);
        for role in [Role::Worker, Role::Manager] {
            let token = join_token(&cluster, role).unwrap();
            assert_eq!(check(&cluster, &token, Timestamp(1)), Ok(role));
        }
        let forged = JoinToken { role: Role::Manager, ..join_token(&cluster, Role::Worker).unwrap() };
        assert_eq!(check(&cluster, &forged, Timestamp(1)), Err(JoinTokenError::Wrong));
    }

    #[test]
    fn a_token_of_another_cluster_or_with_one_wrong_bit_is_refused() {
        let cluster = cluster(None);
        let token = join_token(&cluster, Role::Worker).unwrap();
        let other = JoinToken { ca_digest: [0; 32], ..token.clone() };
        assert_eq!(check(&cluster, &other, Timestamp(1)), Err(JoinTokenError::OtherCluster));
        for bit in 0..128 {
            let wrong = JoinToken { secret: token.secret ^ (1 << bit), ..token.clone() };
            assert_eq!(check(&cluster, &wrong, Timestamp(1)), Err(JoinTokenError::Wrong));
        }
    }

    #[test]
    fn a_limited_token_admits_its_role_until_it_is_used_up_or_expires() {
        let mut cluster = cluster(None);
        let (request, secret) = (cluster_types::RequestId::from_bits(1), join_secret(11, Some(Timestamp(100))));
        cluster.join.limited.push(LimitedJoinSecret { request, role: Role::Worker, secret, uses_left: Some(2) });
        let permanent = join_token(&cluster, Role::Worker).unwrap();
        let token = JoinToken { secret: 11, ..permanent };
        assert_eq!(check(&cluster, &JoinToken { role: Role::Manager, ..token }, Timestamp(1)), Err(JoinTokenError::Wrong));
        assert!(matches!(check(&cluster, &token, Timestamp(100)), Err(JoinTokenError::Expired(_))));
        for _ in 0..2 {
            assert_eq!(check(&cluster, &token, Timestamp(99)), Ok(Role::Worker));
            cluster = after_use(&cluster, &token).unwrap();
        }
        assert_eq!(check(&cluster, &token, Timestamp(99)), Err(JoinTokenError::UsedUp));
        assert_eq!((check(&cluster, &permanent, Timestamp(200)), after_use(&cluster, &permanent)), (Ok(Role::Worker), None));
    }

    #[test]
    fn an_expired_token_error_says_how_long_ago_it_expired() {
        let cluster = cluster(Some(Timestamp(100)));
        let token = join_token(&cluster, Role::Worker).unwrap();
        assert_eq!(check(&cluster, &token, Timestamp(99)), Ok(Role::Worker));
        assert_eq!(check(&cluster, &token, Timestamp(3_100)), Err(JoinTokenError::Expired(std::time::Duration::from_secs(3))));
    }
}
