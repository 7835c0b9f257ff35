//! What the daemon and its backup processes agree on.
//!
//! Each message is a line of JSON. Both ends run the same binary, so the protocol has no versions.

use std::io;
use std::path::PathBuf;

use cluster_runtime::{Freezer, VolumeDirectories};
use serde::{Deserialize, Serialize};

/// The running binary, even if its file has been replaced.
pub const OWN_BINARY: &str = "/proc/self/exe";
/// The hidden subcommand with which this binary is started as a backup process.
pub const PROCESS_COMMAND: &str = "backup-process";
/// The name of an export's copy in the job's work directory.
pub const COPY_DIRECTORY: &str = "copy";
/// The limit for the heap and the stacks of a backup process. It counts reserved address space, of
/// which the process normally uses a small part.
pub const MEMORY_LIMIT_BYTES: u64 = 2 << 30;

/// The daemon's first message.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Setup {
    /// The directories of this host's volumes.
    pub volumes: VolumeDirectories,
    /// The directory of this host's copies of repositories.
    pub repositories: PathBuf,
    /// The ID in the names of the job's temporary directories, which the daemon deletes afterwards.
    pub id: u64,
}

/// A request of the backup process, or a part of the daemon's response.
#[derive(Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each request describes its fields and its response")]
pub enum Message {
    /// Asks for the freezers of the containers that can write to these volumes. With `hold`, their
    /// health checks are delayed until `Release`.
    FindWriters {
        volumes: Vec<String>,
        hold: bool,
    },
    Writers(Vec<Freezer>),
    /// Resumes the health checks. Fails if another writer has started in the meantime.
    Release,
    /// Runs a command.
    Exec {
        task: String,
        command: Vec<String>,
        streams: Streams,
    },
    /// Says that a command with both streams has closed its output. Its input must still be ended.
    OutputEnd,
    /// The last error output of a command that has failed. `End` follows.
    ErrorOutput(String),
    ReadBlob {
        digest: String,
        size: u64,
    },
    AdoptBlob {
        digest: String,
        path: PathBuf,
    },
    /// This many bytes follow the line.
    Data(usize),
    /// Ends the input of a command, or a request with its outcome.
    End(Result<(), String>),
}

/// The standard streams of a command that are connected to the backup process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Streams {
    /// The command reads the data that follows the request.
    Input,
    /// The command's output is sent back.
    Output,
    /// The process and the command take turns.
    Both,
}

/// Returns a message as one line.
///
/// # Errors
/// The message has no JSON form.
pub fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}
