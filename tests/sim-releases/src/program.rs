//! How the containers of a version behave.

use std::time::Duration;

use cluster_types::Timestamp;

/// What is wrong with a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defect {
    /// No registry has the image.
    MissingImage,
    ExitsAtStart,
    /// It opens its port, never answers, and exits after ten seconds.
    DiesLoading,
    /// It opens its port and never answers.
    Hangs,
    NeverListens,
    /// Every response has this status.
    Answers(u16),
    ExitsAtFirstRequest,
    ExitsAfter(Duration),
    FailsAfter(Duration),
    HangsAfter(Duration),
    /// `GET /cart` fails.
    PathFails,
    /// `GET /cart` ends the process.
    PathCrashes,
    /// `POST /pay` fails.
    PostFails,
    /// The worker, and not the site, exits after this long.
    WorkerExitsAfter(Duration),
}

impl Defect {
    /// Returns whether a container with the defect never gives a good answer.
    pub(crate) fn never_answers(self) -> bool {
        use Defect::{Answers, DiesLoading, ExitsAtFirstRequest, ExitsAtStart, Hangs, MissingImage, NeverListens};
        matches!(self, MissingImage | ExitsAtStart | DiesLoading | Hangs | NeverListens | Answers(_) | ExitsAtFirstRequest)
    }
}

/// A request to the site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Request<'r> {
    pub(crate) method: &'r str,
    pub(crate) path: &'r str,
    /// Whether its body or a header makes every version fail.
    pub(crate) is_malformed: bool,
}

/// What a container does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reaction {
    Status(u16),
    Refuse,
    Hang,
    Crash,
}

/// What all versions do when their database is unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resilience {
    /// They fail their requests until it is back.
    Reconnects,
    /// They exit.
    Exits,
    /// They fail their requests until they are restarted.
    StaysDisconnected,
}

/// A running container.
#[derive(Debug, Clone)]
pub(crate) struct Process {
    pub(crate) started: Timestamp,
    /// How long it accepts connections without answering.
    pub(crate) loading: Duration,
    pub(crate) defect: Option<Defect>,
    pub(crate) is_worker: bool,
    pub(crate) is_connected: bool,
    /// Whether it has lost its database for good.
    pub(crate) is_disconnected: bool,
}

impl Process {
    /// Returns whether the process ends by itself at a time.
    pub(crate) fn exits(&self, now: Timestamp) -> bool {
        let life = match self.defect {
            Some(Defect::WorkerExitsAfter(life)) if self.is_worker => life,
            _ if self.is_worker => return false,
            Some(Defect::ExitsAtStart) => Duration::from_millis(200),
            Some(Defect::DiesLoading) => Duration::from_secs(10),
            Some(Defect::ExitsAfter(life)) => life,
            _ => return false,
        };
        now.since(self.started) >= life
    }

    /// Returns what the process does with a request. `has_database` says whether its database answers now.
    pub(crate) fn react(&self, request: Request<'_>, has_database: bool, now: Timestamp) -> Reaction {
        let age = now.since(self.started);
        match self.defect {
            Some(Defect::NeverListens | Defect::ExitsAtStart) => return Reaction::Refuse,
            _ if age < self.loading => return Reaction::Hang,
            Some(Defect::DiesLoading | Defect::Hangs) => return Reaction::Hang,
            Some(Defect::HangsAfter(time)) if age >= time => return Reaction::Hang,
            Some(Defect::Answers(status)) => return Reaction::Status(status),
            Some(Defect::FailsAfter(time)) if age >= time => return Reaction::Status(500),
            Some(Defect::ExitsAtFirstRequest) => return Reaction::Crash,
            Some(Defect::PathCrashes) if request.path == "/cart" => return Reaction::Crash,
            Some(Defect::PathFails) if request.path == "/cart" => return Reaction::Status(500),
            Some(Defect::PostFails) if request.method == "POST" => return Reaction::Status(500),
            _ => {}
        }
        match request.path {
            "/kill" => Reaction::Crash,
            "/slow" => Reaction::Hang,
            "/boom" => Reaction::Status(500),
            _ if request.is_malformed || !has_database || self.is_disconnected => Reaction::Status(500),
            _ => Reaction::Status(200),
        }
    }
}
