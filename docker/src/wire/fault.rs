//! Why a request fails: docker's status, and a sentence. Clients act on both.

use cluster_api::FieldError;
use cluster_api::status::code;
use cluster_client::{Cause, Exit, Failure};
use cluster_plain::PlainError;
use http::StatusCode;

/// What docker says on a host that is no manager. Clients look for these words.
const NO_MANAGER: &str =
    "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Fault {
    pub(crate) fn new(status: StatusCode, message: impl ToString) -> Self {
        Self { status, message: message.to_string() }
    }

    /// The request is wrong.
    pub(crate) fn bad(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// What it names does not exist.
    pub(crate) fn missing(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// What it names is not in the state for it.
    pub(crate) fn conflict(message: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    /// Docker can do it, and we cannot. The message says what to do instead.
    pub(crate) fn refused(message: impl ToString) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    /// Something on this side failed.
    pub(crate) fn failed(message: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        if failure.code.as_deref() == Some(code::NO_CLUSTER) {
            return Self::new(StatusCode::SERVICE_UNAVAILABLE, NO_MANAGER);
        }
        let status = match failure.exit {
            Exit::Usage => StatusCode::BAD_REQUEST,
            Exit::NotFound => StatusCode::NOT_FOUND,
            Exit::Denied => StatusCode::FORBIDDEN,
            Exit::Conflict => StatusCode::CONFLICT,
            Exit::Unavailable | Exit::Timeout => StatusCode::SERVICE_UNAVAILABLE,
            _ if failure.causes.iter().any(|cause| matches!(cause, Cause::Field(_))) => StatusCode::BAD_REQUEST,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let causes = failure.causes.iter().map(|cause| match cause {
            Cause::Words(words) => words.clone(),
            Cause::Field(field) => field.to_string(),
        });
        let said: Vec<String> = std::iter::once(failure.what.clone()).chain(causes).collect();
        let fixes: String = failure.fixes.iter().map(|fix| format!("\nfix: {fix}")).collect();
        Self::new(status, said.join(": ") + &fixes)
    }
}

impl From<tonic::Status> for Fault {
    fn from(status: tonic::Status) -> Self {
        Failure::from(status).into()
    }
}

impl From<FieldError> for Fault {
    fn from(error: FieldError) -> Self {
        Self::bad(error)
    }
}

impl From<PlainError> for Fault {
    fn from(error: PlainError) -> Self {
        let status = match error {
            PlainError::Invalid(_) => StatusCode::BAD_REQUEST,
            PlainError::Missing(_) => StatusCode::NOT_FOUND,
            PlainError::Conflict(_) => StatusCode::CONFLICT,
            PlainError::Forbidden(_) => StatusCode::FORBIDDEN,
            PlainError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error)
    }
}
