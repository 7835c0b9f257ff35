//! Who asks: how the audit log and a service's history name him, and what he may not do though the method is open to him.

use std::fmt;
use std::sync::Arc;

use cluster_api::callers::CallerKind;
use cluster_api::{ApiError, Caller, FieldError};
use cluster_decide::volume_access::reach_by_volume;
use cluster_state::View;
use cluster_types::reach::reaches;
use cluster_types::{Author, ServiceSpec, limits};
use tonic::{Request, Status};

use crate::core::Core;

/// See the module.
pub(crate) struct By {
    caller: Caller,
    /// The name of his access token.
    token: Option<String>,
    /// What there was when he asked.
    view: Arc<View>,
}

impl By {
    pub(crate) fn of<T>(core: &Core, request: &Request<T>) -> Result<Self, Status> {
        let caller = Caller::of(request)?;
        let view = core.raft.view();
        let name = |token| view.named(token).map_or_else(|| "that was removed".to_owned(), |named| named.name.clone());
        Ok(Self { caller, token: caller.token.map(name), view })
    }

    /// For the history of what he changes.
    pub(crate) fn author(&self, message: String) -> Result<Author, ApiError> {
        if message.len() > limits::NOTE_BYTES {
            let reason = format!("is {} bytes long: at most {} are kept", message.len(), limits::NOTE_BYTES);
            return Err(FieldError::new("message", reason).into());
        }
        let by = self.token.as_ref().map_or_else(|| "operator".to_owned(), |name| format!("token {name}"));
        Ok(Author { by, message })
    }

    /// Who may deploy stays within containers: through what reaches into a host he would be the operator.
    pub(crate) fn may_touch(&self, spec: &ServiceSpec) -> Result<(), ApiError> {
        let what = reaches(spec).into_iter().next().or_else(|| reach_by_volume(&self.view, spec));
        self.may_reach(what.map(|what| format!("service {} reaches into its hosts by {what}", spec.name)))
    }

    /// The same for anything that reaches into hosts, named in words.
    pub(crate) fn may_reach(&self, what: Option<String>) -> Result<(), ApiError> {
        let Some(what) = what.filter(|_| self.caller.kind == CallerKind::Deployer) else { return Ok(()) };
        let hint = "ask for another token: cluster token create --role operator NAME     on a manager's host";
        Err(ApiError::denied(format!("{what}: that needs the role operator")).hint(hint))
    }

    /// Who replaces a host's program may do everything there.
    pub(crate) fn may_change_hosts(&self) -> Result<(), ApiError> {
        if self.caller.kind == CallerKind::Operator {
            return Ok(());
        }
        let hint = "ask for another token: cluster token create --role operator NAME     on a manager's host";
        Err(ApiError::denied("what reaches the daemon of a host needs the role operator").hint(hint))
    }
}

impl fmt::Display for By {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.token {
            Some(name) => write!(f, "token {name}"),
            None => f.write_str(&self.caller.forwarded()),
        }
    }
}
