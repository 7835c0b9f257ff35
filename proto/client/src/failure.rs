//! Structured errors: a stable error code, a message, causes, suggested fixes and an exit code.

use std::fmt;

use cluster_api::FieldError;
use cluster_api::status::{ApiError, ApiErrorKind, code};

/// The exit codes of `cluster`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Done,
    /// Any other error.
    Error,
    /// The command line is invalid.
    Usage,
    /// The named resource does not exist.
    NotFound,
    /// Permission was denied.
    Denied,
    /// A concurrent change won, or the name is already in use.
    Conflict,
    /// The service did not converge because its tasks cannot be scheduled.
    Placement,
    /// The service did not converge because its tasks fail.
    Tasks,
    /// The change was rolled back.
    RolledBack,
    /// The deadline passed.
    Timeout,
    /// There is no leader or no daemon. A retry may succeed.
    Unavailable,
    /// Interrupted by Ctrl-C. The operation itself continues.
    Interrupted,
    /// The exit code of a process in a container.
    Program(u8),
}

impl Exit {
    /// Returns the numeric exit code.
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

/// A cause of a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// A free-form message.
    Message(String),
    /// What is wrong at the time of the failure, as opposed to what has led to it.
    Present(String),
    /// A field of a spec is invalid. Each front end translates the field path into its own terms.
    Field(FieldError),
}

/// A failed request, in the parts that are shown to the user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// The error code, such as `E0501`. Usage errors have none.
    pub code: Option<Box<str>>,
    /// The main error message.
    pub what: String,
    /// The causes.
    pub causes: Vec<Cause>,
    /// Suggested next steps.
    pub fixes: Vec<String>,
    /// A closing line, such as "Nothing was changed."
    pub note: Option<String>,
}

impl Failure {
    /// Creates an error with a code.
    pub fn new(code: &str, what: impl Into<String>) -> Self {
        let code = Some(code.into());
        Self { exit: Exit::Error, code, what: what.into(), causes: Vec::new(), fixes: Vec::new(), note: None }
    }

    /// Creates a usage error.
    pub fn usage(what: impl Into<String>) -> Self {
        Self { exit: Exit::Usage, code: None, what: what.into(), causes: Vec::new(), fixes: Vec::new(), note: None }
    }

    /// Passes on the exit code of a process in a container. There is no message, because the
    /// process printed its own.
    pub fn from_exit_code(code: u8) -> Self {
        Self::usage(String::new()).exit(Exit::Program(code))
    }

    /// Sets the exit code.
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }

    /// Adds a cause.
    pub fn cause(mut self, cause: impl Into<String>) -> Self {
        self.causes.push(Cause::Message(cause.into()));
        self
    }

    /// Adds a suggested next step.
    pub fn fix(mut self, fix: impl Into<String>) -> Self {
        self.fixes.push(fix.into());
        self
    }

    /// Sets the closing line.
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
        let exit = exit_for_kind(error.kind);
        let causes = error.fields.into_iter().map(Cause::Field).collect();
        let fixes = error.hint.into_iter().chain(default_fix(&error.code)).take(1).collect();
        let note = (error.kind == ApiErrorKind::Invalid).then(|| "Nothing was changed.".to_owned());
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
        Self::new("E0901", "cannot decode the response").cause(error.to_string()).fix("use the same version of `cluster` as the daemon")
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::new("E0902", error.to_string())
    }
}

fn exit_for_kind(kind: ApiErrorKind) -> Exit {
    match kind {
        ApiErrorKind::NotFound => Exit::NotFound,
        ApiErrorKind::Denied => Exit::Denied,
        ApiErrorKind::Conflict => Exit::Conflict,
        ApiErrorKind::Unavailable => Exit::Unavailable,
        ApiErrorKind::Timeout => Exit::Timeout,
        ApiErrorKind::Invalid | ApiErrorKind::Precondition | ApiErrorKind::Full | ApiErrorKind::Internal => Exit::Error,
    }
}

/// Returns the suggested fix for an error code, used when the server sent no hint.
fn default_fix(code: &str) -> Option<String> {
    let fix = match code {
        code::NO_CLUSTER => "create a cluster: cluster init     or join one: cluster join --token TOKEN HOST:4740",
        code::TOKEN => "get a token on a manager: cluster join-token worker",
        code::CLOCK => "synchronize the clock (timedatectl set-ntp true), then run the command again",
        code::NO_LEADER => {
            "bring a majority of the managers back online; running tasks are not \
             affected. If the managers are permanently lost: cluster recover"
        }
        code::DISK_FULL => "free up disk space; the manager then resumes automatically",
        _ => return None,
    };
    Some(fix.to_owned())
}
