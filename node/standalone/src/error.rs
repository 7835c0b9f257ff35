//! The errors of operations on standalone containers and their networks and volumes.

use cluster_network::NetworkError;
use cluster_runtime::RuntimeError;

/// An error from an operation on a standalone container, network or volume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StandaloneError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The named object does not exist.
    #[error("{0}")]
    Missing(String),
    /// The object is in the wrong state, or its name is already in use.
    #[error("{0}")]
    Conflict(String),
    /// The operation is not allowed on this network.
    #[error("{0}")]
    Forbidden(String),
    /// An operation on the host failed.
    #[error("{0}")]
    Failed(String),
}

impl From<RuntimeError> for StandaloneError {
    fn from(error: RuntimeError) -> Self {
        match error {
            RuntimeError::Rejected(reason) => Self::Invalid(reason),
            RuntimeError::Missing(task) => Self::Missing(format!("No such container: {}", crate::container_id(task))),
            RuntimeError::Caused(_, error) => (*error).into(),
            RuntimeError::Failed(_) | RuntimeError::Image { .. } => Self::Failed(error.to_string()),
        }
    }
}

impl From<NetworkError> for StandaloneError {
    fn from(error: NetworkError) -> Self {
        Self::Failed(error.to_string())
    }
}
