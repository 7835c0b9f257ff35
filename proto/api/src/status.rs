//! The mapping between domain errors and gRPC statuses, in both directions.
//!
//! In addition to the gRPC code and message, a status carries a stable error code (`cluster-code`),
//! a hint (`cluster-hint-bin`) and one `cluster-field-bin` entry per invalid field. All of these
//! are sent in HTTP/2 headers, so the texts are truncated to fit the header size limit.

mod rejection;
#[cfg(test)]
mod tests;

use cluster_types::backup::FailureReason;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Code, Status};

use crate::FieldError;

/// The maximum length of an error message. Percent-encoding can triple it, and hyper accepts 16 KiB
/// of headers in total.
const MAX_ERROR_MESSAGE_BYTES: usize = 1_536;
/// The maximum length of a hint.
const MAX_HINT_BYTES: usize = 768;
/// The maximum number of field errors in a status. `MAX_FIELD_BYTES` limits the length of each one.
const MAX_FIELDS: usize = 12;
const MAX_FIELD_BYTES: usize = 256;

/// The header with the error code, which every domain error has.
const CODE_KEY: &str = "cluster-code";
/// The header with the leader's address, in an error from a manager that is not the leader.
const LEADER_KEY: &str = "cluster-leader";
const HINT_KEY: &str = "cluster-hint-bin";
const FIELD_KEY: &str = "cluster-field-bin";

/// Stable error codes, which `cluster` prints as `error[E0501]`. The meaning of a code never
/// changes.
pub mod code {
    /// The daemon is not part of a cluster.
    pub const NO_CLUSTER: &str = "E0102";
    /// The daemon is already part of a cluster.
    pub const IN_CLUSTER: &str = "E0103";
    /// The join token is malformed, belongs to another cluster, was rotated or has expired.
    pub const TOKEN: &str = "E0104";
    /// The clocks of two hosts differ too much for certificates to be valid.
    pub const CLOCK: &str = "E0105";
    /// A manager is unreachable at the given address.
    pub const MANAGER_UNREACHABLE: &str = "E0106";
    /// The manager is locked, and an operator must unlock it.
    pub const LOCKED: &str = "E0108";
    /// A request or spec has invalid fields.
    pub const INVALID: &str = "E0201";
    /// A node or a client is too old for this cluster.
    pub const OUTDATED: &str = "E0215";
    /// No object has that id or name.
    pub const NOT_FOUND: &str = "E0401";
    /// Several objects have that id prefix or name.
    pub const AMBIGUOUS: &str = "E0402";
    /// The name is already in use.
    pub const NAME_TAKEN: &str = "E0403";
    /// The object was modified concurrently.
    pub const CHANGED: &str = "E0404";
    /// The caller does not have permission.
    pub const DENIED: &str = "E0410";
    /// The calling node was removed from the cluster.
    pub const REMOVED: &str = "E0411";
    /// The object's state does not allow the operation.
    pub const PRECONDITION: &str = "E0420";
    /// A node failed during a planned move of its volume, so the standby took over without the last writes.
    pub const TAKEN_OVER: &str = "E0421";
    /// A deploy would stop a running job halfway.
    pub const JOB_RUNNING: &str = "E0422";
    /// A node cannot leave yet, because it is still finishing or handing over its work.
    pub const LEAVING: &str = "E0423";
    /// There is no leader, because too few managers are reachable.
    pub const NO_LEADER: &str = "E0501";
    /// The operation would cause a loss of quorum.
    pub const QUORUM: &str = "E0502";
    /// The service is temporarily unavailable for another reason. A retry may succeed.
    pub const UNAVAILABLE: &str = "E0503";
    /// The operation timed out.
    pub const TIMEOUT: &str = "E0504";
    /// A disk is full.
    pub const DISK_FULL: &str = "E0505";
    /// A limit was exceeded, such as the message size or the number of concurrent calls.
    pub const LIMIT: &str = "E0506";
    /// The nodes or the client run different versions, and the request must wait until the upgrade is complete.
    pub const UPGRADING: &str = "E0507";
    /// An image cannot be read, pulled or stored.
    pub const IMAGE: &str = "E0601";
    /// An internal error: a bug or a corrupted disk.
    pub const INTERNAL: &str = "E0900";
}

/// The category of an error. It determines the gRPC code and the CLI's exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ApiErrorKind {
    /// The request is invalid.
    Invalid,
    /// The requested object does not exist.
    NotFound,
    /// The caller does not have permission.
    Denied,
    /// The object was modified concurrently, or its name is in use.
    Conflict,
    /// The operation is temporarily impossible. A retry may succeed.
    Unavailable,
    /// The state of the object or cluster does not allow the operation.
    Precondition,
    /// A deadline passed.
    Timeout,
    /// A disk is full.
    Full,
    /// A bug or a corrupted disk.
    Internal,
}

/// An error that the API returns to callers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The category.
    pub kind: ApiErrorKind,
    /// A value from [`code`], or a code that a newer server defines.
    pub code: String,
    /// A description of what failed and why.
    pub message: String,
    /// A suggestion for how to fix the problem.
    pub hint: Option<String>,
    /// The invalid fields. Used only with [`ApiErrorKind::Invalid`].
    pub fields: Vec<FieldError>,
    /// The last output of a user's command that caused the error, or empty. A status has it in its message.
    pub output: Box<str>,
}

impl ApiError {
    /// Creates an error without a hint.
    pub fn new(kind: ApiErrorKind, code: &str, message: impl Into<String>) -> Self {
        Self { kind, code: code.to_owned(), message: message.into(), hint: None, fields: Vec::new(), output: Box::default() }
    }

    /// Adds the last output of the command that has failed.
    #[must_use]
    pub fn output(mut self, output: &str) -> Self {
        self.output = output.into();
        self
    }

    /// Adds a suggestion for how to fix the problem.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Creates an error for invalid fields. The message lists all of them.
    #[must_use]
    pub fn invalid(fields: Vec<FieldError>) -> Self {
        let message = fields.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        Self { fields, ..Self::new(ApiErrorKind::Invalid, code::INVALID, message) }
    }

    /// Creates an error for a `reference` that matches no object of the kind `noun`.
    #[must_use]
    pub fn not_found(noun: &str, reference: &str) -> Self {
        Self::new(ApiErrorKind::NotFound, code::NOT_FOUND, format!("no {noun} has the id or name `{reference}`"))
    }

    /// Creates an error for a `reference` that matches several objects of the kind `noun`.
    #[must_use]
    pub fn ambiguous(noun: &str, reference: &str, count: usize) -> Self {
        Self::new(ApiErrorKind::Invalid, code::AMBIGUOUS, format!("`{reference}` matches {count} {noun}s: use a longer id prefix"))
    }

    /// Creates a permission error.
    #[must_use]
    pub fn denied(message: impl Into<String>) -> Self {
        Self::new(ApiErrorKind::Denied, code::DENIED, message)
    }

    /// Creates the error for a caller whose node was removed. Once the managers agree that the node
    /// was removed, its agent stops all containers.
    #[must_use]
    pub fn removed() -> Self {
        Self::new(ApiErrorKind::Denied, code::REMOVED, "this node was removed from the cluster")
            .hint("to rejoin, run `cluster leave --force` and then `cluster join` on that node")
    }

    /// Creates the error for a caller that presents an expired certificate although its node has
    /// already used a newer one. This error must differ from [`ApiError::removed`], because that
    /// error makes the agent stop its containers.
    #[must_use]
    pub fn superseded() -> Self {
        Self::denied("this certificate has expired, and a newer certificate is already in use for the same node")
            .hint("if this is the original node and not a copy of its disk, run `cluster leave --force` and then `cluster join`")
    }

    /// Creates an error for a concurrent modification.
    #[must_use]
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(ApiErrorKind::Conflict, code::CHANGED, message).hint("check the current state, then run the command again")
    }

    /// Creates an error for an operation that the object's state does not allow.
    #[must_use]
    pub fn precondition(message: impl Into<String>) -> Self {
        Self::new(ApiErrorKind::Precondition, code::PRECONDITION, message)
    }

    /// Creates an error for a planned move of a volume that has ended in a takeover.
    #[must_use]
    pub fn taken_over(volume: &str, takeover: &crate::pb::Takeover) -> Self {
        let message = format!("the handover failed, and volume {volume} {}", takeover.description);
        Self::new(ApiErrorKind::Precondition, code::TAKEN_OVER, message)
            .hint("keep that host's disk; when the host is back, `cluster status` lists its data, which has the missing writes")
    }

    /// Creates an error for when no leader is known or reachable.
    #[must_use]
    pub fn no_leader(message: impl Into<String>) -> Self {
        Self::new(ApiErrorKind::Unavailable, code::NO_LEADER, message)
            .hint("running tasks are not affected; bring a majority of the managers back online, then run the command again")
    }

    /// Creates an error for a temporary failure.
    #[must_use]
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ApiErrorKind::Unavailable, code::UNAVAILABLE, message)
    }

    /// Creates an error for a bug or a corrupted disk.
    #[must_use]
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(ApiErrorKind::Internal, code::INTERNAL, message)
    }
}

/// Returns the status with which a manager that is not the leader rejects a call. It includes the
/// leader's address, if known.
#[must_use]
pub fn not_leader(leader: Option<std::net::SocketAddr>) -> Status {
    let mut status = Status::failed_precondition("this manager is not the leader");
    if let Some(address) = leader.and_then(|leader| MetadataValue::try_from(leader.to_string()).ok()) {
        status.metadata_mut().insert(LEADER_KEY, address);
    }
    status
}

/// Returns the leader's address from a [`not_leader`] status.
#[must_use]
pub fn leader(status: &Status) -> Option<&str> {
    status.metadata().get(LEADER_KEY)?.to_str().ok().filter(|leader| !leader.is_empty())
}

/// Returns whether the status only means that the manager is not the leader or is not ready, so
/// that another manager may succeed.
#[must_use]
pub fn is_not_leader(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable => ApiError::from(status).code == code::NO_LEADER,
        // An ordinary precondition error always carries one of our error codes. A status without a
        // code means that no manager is serving this port or stream.
        Code::FailedPrecondition => !status.metadata().contains_key(CODE_KEY),
        _ => false,
    }
}

/// Returns the root cause of a failed call: the server's message, or the innermost source of a
/// transport error.
#[must_use]
pub fn root_cause(status: &Status) -> String {
    let mut words = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        words = error.to_string();
        source = error.source();
    }
    words
}

impl From<FieldError> for ApiError {
    fn from(error: FieldError) -> Self {
        Self::invalid(vec![error])
    }
}

impl From<Vec<FieldError>> for ApiError {
    fn from(errors: Vec<FieldError>) -> Self {
        Self::invalid(errors)
    }
}

impl From<FieldError> for Status {
    fn from(error: FieldError) -> Self {
        ApiError::from(error).into()
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        let mut metadata = MetadataMap::new();
        if let Ok(code) = MetadataValue::try_from(&error.code) {
            metadata.insert(CODE_KEY, code);
        }
        if let Some(hint) = &error.hint {
            metadata.insert_bin(HINT_KEY, MetadataValue::from_bytes(truncate(hint, MAX_HINT_BYTES).as_bytes()));
        }
        for field in error.fields.iter().take(MAX_FIELDS) {
            let line = format!("{}\n{}", field.field, field.reason);
            metadata.append_bin(FIELD_KEY, MetadataValue::from_bytes(truncate(&line, MAX_FIELD_BYTES).as_bytes()));
        }
        let message = FailureReason { text: error.message, output: error.output.into() }.to_string();
        Self::with_metadata(grpc_code(error.kind), truncate(&message, MAX_ERROR_MESSAGE_BYTES), metadata)
    }
}

impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        Self::from(&status)
    }
}

impl From<&Status> for ApiError {
    fn from(status: &Status) -> Self {
        // Only local transport errors have a source. This is a lost connection, such as when a
        // manager exits, and not a response from the server. A node that was forwarding a stream
        // from that manager resets it, which has the code `Internal`.
        if matches!(status.code(), Code::Unknown | Code::Internal) && std::error::Error::source(status).is_some() {
            return Self::unavailable(format!("connection lost: {}", root_cause(status)));
        }
        if status.code() == Code::Unimplemented {
            return crate::versions::upgrade_unfinished("the daemon or the managers run");
        }
        let kind = kind(status.code());
        let metadata = status.metadata();
        let code = metadata.get(CODE_KEY).and_then(|code| code.to_str().ok()).map_or_else(|| default_code(kind).to_owned(), str::to_owned);
        let hint = metadata.get_bin(HINT_KEY).and_then(|hint| hint.to_bytes().ok());
        let hint = hint.map(|hint| String::from_utf8_lossy(&hint).into_owned());
        let fields = metadata.get_all_bin(FIELD_KEY).iter().filter_map(|line| field(&line.to_bytes().ok()?)).collect();
        let message = if status.message().is_empty() { format!("{:?}", status.code()) } else { status.message().to_owned() };
        Self { kind, code, message, hint, fields, output: Box::default() }
    }
}

fn field(line: &[u8]) -> Option<FieldError> {
    let line = String::from_utf8_lossy(line);
    let (field, reason) = line.split_once('\n')?;
    Some(FieldError::new(field, reason))
}

/// Truncates `text` to at most `most` bytes at a character boundary, and marks the truncation.
fn truncate(text: &str, most: usize) -> String {
    const MARK: &str = " ...";
    if text.len() <= most {
        return text.to_owned();
    }
    let mut end = most - MARK.len();
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}{MARK}", &text[..end])
}

fn grpc_code(kind: ApiErrorKind) -> Code {
    match kind {
        ApiErrorKind::Invalid => Code::InvalidArgument,
        ApiErrorKind::NotFound => Code::NotFound,
        ApiErrorKind::Denied => Code::PermissionDenied,
        ApiErrorKind::Conflict => Code::Aborted,
        ApiErrorKind::Unavailable => Code::Unavailable,
        ApiErrorKind::Precondition => Code::FailedPrecondition,
        ApiErrorKind::Timeout => Code::DeadlineExceeded,
        ApiErrorKind::Full => Code::ResourceExhausted,
        ApiErrorKind::Internal => Code::Internal,
    }
}

fn kind(code: Code) -> ApiErrorKind {
    match code {
        Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented => ApiErrorKind::Invalid,
        Code::NotFound => ApiErrorKind::NotFound,
        Code::PermissionDenied | Code::Unauthenticated => ApiErrorKind::Denied,
        Code::Aborted | Code::AlreadyExists => ApiErrorKind::Conflict,
        Code::Unavailable | Code::Cancelled => ApiErrorKind::Unavailable,
        Code::FailedPrecondition => ApiErrorKind::Precondition,
        Code::DeadlineExceeded => ApiErrorKind::Timeout,
        Code::ResourceExhausted => ApiErrorKind::Full,
        Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss => ApiErrorKind::Internal,
    }
}

fn default_code(kind: ApiErrorKind) -> &'static str {
    match kind {
        ApiErrorKind::Invalid => code::INVALID,
        ApiErrorKind::NotFound => code::NOT_FOUND,
        ApiErrorKind::Denied => code::DENIED,
        ApiErrorKind::Conflict => code::CHANGED,
        ApiErrorKind::Unavailable => code::UNAVAILABLE,
        ApiErrorKind::Precondition => code::PRECONDITION,
        ApiErrorKind::Timeout => code::TIMEOUT,
        // A full-disk error always carries an explicit code, so a status without a code must be
        // about some other limit.
        ApiErrorKind::Full => code::LIMIT,
        ApiErrorKind::Internal => code::INTERNAL,
    }
}
