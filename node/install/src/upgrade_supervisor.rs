//! The upgrade supervisor (`cluster successor`): the host's side of an upgrade.
//!
//! The daemon starts the supervisor from the currently running binary. The supervisor receives the
//! new binary, checks that the binary runs, and spawns a second process. The second process
//! installs the new binary and signals the daemon to re-execute itself. It then waits for the
//! daemon to become healthy, and restores the old binary if the daemon does not.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{Context, SHA256};
use clap::Args;
use cluster_api::pb;
use cluster_async::compile_once;
use cluster_client::{Failure, Host, call_with_timeout};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::time::sleep;

use crate::service::{self, is_alive};
use crate::startup::Startup;
use cluster_client::setup::RunningBinary;
use cluster_host::machine;

/// The delay before switching binaries, so that the client receives the response to its upgrade
/// request first.
const RESPONSE_GRACE_PERIOD: Duration = Duration::from_millis(500);
/// How long an unhealthy daemon may take to exit before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between checks of the daemon.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const COPY_BUFFER_BYTES: usize = 1 << 20;

/// The arguments that the daemon passes to the supervisor.
#[derive(Debug, Clone, Args)]
pub struct UpgradeSupervisor {
    /// PID of the daemon
    #[arg(long)]
    daemon: i32,
    /// Socket of the daemon
    #[arg(long)]
    socket: PathBuf,
    /// File that records why an upgrade was rolled back
    #[arg(long)]
    note: PathBuf,
    /// Receive a binary with this SHA-256 on stdin; without this flag, report the running binary
    #[arg(long)]
    take: Option<String>,
    /// Switch the daemon to the received binary, and roll back if it does not become healthy
    #[arg(long)]
    watch: bool,
}

impl UpgradeSupervisor {
    /// Runs the step that the flags select.
    #[compile_once]
    pub async fn run(self) -> Result<(), Failure> {
        match &self.take {
            _ if self.watch => self.switch_binary().await,
            Some(wanted) => self.receive_binary(wanted),
            None => {
                let running =
                    RunningBinary { digest: self.running_digest()?, last_error: fs::read_to_string(&self.note).unwrap_or_default() };
                Ok(serde_json::to_writer(std::io::stdout(), &running)
                    .map_err(std::io::Error::from)
                    .and_then(|()| std::io::stdout().flush())?)
            }
        }
    }

    /// Returns the digest of the binary that the daemon is running, even if its file has been
    /// replaced.
    fn running_digest(&self) -> Result<String, Failure> {
        copy_and_hash(File::open(format!("/proc/{}/exe", self.daemon))?, None)
    }

    /// Returns the path from which the daemon was started.
    fn binary_path(&self) -> Result<PathBuf, Failure> {
        Ok(machine::executable(self.daemon)?)
    }

    /// Receives and checks a binary, then spawns the process that switches to it. The daemon is not
    /// affected until then.
    fn receive_binary(&self, wanted: &str) -> Result<(), Failure> {
        let program = self.binary_path()?;
        let fresh = with_suffix(&program, "new");
        let taken = || {
            let mut file = File::create(&fresh)?;
            if copy_and_hash(std::io::stdin().lock(), Some(&mut file))? != wanted {
                return Err(Failure::new("E0212", "the uploaded binary does not match the expected digest"));
            }
            file.sync_all()?;
            drop(file);
            fs::set_permissions(&fresh, Permissions::from_mode(0o755))?;
            check_runnable(&fresh)
        };
        if let Err(failure) = taken() {
            // Ignore errors, because the file may not have been created.
            let _ = fs::remove_file(&fresh);
            return Err(failure);
        }
        // Delete the note that explains an earlier rollback, if there is one.
        let _ = fs::remove_file(&self.note);
        let words = std::env::args_os().skip(1).chain(["--watch".into()]);
        // Use a new process group, so that the child outlives this process and the daemon.
        let mut watch = Command::new("/proc/self/exe");
        watch.args(words).process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(())
    }

    /// Switches the daemon to the received binary, and restores the old one if the daemon does not
    /// become healthy.
    async fn switch_binary(&self) -> Result<(), Failure> {
        let program = self.binary_path()?;
        let before = DaemonInvocation::of(self.daemon);
        let had_session = self.status().await.is_ok_and(|status| status.session_open);
        sleep(RESPONSE_GRACE_PERIOD).await;
        let (old, fresh) = (with_suffix(&program, "old"), with_suffix(&program, "new"));
        // Delete the backup from the previous upgrade, if there is one.
        let _ = fs::remove_file(&old);
        fs::hard_link(&program, &old)?;
        fs::rename(&fresh, &program)?;
        kill(Pid::from_raw(self.daemon), Signal::SIGUSR2).map_err(std::io::Error::from)?;
        if let Err(last_error) = self.wait_until_healthy(&program, had_session).await {
            fs::write(&self.note, last_error)?;
            fs::rename(&old, &program)?;
            before.restart(&program).await?;
        }
        Ok(())
    }

    /// Waits until the daemon runs `program` and has reconnected to the leader, if it was connected
    /// before. The daemon keeps its PID, because it re-executes itself.
    async fn wait_until_healthy(&self, program: &Path, had_session: bool) -> Result<(), String> {
        let begun = Instant::now();
        let mut last_error = "the daemon is not responding".to_owned();
        let mut startup = Startup::new(service::cpu_ticks(self.daemon));
        while !startup.has_timed_out(begun.elapsed()) {
            if !is_alive(self.daemon) {
                return Err("the daemon exited during startup: see its log on the host".to_owned());
            }
            let runs = file_id(Path::new(&format!("/proc/{}/exe", self.daemon))) == file_id(program);
            match self.status().await {
                Ok(status) if runs && (status.session_open || !had_session) => return Ok(()),
                Ok(status) if runs => last_error = format!("the daemon cannot reach a manager: {}", status.last_error),
                Ok(_) | Err(_) => startup.observe(begun.elapsed(), service::cpu_ticks(self.daemon)),
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(format!("after {} s, {last_error}", begun.elapsed().as_secs()))
    }

    async fn status(&self) -> Result<pb::StatusResponse, Failure> {
        let client = service::client_of(Host::Socket(self.socket.clone())).await?;
        call_with_timeout(client.local()?.status(pb::StatusRequest {})).await
    }
}

/// How a daemon was started, so that it can be restarted in the same way.
struct DaemonInvocation {
    daemon: i32,
    words: Vec<String>,
    /// The daemon's stderr, or `None` if it cannot be opened.
    log: Option<File>,
    is_service: bool,
}

impl DaemonInvocation {
    fn of(daemon: i32) -> Self {
        let log = OpenOptions::new().append(true).open(format!("/proc/{daemon}/fd/2")).ok();
        Self { daemon, words: service::process_args(daemon), log, is_service: service::has_systemd() && machine::is_in_service(daemon) }
    }

    /// Stops the daemon if it is still running, and starts it again from `program`.
    async fn restart(self, program: &Path) -> Result<(), Failure> {
        let begun = Instant::now();
        while is_alive(self.daemon) {
            let signal = if begun.elapsed() < STOP_TIMEOUT { Signal::SIGTERM } else { Signal::SIGKILL };
            // It is not an error if the process has already exited.
            let _ = kill(Pid::from_raw(self.daemon), signal);
            sleep(POLL_INTERVAL).await;
        }
        if self.is_service {
            // Reset the unit's failed state, because systemd may have hit its restart limit. Ignore
            // errors, because systemd may already be restarting the daemon.
            let _ = service::run("systemctl", &["reset-failed", "cluster"]).await;
            return service::run("systemctl", &["start", "cluster"]).await.map(drop);
        }
        let log = || self.log.as_ref().and_then(|log| log.try_clone().ok()).map_or_else(Stdio::null, Stdio::from);
        Command::new("setsid").arg(program).args(&self.words).stdin(Stdio::null()).stdout(log()).stderr(log()).spawn()?;
        Ok(())
    }
}

/// Returns the device and inode numbers of a file.
fn file_id(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

/// Appends a suffix to a path, as in `cluster.old`.
fn with_suffix(program: &Path, ending: &str) -> PathBuf {
    let mut name = program.as_os_str().to_owned();
    name.push(".");
    name.push(ending);
    name.into()
}

/// Reads `from` to the end, copying it to `to` if given. Returns its SHA-256 in hexadecimal.
fn copy_and_hash(mut from: impl std::io::Read, mut to: Option<&mut File>) -> Result<String, Failure> {
    let (mut chunk, mut digest) = (vec![0; COPY_BUFFER_BYTES], Context::new(&SHA256));
    loop {
        let count = from.read(&mut chunk)?;
        if count == 0 {
            return Ok(digest.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect());
        }
        digest.update(&chunk[..count]);
        if let Some(to) = &mut to {
            to.write_all(&chunk[..count])?;
        }
    }
}

/// Checks that a binary can be executed on this host.
fn check_runnable(program: &Path) -> Result<(), Failure> {
    let tried = Command::new(program).arg("--version").stdin(Stdio::null()).output();
    let why = match tried {
        Ok(output) if output.status.success() && output.stdout.starts_with(b"cluster ") => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new("E0212", format!("the new binary does not run on this host: {why}")))
}
