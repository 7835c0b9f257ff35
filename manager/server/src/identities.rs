//! Looks up nodes, their certificates and access tokens in the state, for the authorization layer
//! in front of all services.

use cluster_api::Identity;
use cluster_api::authz::{CallerStatus, IdentityLookup, TokenRef};
use cluster_types::{AccessLevel, NamedId, NamedKind, NodeId};
use sha2::{Digest as _, Sha256};

use crate::core::Core;

impl IdentityLookup for Core {
    fn node(&self, node: NodeId, shown: Option<&Identity>) -> CallerStatus {
        self.caller_status(node, shown)
    }

    fn token(&self, shown: TokenRef) -> Option<(NamedId, AccessLevel)> {
        let view = self.raft.view();
        let named = match shown {
            TokenRef::Id(id) => view.named(id),
            TokenRef::Secret(secret) => {
                let digest = digest(secret);
                view.named_of(NamedKind::Token, "").find(|named| named.content.permit().is_some_and(|permit| permit.digest == digest))
            }
        }?;
        let permit = named.content.permit()?;
        permit.expires.is_none_or(|end| self.latest_time() < end).then_some((named.id, permit.access))
    }
}

/// Returns the digest under which an access token's secret is stored.
pub(crate) fn digest(secret: u128) -> [u8; 32] {
    Sha256::digest(secret.to_be_bytes()).into()
}
