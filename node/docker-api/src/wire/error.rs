//! API errors, consisting of an HTTP status and a message. Clients expect both the status and the
//! message to match Docker's.

use cluster_api::FieldError;
use cluster_api::status::code;
use cluster_client::{Cause, Exit, Failure};
use cluster_standalone::StandaloneError;
use http::StatusCode;

use super::wording;

/// Docker's error on a host that is not a manager. Clients match this text.
const NOT_A_MANAGER: &str =
    "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";

/// Docker's error while the managers have no quorum.
const NO_LEADER: &str = "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are online";

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl ApiError {
    /// Docker's error on a locked manager.
    pub(crate) const LOCKED: &str =
        "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.";

    pub(crate) fn new(status: StatusCode, message: impl ToString) -> Self {
        Self { status, message: wording::with_docker_commands(&message.to_string()) }
    }

    /// Puts Docker's phrase before the explanation.
    pub(crate) fn prefixed(self, phrase: &str) -> Self {
        Self { message: format!("{phrase}: {}", self.message), ..self }
    }

    /// Returns a 400 error for an invalid request.
    pub(crate) fn bad_request(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// Returns a 404 error for an object that does not exist.
    pub(crate) fn not_found(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// Returns a 409 error for an object that is in the wrong state.
    pub(crate) fn conflict(message: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    /// Returns a 501 error for an unsupported Docker feature. The message should suggest an
    /// alternative.
    pub(crate) fn not_implemented(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    /// Returns the error for an object that changed after the caller read it. Clients match this
    /// text and retry.
    pub(crate) fn out_of_sequence() -> Self {
        Self::conflict("update out of sequence")
    }

    /// Returns whether this host cannot serve cluster requests because it is not a manager or is
    /// locked, regardless of the other managers.
    pub(crate) fn is_swarm_unavailable(&self) -> bool {
        [NOT_A_MANAGER, Self::LOCKED].contains(&self.message.as_str())
    }

    /// Returns a 500 error for a server-side failure.
    pub(crate) fn internal(message: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        let code = failure.code.as_deref().unwrap_or_default();
        let status = match failure.exit {
            _ if code == code::NO_CLUSTER => return Self::new(StatusCode::SERVICE_UNAVAILABLE, NOT_A_MANAGER),
            Exit::Error if code == code::LOCKED => return Self::new(StatusCode::SERVICE_UNAVAILABLE, Self::LOCKED),
            _ if code == code::NO_LEADER => return Self::new(StatusCode::SERVICE_UNAVAILABLE, explain(&failure)).prefixed(NO_LEADER),
            _ if code == code::CHANGED => return Self::out_of_sequence(),
            _ if [code::AMBIGUOUS, code::PRECONDITION].contains(&code) => StatusCode::BAD_REQUEST,
            Exit::Usage => StatusCode::BAD_REQUEST,
            Exit::NotFound => StatusCode::NOT_FOUND,
            Exit::Denied => StatusCode::FORBIDDEN,
            Exit::Conflict => StatusCode::CONFLICT,
            Exit::Unavailable | Exit::Timeout => StatusCode::SERVICE_UNAVAILABLE,
            _ if failure.causes.iter().any(|cause| matches!(cause, Cause::Field(_))) => StatusCode::BAD_REQUEST,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, explain(&failure))
    }
}

/// Returns a failure's message, causes and fixes, with Docker's names for invalid fields.
fn explain(failure: &Failure) -> String {
    let (mut fields, mut causes) = (Vec::new(), Vec::new());
    for cause in &failure.causes {
        match cause {
            Cause::Message(message) | Cause::Present(message) => causes.push(message.clone()),
            Cause::Field(field) => fields.push(format!("{}: {}", wording::docker_field(&field.field), field.reason)),
        }
    }
    // The main message of an error with fields only repeats them under their internal names.
    let what = if fields.is_empty() { failure.what.clone() } else { fields.join("; ") };
    let fixes: String = failure.fixes.iter().map(|fix| format!("\nfix: {fix}")).collect();
    [vec![what], causes].concat().join(": ") + &fixes
}

impl From<tonic::Status> for ApiError {
    fn from(status: tonic::Status) -> Self {
        Failure::from(status).into()
    }
}

impl From<FieldError> for ApiError {
    fn from(error: FieldError) -> Self {
        Self::bad_request(error)
    }
}

impl From<StandaloneError> for ApiError {
    fn from(error: StandaloneError) -> Self {
        let status = match error {
            StandaloneError::Invalid(_) => StatusCode::BAD_REQUEST,
            StandaloneError::Missing(_) => StatusCode::NOT_FOUND,
            StandaloneError::Conflict(_) => StatusCode::CONFLICT,
            StandaloneError::Forbidden(_) => StatusCode::FORBIDDEN,
            StandaloneError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error)
    }
}
