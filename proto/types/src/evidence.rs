//! What the leader asks nodes while it judges a change, and what they reply. None of it is stored,
//! except for the [`Answer`] of a version.

mod paths;

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::paths::{Counts, PathBook, PathKey, PathReport, Response, Side};
use crate::route::{AppProtocol, ResponseStats};
use crate::{Scheme, ServiceId, TaskId, Timestamp};

/// How long a container may take to answer a probe.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// A question to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// Asks how a container answers a request.
    Probe {
        /// The container's task.
        task: TaskId,
        /// Where it listens.
        address: SocketAddr,
        /// The request.
        request: ProbeRequest,
    },
    /// Asks for the last output of a task's container.
    Output(TaskId),
    /// Asks the router for the failing requests of some services.
    Traffic(Vec<TrafficQuery>),
    /// Asks whether any file has changed after a time on the node's clock.
    Changes {
        /// The names of the volumes to search.
        volumes: Vec<String>,
        /// The paths of the host to search.
        paths: Vec<String>,
        /// The time.
        since: Timestamp,
    },
}

/// The reply to a [`Question`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The result of a probe.
    Answer {
        /// The result.
        answer: Answer,
        /// The container's last output, if the result is no success.
        output: String,
    },
    /// The last output of a container.
    Output(String),
    /// One report for each query about a service that the router knows.
    Traffic(Vec<TrafficReport>),
    /// Whether a file has changed, or may have.
    Changes(bool),
    /// The answer to a probe was no success, but the host's disk is full.
    Excused,
    /// The node cannot find out, for example because the container sleeps.
    Unavailable,
}

/// The request of a probe. It has no method, because that is always `GET`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProbeRequest {
    /// The container's port, or 0 for those on which it listens.
    pub port: u16,
    /// The protocol on that port.
    pub protocol: AppProtocol,
    /// The scheme that clients use.
    pub scheme: Scheme,
    /// The host name.
    pub host: String,
    /// The path and the query. A query may contain secrets, so it is never shown or stored.
    pub target: String,
}

impl ProbeRequest {
    /// Returns the path without the query.
    #[must_use]
    pub fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }
}

/// How a container has answered a probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// It sent a response with this status.
    Status(u16),
    /// It accepted the connection, and closed it without an HTTP response.
    Closed,
    /// It sent nothing within [`PROBE_TIMEOUT`].
    Silent,
    /// It refused the connection.
    Refused,
}

/// The classes of answers, from the worst to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quality {
    /// Nothing listens.
    Absent,
    /// There is no response.
    Mute,
    /// The response is a server error.
    ServerError,
    /// The response says that the request is wrong, or that its target is missing.
    ClientError,
    /// The response is a success or a redirect, or asks for credentials or patience.
    Good,
}

impl Answer {
    /// Returns the class of the answer.
    #[must_use]
    pub fn quality(self) -> Quality {
        match self {
            Self::Status(..400 | 401 | 429) => Quality::Good,
            Self::Status(400..500) => Quality::ClientError,
            Self::Status(_) => Quality::ServerError,
            Self::Closed | Self::Silent => Quality::Mute,
            Self::Refused => Quality::Absent,
        }
    }

    /// Returns whether a program that is still starting gives this answer, by itself or through its web server.
    #[must_use]
    pub fn may_be_starting(self) -> bool {
        matches!(self, Self::Status(502..=504) | Self::Closed | Self::Silent | Self::Refused)
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(status) => write!(f, "status {status}"),
            Self::Closed => f.write_str("a closed connection"),
            Self::Silent => write!(f, "no response within {} s", PROBE_TIMEOUT.as_secs()),
            Self::Refused => f.write_str("a refused connection"),
        }
    }
}

/// A question about the requests of one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficQuery {
    /// The service.
    pub service: ServiceId,
    /// The first revision of the new version.
    pub first_new: u64,
    /// The last revision of the earlier version.
    pub last_earlier: u64,
    /// The requests that go to a comparison for the next seconds.
    pub diversion: Option<Diversion>,
}

/// Sends some requests to a fresh container of either version. Chance decides which one, so that
/// a client cannot make one version look worse than the other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diversion {
    /// The address of the new version.
    pub current: Ipv4Addr,
    /// The address of the earlier version.
    pub earlier: Ipv4Addr,
    /// The requests.
    pub paths: Vec<PathKey>,
}

/// What one router knows about the requests of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficReport {
    /// The service.
    pub service: ServiceId,
    /// The requests that have lately failed with the new version, and those that are diverted.
    pub paths: Vec<PathReport>,
    /// How long ago the new version last answered a request without a server error.
    pub last_success: Option<Duration>,
    /// All attempts with the new version. One that was retried elsewhere counts as a failure.
    pub new: ResponseStats,
    /// All attempts with earlier revisions.
    pub old: ResponseStats,
}
