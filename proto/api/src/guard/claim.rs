//! Authenticates and authorizes the caller of one request against the current state.

use std::net::IpAddr;

use cluster_types::token::InvalidToken;
use cluster_types::{AccessToken, Role};
use http::{HeaderValue, Request, Uri};
use tonic::Status;

use super::{Admit, Shown, Standing};
use crate::ApiError;
use crate::caller::{Caller, FORWARDED, TOKEN};
use crate::callers::{CallerKind, allowed, known};
use crate::incoming::Peer;
use crate::status::{Kind, code};

/// The path prefix of the Raft methods. They are the only way for a new manager to learn about the
/// cluster and its nodes.
const RAFT: &str = "/cluster.v1.Raft/";

/// The parts of a request that identify its caller and method.
pub(super) struct Claim {
    peer: Option<Peer>,
    forwarded: Option<HeaderValue>,
    token: Option<HeaderValue>,
    uri: Uri,
}

impl Claim {
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        let header = |name| request.headers().get(name).cloned();
        Self { peer: request.extensions().get().cloned(), forwarded: header(FORWARDED), token: header(TOKEN), uri: request.uri().clone() }
    }

    /// Keeps a connection without a certificate open for as long as it presents a valid token.
    fn welcome(&self) {
        if let Some(Peer::Network { identity: None, welcome, .. }) = &self.peer {
            welcome.say();
        }
    }

    /// Returns the address of a network caller that presented no certificate.
    pub(super) fn stranger(&self) -> Option<IpAddr> {
        match &self.peer {
            Some(Peer::Network { identity: None, address, .. }) => Some(address.ip()),
            Some(Peer::Network { identity: Some(_), .. } | Peer::Socket) | None => None,
        }
    }

    /// Returns the caller if it may call the requested method.
    pub(super) fn judge(&self, admit: &Admit) -> Result<Caller, Status> {
        let direct = self.direct(admit)?;
        let caller = match &self.forwarded {
            Some(value) if direct.kind == CallerKind::Manager => named(value, direct, admit)?,
            Some(_) | None => direct,
        };
        let path = self.uri.path();
        if allowed(path, caller.kind) { Ok(caller) } else { Err(refusal(path, caller)) }
    }

    /// Authenticates the peer of the connection. A node gets the lesser of its certificate's role
    /// and its role in the state, and no role if its certificate has expired.
    fn direct(&self, admit: &Admit) -> Result<Caller, Status> {
        let caller = Caller::from_peer(self.peer.as_ref());
        let Some(Peer::Network { identity: Some(identity), .. }) = &self.peer else {
            return match &self.token {
                Some(text) if caller.kind == CallerKind::Anyone => holder(text, admit).inspect(|_| self.welcome()),
                Some(_) | None => Ok(caller),
            };
        };
        let role = match admit.node(identity.node, Some(identity)) {
            Standing::Removed => return Err(ApiError::removed().into()),
            Standing::Outlived => return Err(ApiError::outlived().into()),
            Standing::Ahead(_) if self.uri.path().starts_with(RAFT) => identity.role,
            Standing::Member(role) | Standing::Ahead(Some(role)) => role,
            Standing::Ahead(None) if allowed(self.uri.path(), CallerKind::Anyone) => {
                return Ok(Caller::ANYONE);
            }
            Standing::Ahead(None) => return Err(unheard()),
        };
        Ok(Caller { kind: identity.kind(role), ..caller })
    }
}

/// Resolves the caller for which a manager forwarded the request, according to the current state. A
/// forwarded operator is trusted only as much as the manager that first received the request.
fn named(value: &HeaderValue, by: Caller, admit: &Admit) -> Result<Caller, Status> {
    let named = value.to_str().ok().and_then(Caller::from_forwarded);
    let named = named.ok_or_else(|| Status::permission_denied("the forwarded caller is malformed"))?;
    if let Some(token) = named.token {
        let (_, access) = admit.token(Shown::Id(token)).ok_or_else(unknown_token)?;
        return Ok(Caller { kind: access.into(), node: by.node, ..named });
    }
    let Some(node) = named.node else {
        return Ok(if named.kind == CallerKind::Operator { Caller { node: by.node, ..named } } else { named });
    };
    let role = match admit.node(node, None) {
        Standing::Removed => return Err(ApiError::removed().into()),
        Standing::Outlived => return Err(ApiError::outlived().into()),
        Standing::Ahead(None) => return Err(unheard()),
        Standing::Member(role) | Standing::Ahead(Some(role)) => role,
    };
    match (named.kind, role) {
        (CallerKind::Operator | CallerKind::Manager, Role::Worker) => Ok(Caller { kind: CallerKind::Worker, ..named }),
        _ => Ok(named),
    }
}

/// Authenticates a caller by its access token.
fn holder(text: &HeaderValue, admit: &Admit) -> Result<Caller, Status> {
    let token: AccessToken =
        text.to_str().unwrap_or_default().parse().map_err(|error: InvalidToken| Status::unauthenticated(error.to_string()))?;
    let (id, access) = admit.token(Shown::Secret(token.secret)).ok_or_else(unknown_token)?;
    Ok(Caller { kind: access.into(), node: None, token: Some(id) })
}

fn unknown_token() -> Status {
    let error = ApiError::new(Kind::Denied, code::TOKEN, "this cluster does not recognize the access token: it has expired or was removed");
    error.hint("create a new token on a manager: cluster token create NAME").into()
}

/// Returns the error for a caller whose certificate is newer than this manager's state. Another
/// manager may be more up to date.
fn unheard() -> Status {
    let error = ApiError::new(Kind::Unavailable, code::NO_LEADER, "this manager has no record of the calling node yet");
    error.hint("try again in a moment, or use another manager").into()
}

fn refusal(path: &str, caller: Caller) -> Status {
    match caller.kind {
        CallerKind::Anyone => Status::unauthenticated(format!("{path} requires a certificate from this cluster")),
        CallerKind::Expired => {
            Status::unauthenticated(format!("{path} requires a valid certificate: this one has expired and can only be renewed"))
        }
        CallerKind::Worker if path.starts_with("/cluster.v1.Control/") => {
            let error = ApiError::denied("a worker node cannot run manager commands");
            error.hint("run the command on a manager").into()
        }
        _ if !known(path) => Status::unimplemented(format!("unknown method {path}")),
        CallerKind::Reader | CallerKind::Deployer => {
            let needed = if allowed(path, CallerKind::Deployer) { "deploy" } else { "operator" };
            let error = ApiError::denied(format!("this access token is not allowed to do that: the role {needed} is required"));
            error.hint(format!("create a token with that role on a manager: cluster token create --role {needed} NAME")).into()
        }
        kind @ (CallerKind::Worker | CallerKind::Manager | CallerKind::Operator) => {
            Status::permission_denied(format!("{path} cannot be called by a caller of kind {kind:?}"))
        }
    }
}
