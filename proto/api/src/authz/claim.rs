//! Authenticates and authorizes the caller of one request against the current state.

use std::net::IpAddr;

use cluster_types::token::InvalidToken;
use cluster_types::{AccessToken, Role};
use http::{HeaderValue, Request, Uri};
use tonic::Status;

use super::{CallerStatus, SharedIdentityLookup, TokenRef};
use crate::ApiError;
use crate::caller::{Caller, FORWARDED_HEADER, TOKEN_HEADER};
use crate::callers::{CallerKind, is_allowed, is_known_method};
use crate::incoming::{Peer, has_expired};
use crate::status::{ApiErrorKind, code};

/// The path prefix of the Raft methods. A new manager learns about the cluster's nodes only through
/// these methods, so it must accept them from callers that are not in its state yet.
const RAFT_PATH_PREFIX: &str = "/cluster.v1.Raft/";

/// The parts of a request that identify its caller and method.
pub(super) struct Claim {
    peer: Option<Peer>,
    forwarded: Option<HeaderValue>,
    token: Option<HeaderValue>,
    uri: Uri,
}

impl Claim {
    pub(super) fn from_request<B>(request: &Request<B>) -> Self {
        let header = |name| request.headers().get(name).cloned();
        let mut peer: Option<Peer> = request.extensions().get().cloned();
        if let Some(Peer::Network { identity: Some(identity), .. }) = &mut peer {
            // A connection outlasts a clock that was ahead during its handshake.
            identity.ended = identity.ended && has_expired(identity);
        }
        Self { peer, forwarded: header(FORWARDED_HEADER), token: header(TOKEN_HEADER), uri: request.uri().clone() }
    }

    /// Extends the lifetime of a connection that has no client certificate. This is called whenever
    /// the client presents a valid access token.
    fn extend_connection(&self) {
        if let Some(Peer::Network { identity: None, welcome, .. }) = &self.peer {
            welcome.record();
        }
    }

    /// Returns the address of a network caller that presented no certificate.
    pub(super) fn anonymous_address(&self) -> Option<IpAddr> {
        match &self.peer {
            Some(Peer::Network { identity: None, address, .. }) => Some(address.ip()),
            Some(Peer::Network { identity: Some(_), .. } | Peer::Socket) | None => None,
        }
    }

    /// Returns the caller if it may call the requested method.
    pub(super) fn authorize(&self, admit: &SharedIdentityLookup) -> Result<Caller, Status> {
        let direct = self.direct_caller(admit)?;
        let caller = match &self.forwarded {
            Some(value) if direct.kind == CallerKind::Manager => forwarded_caller(value, direct, admit)?,
            Some(_) | None => direct,
        };
        let path = self.uri.path();
        if is_allowed(path, caller.kind) { Ok(caller) } else { Err(denial(path, caller)) }
    }

    /// Authenticates the peer of the connection. A node gets its certificate's role or its role in
    /// the state, whichever is less privileged. A node whose certificate has expired gets no role.
    fn direct_caller(&self, admit: &SharedIdentityLookup) -> Result<Caller, Status> {
        let caller = Caller::from_peer(self.peer.as_ref());
        let Some(Peer::Network { identity: Some(identity), .. }) = &self.peer else {
            return match &self.token {
                Some(text) if caller.kind == CallerKind::Anyone => token_caller(text, admit).inspect(|_| self.extend_connection()),
                Some(_) | None => Ok(caller),
            };
        };
        let role = match admit.node(identity.node, Some(identity)) {
            CallerStatus::Removed => return Err(ApiError::removed().into()),
            CallerStatus::Superseded => return Err(ApiError::superseded().into()),
            CallerStatus::NewerCertificate(_) if self.uri.path().starts_with(RAFT_PATH_PREFIX) => identity.role,
            CallerStatus::Member(role) | CallerStatus::NewerCertificate(Some(role)) => role,
            CallerStatus::NewerCertificate(None) if is_allowed(self.uri.path(), CallerKind::Anyone) => {
                return Ok(Caller::ANYONE);
            }
            CallerStatus::NewerCertificate(None) => return Err(unknown_node()),
        };
        Ok(Caller { kind: identity.caller_kind(role), ..caller })
    }
}

/// Resolves the original caller of a request that a manager forwarded, and checks that caller
/// against the current state. If the original caller is an operator, it is trusted only as much as
/// the manager that first received the request.
fn forwarded_caller(value: &HeaderValue, by: Caller, admit: &SharedIdentityLookup) -> Result<Caller, Status> {
    let named = value.to_str().ok().and_then(Caller::from_forwarded);
    let named = named.ok_or_else(|| Status::permission_denied("malformed caller identity in a forwarded request"))?;
    if let Some(token) = named.token {
        let (_, access) = admit.token(TokenRef::Id(token)).ok_or_else(unknown_token)?;
        return Ok(Caller { kind: access.into(), node: by.node, ..named });
    }
    let Some(node) = named.node else {
        return Ok(if named.kind == CallerKind::Operator { Caller { node: by.node, ..named } } else { named });
    };
    let role = match admit.node(node, None) {
        CallerStatus::Removed => return Err(ApiError::removed().into()),
        CallerStatus::Superseded => return Err(ApiError::superseded().into()),
        CallerStatus::NewerCertificate(None) => return Err(unknown_node()),
        CallerStatus::Member(role) | CallerStatus::NewerCertificate(Some(role)) => role,
    };
    match (named.kind, role) {
        (CallerKind::Operator | CallerKind::Manager, Role::Worker) => Ok(Caller { kind: CallerKind::Worker, ..named }),
        _ => Ok(named),
    }
}

/// Authenticates a caller by its access token.
fn token_caller(text: &HeaderValue, admit: &SharedIdentityLookup) -> Result<Caller, Status> {
    let token: AccessToken =
        text.to_str().unwrap_or_default().parse().map_err(|error: InvalidToken| Status::unauthenticated(error.to_string()))?;
    let (id, access) = admit.token(TokenRef::Secret(token.secret)).ok_or_else(unknown_token)?;
    Ok(Caller { kind: access.into(), node: None, token: Some(id) })
}

fn unknown_token() -> Status {
    let error =
        ApiError::new(ApiErrorKind::Denied, code::TOKEN, "this cluster does not recognize the access token: it has expired or was removed");
    error.hint("create a new token on a manager: cluster token create NAME").into()
}

/// Returns the error for a caller whose certificate is newer than this manager's state. Another
/// manager may be more up to date.
fn unknown_node() -> Status {
    let error = ApiError::new(ApiErrorKind::Unavailable, code::NO_LEADER, "this manager has no record of the calling node yet");
    error.hint("try again in a moment, or use another manager").into()
}

fn denial(path: &str, caller: Caller) -> Status {
    match caller.kind {
        CallerKind::Anyone => Status::unauthenticated(format!("{path} requires a certificate from this cluster")),
        CallerKind::Expired => {
            Status::unauthenticated(format!("{path} requires a valid certificate: this one has expired and can only be renewed"))
        }
        CallerKind::Worker if path.starts_with("/cluster.v1.Control/") => {
            let error = ApiError::denied("a worker node cannot run manager commands");
            error.hint("run the command on a manager").into()
        }
        _ if !is_known_method(path) => Status::unimplemented(format!("unknown method {path}")),
        CallerKind::Reader | CallerKind::Deployer => {
            let needed = if is_allowed(path, CallerKind::Deployer) { "deploy" } else { "operator" };
            let error = ApiError::denied(format!("this access token does not allow this operation: the role {needed} is required"));
            error.hint(format!("create a token with that role on a manager: cluster token create --role {needed} NAME")).into()
        }
        kind @ (CallerKind::Worker | CallerKind::Manager | CallerKind::Operator) => {
            Status::permission_denied(format!("{path} cannot be called by a caller of kind {kind:?}"))
        }
    }
}
