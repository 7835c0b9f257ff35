//! Converts a rejected state change to an API error.

use cluster_types::Rejection;

use super::{ApiError, ApiErrorKind, code};

impl From<&Rejection> for ApiError {
    fn from(rejection: &Rejection) -> Self {
        let message = rejection.to_string();
        match rejection {
            Rejection::NameTaken { .. } => Self::new(ApiErrorKind::Conflict, code::NAME_TAKEN, message).hint("choose another name"),
            Rejection::Exists(_) => Self::new(ApiErrorKind::Conflict, code::NAME_TAKEN, message),
            Rejection::Missing(_) => Self::new(ApiErrorKind::NotFound, code::NOT_FOUND, message),
            Rejection::Conflict { .. } | Rejection::Aborted => Self::conflict(message),
            Rejection::Refused { .. } => Self::precondition(message),
        }
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        Self::from(&rejection)
    }
}
