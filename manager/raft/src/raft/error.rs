//! The errors that the Raft handle returns.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::log::LogError;

/// An error that prevents Raft from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directory cannot be used.
    #[error("cannot use the raft directory {path}")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The directory belongs to another manager.
    #[error("the raft directory belongs to {found}, but this manager is {wanted}; a recreated manager needs an empty directory")]
    Identity {
        /// The identity stored in the directory.
        found: String,
        /// The identity of this manager.
        wanted: String,
    },
    /// A later version wrote the directory.
    #[error("cannot open this manager's data, which is unchanged: {0}")]
    Format(#[from] cluster_state::DecodeError),
    /// The directory has an earlier format, and could not be copied.
    #[error("cannot save this manager's data as {path} before its upgrade: {source}; free some disk space, and start the daemon again")]
    Unsaved {
        /// The place of the copy.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The timing values are inconsistent.
    #[error("invalid raft timing: {0}")]
    Timing(String),
    /// openraft failed to start.
    #[error("failed to start raft: {0}")]
    Stopped(String),
}

impl StartError {
    pub(crate) fn directory(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Directory { path, source }
    }
}

/// An error from a proposal or barrier.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This manager is not the leader. Nothing was applied, unless by an earlier attempt of the
    /// same request. Retry on the leader with the same request id.
    #[error("this manager is not the leader{}", .leader.map_or_else(String::new, |leader| format!("; the leader is {leader}")))]
    NotLeader {
        /// The leader's address, if known.
        leader: Option<SocketAddr>,
    },
    /// This manager cannot accept writes at the moment, for the given reason. Nothing was applied.
    #[error("writes are currently unavailable: {0}")]
    Unavailable(String),
    /// The request timed out, and may or may not be applied later. It is safe to retry with the
    /// same request id.
    #[error("timed out waiting for the commit; the request may still be applied, so retry it with the same request id")]
    Timeout,
    /// The entry is too large.
    #[error("the request is {size} bytes, which exceeds the limit of {limit}; split it into smaller requests")]
    TooLarge {
        /// Encoded size, in bytes.
        size: usize,
        /// The maximum size in bytes.
        limit: usize,
    },
}

/// An error from a membership change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This manager is not the leader.
    #[error("this manager is not the leader{}", .leader.map_or_else(String::new, |leader| format!("; the leader is {leader}")))]
    NotLeader {
        /// The leader's address, if known.
        leader: Option<SocketAddr>,
    },
    /// Another membership change is in progress. Retry once it has finished.
    #[error("another raft membership change is in progress")]
    Busy,
    /// The change is invalid, for example because the manager is not a member or is the last voter.
    #[error("{0}")]
    Refused(String),
    /// The change timed out, but may still be committed.
    #[error("timed out waiting for the raft membership change; it may still be committed")]
    Timeout,
    /// Raft has stopped.
    #[error("raft has stopped: {0}")]
    Stopped(String),
}
