//! How a request fails: a stable code, what happened, why, what to do next, and the exit code.

use std::fmt;

use cluster_api::FieldError;
use cluster_api::status::{ApiError, Kind, code};

/// The exit codes of `cluster`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Nothing went wrong.
    Done,
    /// Any other error.
    Error,
    /// The command line cannot be understood.
    Usage,
    /// What was named does not exist.
    NotFound,
    /// Not allowed.
    Denied,
    /// Somebody else was faster, or has the name.
    Conflict,
    /// Not converged: no node can take the tasks.
    Placement,
    /// Not converged: the tasks fail.
    Tasks,
    /// The change was taken back.
    RolledBack,
    /// The deadline passed.
    Timeout,
    /// No leader or no daemon: a retry may help.
    Unavailable,
    /// Ctrl-C: only the watching ended.
    Interrupted,
    /// That of a program in a container.
    Program(u8),
}

impl Exit {
    /// What the shell sees.
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Error => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Denied => 4,
            Self::Conflict => 5,
            Self::Placement => 6,
            Self::Tasks => 7,
            Self::RolledBack => 8,
            Self::Timeout => 9,
            Self::Unavailable => 75,
            Self::Interrupted => 130,
            Self::Program(code) => code,
        }
    }
}

/// Why something failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// In words.
    Words(String),
    /// A field of a spec is refused, for a reason. Each front end has its own name for it.
    Field(FieldError),
}

/// Why a request failed, in the parts that people are shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// What kind of failure it is, as a shell sees it.
    pub exit: Exit,
    /// `E0501`; none for errors of usage.
    pub code: Option<Box<str>>,
    /// What happened.
    pub what: String,
    /// Why.
    pub causes: Vec<Cause>,
    /// What to do next.
    pub fixes: Vec<String>,
    /// A last line, such as that nothing was changed.
    pub note: Option<String>,
}

impl Failure {
    /// An error with a code.
    pub fn new(code: &str, what: impl Into<String>) -> Self {
        let code = Some(code.into());
        Self { exit: Exit::Error, code, what: what.into(), causes: Vec::new(), fixes: Vec::new(), note: None }
    }

    /// The command line cannot be understood.
    pub fn usage(what: impl Into<String>) -> Self {
        Self { exit: Exit::Usage, code: None, what: what.into(), causes: Vec::new(), fixes: Vec::new(), note: None }
    }

    /// A program in a container ended with this code, and has said why itself.
    pub fn of_program(code: u8) -> Self {
        Self::usage(String::new()).exit(Exit::Program(code))
    }

    /// The same with another exit code.
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }

    /// The same with a cause.
    pub fn cause(mut self, cause: impl Into<String>) -> Self {
        self.causes.push(Cause::Words(cause.into()));
        self
    }

    /// The same with something to do next.
    pub fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fixes.push(fix.into());
        self
    }

    /// The same with a last line.
    pub fn note(mut self, note: impl Into<String>) -> Self {
        self.note = Some(note.into());
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl std::error::Error for Failure {}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let exit = exit_of(error.kind);
        let causes = error.fields.into_iter().map(Cause::Field).collect();
        let fixes = error.hint.into_iter().chain(usual_fix(&error.code)).take(1).collect();
        let note = (error.kind == Kind::Invalid).then(|| "Nothing was changed.".to_owned());
        Self { exit, code: Some(error.code.into()), what: error.message, causes, fixes, note }
    }
}

impl From<tonic::Status> for Failure {
    fn from(status: tonic::Status) -> Self {
        Self::from(ApiError::from(status))
    }
}

impl From<FieldError> for Failure {
    fn from(error: FieldError) -> Self {
        Self::new("E0901", "the answer cannot be read").cause(error.to_string()).fix("use a `cluster` of the daemon's version")
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::new("E0902", error.to_string())
    }
}

fn exit_of(kind: Kind) -> Exit {
    match kind {
        Kind::NotFound => Exit::NotFound,
        Kind::Denied => Exit::Denied,
        Kind::Conflict => Exit::Conflict,
        Kind::Unavailable => Exit::Unavailable,
        Kind::Timeout => Exit::Timeout,
        Kind::Invalid | Kind::Precondition | Kind::Full | Kind::Internal => Exit::Error,
    }
}

/// What to do next where the server did not say.
fn usual_fix(code: &str) -> Option<String> {
    let fix = match code {
        code::NO_CLUSTER => "make a cluster: cluster init     or join one: cluster join --token TOKEN HOST:4740",
        code::TOKEN => "get a token on a manager: cluster join-token worker",
        code::CLOCK => "set the clock (timedatectl set-ntp true), then repeat the command",
        code::NO_LEADER => {
            "bring back enough managers for a majority; running tasks keep running. If they are lost for good: cluster recover"
        }
        code::DISK_FULL => "free space; the manager goes on by itself",
        _ => return None,
    };
    Some(fix.to_owned())
}
