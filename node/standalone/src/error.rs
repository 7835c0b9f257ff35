//! Why something was not done with a plain container, a network or a volume.

use cluster_network::NetworkError;
use cluster_runtime::RuntimeError;

/// See the module.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlainError {
    /// What was asked for cannot be.
    #[error("{0}")]
    Invalid(String),
    /// What was named does not exist.
    #[error("{0}")]
    Missing(String),
    /// It is not in the state for that, or its name is taken.
    #[error("{0}")]
    Conflict(String),
    /// A network does not allow it.
    #[error("{0}")]
    Forbidden(String),
    /// Something on the host failed.
    #[error("{0}")]
    Failed(String),
}

impl From<RuntimeError> for PlainError {
    fn from(error: RuntimeError) -> Self {
        match error {
            RuntimeError::Rejected(reason) => Self::Invalid(reason),
            RuntimeError::Missing(task) => Self::Missing(format!("No such container: {}", crate::container_id(task))),
            RuntimeError::Failed(_) | RuntimeError::Image { .. } => Self::Failed(error.to_string()),
        }
    }
}

impl From<NetworkError> for PlainError {
    fn from(error: NetworkError) -> Self {
        Self::Failed(error.to_string())
    }
}
