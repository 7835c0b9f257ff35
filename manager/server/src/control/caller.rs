//! The caller of a control method: its name for the audit log and service history, and the
//! authorization checks that depend on the content of a request.

use std::fmt;

use cluster_api::callers::CallerKind;
use cluster_api::{ApiError, Caller, FieldError};
use cluster_decide::planning::influence::{Protected, Target};
use cluster_decide::planning::scope::Scope;
use cluster_state::View;
use cluster_types::{Author, limits};
use tonic::{Request, Status};

use crate::core::Core;
use crate::scope::{self, Limits};

/// The authenticated caller of a request.
#[derive(Clone)]
pub(crate) struct Requester {
    caller: Caller,
    /// The name of the caller's access token, if it used one.
    token: Option<String>,
    limits: Limits,
}

impl Requester {
    pub(crate) fn of<T>(core: &Core, request: &Request<T>) -> Result<Self, Status> {
        let caller = Caller::from_request(request)?;
        let view = core.raft.view();
        let name = |token| view.named(token).map_or_else(|| "(removed)".to_owned(), |named| named.name.clone());
        Ok(Self { caller, token: caller.token.map(name), limits: scope::limits_of(&view, caller) })
    }

    /// Returns the requester of what the leader does by itself.
    pub(crate) fn leader() -> Self {
        Self { caller: Caller::OPERATOR, token: None, limits: None }
    }

    /// Returns the author to record for the caller's change.
    pub(crate) fn author(&self, message: String) -> Result<Author, ApiError> {
        if message.len() > limits::MAX_CHANGE_MESSAGE_BYTES {
            let reason = format!("is {} bytes long, but the limit is {}", message.len(), limits::MAX_CHANGE_MESSAGE_BYTES);
            return Err(FieldError::new("message", reason).into());
        }
        Ok(Author { by: self.name(), message })
    }

    /// Returns the caller's name in the service history and in events.
    pub(crate) fn name(&self) -> String {
        self.token.as_ref().map_or_else(|| "operator".to_owned(), |name| format!("token {name}"))
    }

    /// Rejects a request if one of its targets is outside the caller's stacks, or if the caller has the deploy
    /// role and control over a target leads to host access, which would give the caller operator privileges.
    pub(crate) fn authorize<'a>(&self, view: &View, targets: impl IntoIterator<Item = Target<'a>>) -> Result<(), ApiError> {
        if self.caller.kind != CallerKind::Deployer {
            return Ok(());
        }
        let (targets, own) = (Vec::from_iter(targets), Scope::new(view, self.limits.clone()));
        let foreign = targets.iter().find_map(|target| match *target {
            Target::Service(spec) => (!own.has_spec(spec)).then(|| format!("service {} is not part of its stacks", spec.name)),
            Target::Volume(name) => (!own.has_volume(name)).then(|| format!("volume {name} is not part of its stacks")),
            Target::Tag(name) => (!own.has_object("image", name)).then(|| format!("image {name} is not named after one of its stacks")),
        });
        foreign.map_or(Ok(()), |reason| Err(scope::denied(&reason)))?;
        let protected = Protected::of(view);
        self.authorize_host_access(targets.into_iter().find_map(|target| protected.host_access(target)))
    }

    /// Rejects a request that needs host access if the caller has the deploy role. `what` describes
    /// the access, or is `None` if the request needs none.
    pub(crate) fn authorize_host_access(&self, what: Option<String>) -> Result<(), ApiError> {
        let Some(what) = what.filter(|_| self.caller.kind == CallerKind::Deployer) else { return Ok(()) };
        let hint = "create an operator token on a manager: cluster token create --role operator NAME";
        Err(ApiError::denied(format!("{what}: this requires the operator role")).hint(hint))
    }

    pub(crate) fn is_operator(&self) -> bool {
        self.caller.kind == CallerKind::Operator
    }

    /// Requires the operator role, because a caller that can replace a host's binary has full
    /// control of that host.
    pub(crate) fn authorize_daemon_access(&self) -> Result<(), ApiError> {
        if self.is_operator() {
            return Ok(());
        }
        let hint = "create an operator token on a manager: cluster token create --role operator NAME";
        Err(ApiError::denied("requests to a host's daemon require the operator role").hint(hint))
    }
}

impl fmt::Display for Requester {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.token {
            Some(name) => write!(f, "token {name}"),
            None => f.write_str(&self.caller.to_forwarded()),
        }
    }
}
