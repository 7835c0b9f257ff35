//! Runs a real daemon with the in-memory fake runtime, and sends commands to it.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::{CommandOutput, built, command, isolated, run};

/// A daemon with its own temporary directory. It is killed when this is dropped.
pub struct Daemon {
    process: Child,
    directory: tempfile::TempDir,
    /// The daemon's listen address as a manager.
    pub address: String,
}

/// Returns a loopback address whose port is reserved for a minute. A closed connection holds it in the
/// `TIME_WAIT` state, in which the kernel gives it only to a listener that asks for it.
#[must_use]
pub fn free_address() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let _client = TcpStream::connect(address).unwrap();
    drop(listener.accept().unwrap());
    address.to_string()
}

impl Daemon {
    /// Starts a daemon that is not in a cluster.
    #[must_use]
    pub fn start() -> Self {
        Self::start_with("")
    }

    /// Like [`Daemon::start`], with more lines in its configuration file.
    #[must_use]
    pub fn start_with(settings: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let address = free_address();
        let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
        let (data, socket) = (path("data"), path("s"));
        std::fs::write(path("config.toml"), format!("data-dir = {data:?}\nsocket = {socket:?}\nlisten-addr = {address:?}\n{settings}"))
            .unwrap();
        let log = std::fs::File::create(path("log")).unwrap();
        let process =
            isolated(&built("cluster-bench"), &["daemon", "--config", &path("config.toml")]).stderr(Stdio::from(log)).spawn().unwrap();
        let daemon = Self { process, directory, address };
        daemon.until("the daemon responds", || daemon.try_run(&["status"]).code == 0);
        daemon
    }

    /// Returns the daemon's data directory.
    #[must_use]
    pub fn data_dir(&self) -> std::path::PathBuf {
        self.directory.path().join("data")
    }

    /// Polls until `is` returns true, and panics on timeout.
    pub fn until(&self, what: &str, is: impl Fn() -> bool) {
        let begun = Instant::now();
        while !is() {
            assert!(begun.elapsed() < Duration::from_secs(60), "timed out waiting until: {what}\n{}", self.log());
            std::thread::yield_now();
        }
    }

    /// Returns the daemon's log so far.
    #[must_use]
    pub fn log(&self) -> String {
        let mut log = String::new();
        std::fs::File::open(self.directory.path().join("log")).unwrap().read_to_string(&mut log).unwrap();
        log
    }

    /// Runs a command against the daemon.
    #[must_use]
    pub fn try_run(&self, arguments: &[&str]) -> CommandOutput {
        let socket = format!("unix://{}", self.directory.path().join("s").display());
        run(&[&["-H", &socket], arguments].concat())
    }

    /// Returns a command against the daemon, for a test that sets its directory or environment.
    #[must_use]
    pub fn command(&self, arguments: &[&str]) -> std::process::Command {
        let socket = format!("unix://{}", self.directory.path().join("s").display());
        command(&[&["-H", &socket], arguments].concat())
    }

    /// Runs a command against the daemon, and asserts that it succeeds.
    pub fn ok(&self, arguments: &[&str]) -> CommandOutput {
        let said = self.try_run(arguments);
        assert_eq!(said.code, 0, "{arguments:?}: {}\n{}", said.text(), self.log());
        said
    }

    /// Runs a command with `--format json` and returns the objects that it prints.
    #[must_use]
    pub fn objects(&self, arguments: &[&str]) -> Vec<Value> {
        let said = self.ok(&[arguments, &["--format", "json"]].concat());
        said.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
