//! The authenticated caller of a request.
//!
//! The authorization layer attaches a [`Caller`] to each request. If a request has no `Caller`, it
//! must have bypassed that layer, so the handler rejects it.

use cluster_types::{NamedId, NodeId};
use tonic::Status;

use crate::callers::CallerKind;
use crate::incoming::Peer;

/// The header in which a manager identifies the original caller of a request that it forwards. It
/// is accepted only from managers.
pub const FORWARDED_HEADER: &str = "cluster-forwarded";

/// The header that carries an access token.
pub const TOKEN_HEADER: &str = "cluster-token";

/// The names of the caller kinds in [`FORWARDED_HEADER`].
const KIND_NAMES: [(CallerKind, &str); 7] = [
    (CallerKind::Anyone, "anyone"),
    (CallerKind::Worker, "worker"),
    (CallerKind::Manager, "manager"),
    (CallerKind::Expired, "expired"),
    (CallerKind::Reader, "reader"),
    (CallerKind::Deployer, "deployer"),
    (CallerKind::Operator, "operator"),
];

/// The identity and permissions of a request's sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caller {
    /// The kind of caller, which determines the methods that it may call.
    pub kind: CallerKind,
    /// The caller's node, if it presented a certificate. For a forwarded user request, this is the
    /// manager that forwarded it.
    pub node: Option<NodeId>,
    /// The access token that the caller presented.
    pub token: Option<NamedId>,
}

impl Caller {
    /// A local user who can open the daemon's socket.
    pub const OPERATOR: Self = Self { kind: CallerKind::Operator, node: None, token: None };
    /// An unauthenticated client.
    pub const ANYONE: Self = Self { kind: CallerKind::Anyone, node: None, token: None };

    /// Returns the caller of a request.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the request did not pass through the authorization layer.
    pub fn from_request<T>(request: &tonic::Request<T>) -> Result<Self, Status> {
        request.extensions().get::<Self>().copied().ok_or_else(|| Status::internal("the request bypassed authorization"))
    }

    /// Derives the caller from the peer of a connection.
    #[must_use]
    pub fn from_peer(peer: Option<&Peer>) -> Self {
        match peer {
            Some(Peer::Socket) => Self::OPERATOR,
            Some(Peer::Network { identity: Some(identity), .. }) => {
                Self { kind: identity.caller_kind(identity.role), node: Some(identity.node), token: None }
            }
            Some(Peer::Network { identity: None, .. }) | None => Self::ANYONE,
        }
    }

    /// Formats this caller as a value of [`FORWARDED_HEADER`].
    #[must_use]
    pub fn to_forwarded(self) -> String {
        let kind = KIND_NAMES.iter().find(|(kind, _)| *kind == self.kind).map_or("anyone", |(_, word)| word);
        match (self.token, self.node) {
            (Some(token), _) => format!("{kind} token {token}"),
            (None, Some(node)) => format!("{kind} {node}"),
            (None, None) => kind.to_owned(),
        }
    }

    /// Parses a value of [`FORWARDED_HEADER`].
    #[must_use]
    pub fn from_forwarded(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let word = words.next()?;
        let (kind, _) = *KIND_NAMES.iter().find(|(_, known)| *known == word)?;
        match (words.next(), words.next(), words.next()) {
            (None, ..) => Some(Self { kind, node: None, token: None }),
            (Some("token"), Some(token), None) => Some(Self { kind, node: None, token: Some(token.parse().ok()?) }),
            (Some(node), None, _) => Some(Self { kind, node: Some(node.parse().ok()?), token: None }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_caller_round_trips() {
        for caller in [
            Caller::OPERATOR,
            Caller::ANYONE,
            Caller { kind: CallerKind::Worker, node: Some(NodeId::from_bits(77)), token: None },
            Caller { kind: CallerKind::Expired, node: Some(NodeId::from_bits(77)), token: None },
            Caller { kind: CallerKind::Deployer, node: None, token: Some(NamedId::from_bits(5)) },
        ] {
            assert_eq!(Caller::from_forwarded(&caller.to_forwarded()), Some(caller));
        }
        assert_eq!(Caller::from_forwarded("root"), None);
        assert_eq!(Caller::from_forwarded("worker x"), None);
    }
}
