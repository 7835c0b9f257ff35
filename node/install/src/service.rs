//! Starts, restarts and stops the local daemon: through systemd if it is available, otherwise
//! directly.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use cluster_async::compile_once;
use cluster_client::{Client, Failure, Host, Target};
use cluster_host::config::{DaemonConfig, Settings};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::sleep;

use cluster_client::setup::BINARY_PATH;

/// The path of the unit, in systemd's directory for locally installed units.
pub(crate) const UNIT_PATH: &str = "/etc/systemd/system/cluster.service";
/// The content of the unit.
pub(crate) const UNIT_TEXT: &str = include_str!("../../../deploy/cluster.service");
/// The daemon's log file on hosts without systemd.
pub(crate) const LOG_PATH: &str = "/var/log/cluster.log";
/// How long the daemon may take to start or stop.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(300);
/// The interval between checks while waiting for the daemon.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Loads the local daemon's configuration.
pub(crate) fn config() -> Result<DaemonConfig, Failure> {
    let wrong = |error: cluster_host::ConfigError| Failure::new("E0203", error.to_string().trim_end());
    Settings::read(None).and_then(Settings::into_config).map_err(wrong)
}

/// Connects to the local daemon.
pub(crate) async fn client() -> Result<Client, Failure> {
    client_of(Host::default()).await
}

/// Connects to the daemon at `host`.
pub(crate) async fn client_of(host: Host) -> Result<Client, Failure> {
    Client::open(&Target { host, proof: None, name: None }, |_| {}).await
}

/// Returns whether the host was booted with systemd.
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Returns the PID of the process that listens on the daemon's socket.
pub(crate) async fn daemon_pid() -> Option<i32> {
    let socket = config().ok()?.socket;
    UnixStream::connect(socket).await.ok()?.peer_cred().ok()?.pid()
}

/// Starts the daemon, enables it at boot if possible, and waits until it accepts connections.
pub(crate) async fn start() -> Result<String, Failure> {
    start_with(&["daemon".to_owned()]).await
}

/// Restarts the daemon with the same arguments.
pub(crate) async fn restart() -> Result<String, Failure> {
    if has_systemd() {
        run("systemctl", &["daemon-reload"]).await?;
        run("systemctl", &["restart", "cluster"]).await?;
        return Ok("restarted; containers were not affected".to_owned());
    }
    let words = daemon_pid().await.map(process_args).filter(|words| !words.is_empty()).unwrap_or_else(|| vec!["daemon".to_owned()]);
    stop().await?;
    start_with(&words).await
}

/// Returns a process's arguments, without the program name.
pub(crate) fn process_args(pid: i32) -> Vec<String> {
    let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split_terminator('\0').skip(1).map(ToOwned::to_owned).collect()
}

async fn start_with(words: &[String]) -> Result<String, Failure> {
    if has_systemd() {
        run("systemctl", &["daemon-reload"]).await?;
        return match run("systemctl", &["enable", "--now", "--quiet", "cluster"]).await {
            Ok(_) => Ok("running; systemd starts it at boot".to_owned()),
            Err(failure) => Err(with_journal(failure).await),
        };
    }
    let log = std::fs::OpenOptions::new().create(true).append(true).open(LOG_PATH)?;
    // Start the daemon in its own session, so that it outlives this process.
    let mut daemon =
        Command::new("setsid").arg(BINARY_PATH).args(words).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
    let begun = Instant::now();
    while daemon_pid().await.is_none() {
        if daemon.try_wait()?.is_some() || begun.elapsed() > START_STOP_TIMEOUT {
            return Err(with_log_tail(
                Failure::new("E0204", "the daemon failed to start"),
                &std::fs::read_to_string(LOG_PATH).unwrap_or_default(),
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(format!("running, and logging to {LOG_PATH}. It will not start at boot, because this host has no systemd"))
}

/// Stops the daemon. Its containers keep running.
pub(crate) async fn stop() -> Result<(), Failure> {
    if has_systemd() && run("systemctl", &["cat", "cluster"]).await.is_ok() {
        run("systemctl", &["stop", "cluster"]).await?;
    }
    let Some(pid) = daemon_pid().await else { return Ok(()) };
    // It is not an error if the process has already exited.
    let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    let begun = Instant::now();
    while is_alive(pid) {
        if begun.elapsed() > START_STOP_TIMEOUT {
            return Err(Failure::new("E0204", format!("timed out waiting for the daemon (PID {pid}) to stop"))
                .fix(format!("kill it: kill -9 {pid}")));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Stops the containers when the host shuts down while its daemon is not running. The configuration
/// file is ignored, because an error in that file may be why the daemon is not running.
#[compile_once]
pub async fn stop_containers(data_dir: PathBuf) -> Result<(), Failure> {
    let settings = Settings { data_dir: Some(data_dir), ..Settings::default() };
    let config = settings.into_config().map_err(|error| Failure::new("E0203", error.to_string()))?;
    cluster_daemon::shutdown_unit::stop_containers(&config).await.map_err(|error| Failure::new("E0206", error.to_string()))
}

/// Returns whether any thread of a process is left. It is shown as a zombie as soon as its main thread has exited, but
/// holds its files and their locks until the last one has.
pub(crate) fn is_alive(process: i32) -> bool {
    has_threads(&std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default())
}

fn has_threads(state: &str) -> bool {
    // The state and `num_threads` are the 1st and 18th fields after the command name.
    state.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z') || rest.split(' ').nth(17).is_some_and(|count| count != "1"))
}

/// Returns the CPU time that a process has used, in clock ticks.
pub(crate) fn cpu_ticks(process: i32) -> u64 {
    let state = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // `utime` and `stime` are the 12th and 13th fields after the command name.
    let fields = state.rsplit_once(") ").map_or("", |(_, rest)| rest).split(' ');
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum()
}

/// Runs a program and returns its output. Fails if it exits with a nonzero status.
pub(crate) async fn run(program: &str, words: &[&str]) -> Result<Output, Failure> {
    let line = format!("{program} {}", words.join(" "));
    let output = Command::new(program).args(words).stdin(Stdio::null()).env("DEBIAN_FRONTEND", "noninteractive").output().await;
    let output = output.map_err(|error| Failure::new("E0206", format!("cannot run `{line}`: {error}")))?;
    if output.status.success() {
        return Ok(output);
    }
    Err(with_log_tail(Failure::new("E0206", format!("`{line}` failed")), &String::from_utf8_lossy(&output.stderr)))
}

/// Replaces `failure` with one that quotes the daemon's last journal entries, if they are
/// available.
async fn with_journal(failure: Failure) -> Failure {
    let Ok(said) = run("journalctl", &["--unit", "cluster", "--lines", "8", "--output", "cat", "--no-pager"]).await else { return failure };
    with_log_tail(Failure::new("E0204", "the daemon failed to start"), &String::from_utf8_lossy(&said.stdout))
}

/// Adds the last lines of a log as causes.
fn with_log_tail(failure: Failure, log: &str) -> Failure {
    let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(5)..].iter().fold(failure, |failure, line| failure.cause(line.trim()))
}

#[cfg(test)]
mod tests {
    use super::has_threads;

    #[test]
    fn a_zombie_is_alive_until_its_last_thread_has_exited() {
        let stat = |state, threads| format!("7 (a) b) {state} 1 7 7 0 -1 4227084 1210 0 0 0 1 0 0 0 20 0 {threads} 0 4211 0 0");
        assert_eq!([stat('S', 1), stat('Z', 2), stat('Z', 1), String::new()].map(|it| has_threads(&it)), [true, true, false, false]);
    }
}
