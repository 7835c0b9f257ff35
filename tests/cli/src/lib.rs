//! Runs the real `cluster` binary for tests of its output. Cargo builds the binary once per test
//! process.

mod daemon;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Once;

pub use daemon::{Daemon, free_address};

/// The output and exit code of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandOutput {
    /// The exit code, or -1 if the command was killed by a signal.
    pub code: i32,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl CommandOutput {
    /// Formats the exit code and both outputs as one text, for snapshots.
    #[must_use]
    pub fn text(&self) -> String {
        let part = |name: &str, text: &str| if text.is_empty() { String::new() } else { format!("{name}:\n{}\n", text.trim_end()) };
        format!("exit {}\n{}{}", self.code, part("stdout", &self.stdout), part("stderr", &self.stderr))
    }
}

/// Returns a command for the binary, isolated from environment variables that affect its output.
///
/// # Panics
/// Panics if the binary cannot be built.
#[must_use]
pub fn command(arguments: &[&str]) -> Command {
    isolated(&binary(), arguments)
}

fn isolated(program: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CLUSTER_")) {
        command.env_remove(name);
    }
    command
        .args(arguments)
        .stdin(Stdio::null())
        .env("NO_COLOR", "1")
        .env_remove("CLICOLOR_FORCE")
        .env("COLUMNS", "120")
        .env("XDG_CONFIG_HOME", "/nonexistent");
    command
}

/// Runs the binary and waits for it to exit.
///
/// # Panics
/// Panics if the binary cannot be built or started.
#[must_use]
#[expect(clippy::expect_used, reason = "a test that cannot run the binary has failed")]
pub fn run(arguments: &[&str]) -> CommandOutput {
    command(arguments).output().expect("the binary starts").into()
}

impl From<Output> for CommandOutput {
    fn from(Output { status, stdout, stderr }: Output) -> Self {
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Self { code: status.code().unwrap_or(-1), stdout: text(stdout), stderr: text(stderr) }
    }
}

/// Returns the binary under test: `CLUSTER_BIN`, or one built in the tests' target directory.
fn binary() -> PathBuf {
    std::env::var_os("CLUSTER_BIN").map_or_else(|| built("cluster"), PathBuf::from)
}

/// Returns a program in the tests' target directory. If `CLUSTER_BIN` is set, the workspace must already be built.
#[expect(clippy::expect_used, reason = "a test that cannot run the binary has failed")]
fn built(program: &str) -> PathBuf {
    static BUILD: Once = Once::new();
    BUILD.call_once(|| {
        if std::env::var_os("CLUSTER_BIN").is_none() {
            let built = Command::new(env!("CARGO")).args(["build", "--quiet", "--workspace", "--bins"]).status();
            assert!(built.is_ok_and(|status| status.success()), "cargo cannot build the binaries");
        }
    });
    // The tests run from `target/PROFILE/deps`.
    let test = std::env::current_exe().expect("the test's own path");
    test.ancestors().nth(2).expect("a test is below target/PROFILE/deps").join(program)
}

/// Runs a bash script in a directory, with `$DEPLOY` set to this repository's `deploy` directory.
///
/// # Panics
/// Panics if bash cannot be started.
#[must_use]
#[expect(clippy::expect_used, reason = "a test that cannot run its script has failed")]
pub fn bash(directory: &Path, script: &str) -> CommandOutput {
    let mut command = Command::new("bash");
    command.args(["-ec", script]).current_dir(directory).stdin(Stdio::null());
    command.env("DEPLOY", Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy")).output().expect("bash starts").into()
}
