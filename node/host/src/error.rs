//! The daemon's error type and its conversion to an API error with an error code.

use cluster_api::status::code;
use cluster_api::{ApiError, ApiErrorKind};
use tonic::Status;

/// An error in an operation of the daemon.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The node is already in a cluster.
    #[error("this node is already in a cluster: run `cluster leave` first")]
    AlreadyMember,
    /// The node is not in a cluster.
    #[error("this node is not in a cluster: run `cluster init` to create one or `cluster join` to join one")]
    NotMember,
    /// The daemon uses the fake runtime, which has no image store.
    #[error("this daemon uses the fake runtime, which does not support images")]
    NoImages,
    /// The host does not meet a requirement for running containers.
    #[error("this host lacks {what}")]
    MissingRequirement {
        /// The missing requirement.
        what: String,
        /// A command that fixes the problem.
        fix: &'static str,
    },
    /// An API error, usually returned by a manager.
    #[error(transparent)]
    Manager(#[from] ApiError),
    /// An operation on this host failed.
    #[error("{step}: {reason}")]
    Host {
        /// A description of the failed operation.
        step: &'static str,
        /// The underlying error.
        reason: String,
    },
}

impl DaemonError {
    /// Returns a function for `map_err` that prefixes an error with `step`.
    pub fn host<E: std::fmt::Display>(step: &'static str) -> impl FnOnce(E) -> Self {
        move |reason| Self::Host { step, reason: format!("{reason:#}") }
    }
}

impl From<DaemonError> for ApiError {
    fn from(error: DaemonError) -> Self {
        let code = match error {
            DaemonError::Manager(error) => return error,
            DaemonError::AlreadyMember => code::IN_CLUSTER,
            DaemonError::NotMember => code::NO_CLUSTER,
            DaemonError::NoImages | DaemonError::MissingRequirement { .. } | DaemonError::Host { .. } => code::PRECONDITION,
        };
        Self::new(ApiErrorKind::Precondition, code, error.to_string())
    }
}

impl From<DaemonError> for Status {
    fn from(error: DaemonError) -> Self {
        Self::from(ApiError::from(error))
    }
}
