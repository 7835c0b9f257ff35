//! The daemon as a service of this machine: started, restarted and stopped, by systemd where it runs, else by hand.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use cluster_client::{Client, Failure, Host, Target};
use cluster_host::config::{DaemonConfig, Settings};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::sleep;

use cluster_client::setup::PROGRAM;

/// Where systemd looks for what an administrator gave it.
pub(crate) const UNIT: &str = "/etc/systemd/system/cluster.service";
/// What it says.
pub(crate) const UNIT_TEXT: &str = include_str!("../../../deploy/cluster.service");
/// What a daemon writes that nobody else keeps the words of.
pub(crate) const LOG: &str = "/var/log/cluster.log";
/// How long a daemon may take to begin or to end.
const TIMEOUT: Duration = Duration::from_secs(300);
/// How often it is looked.
const LOOK: Duration = Duration::from_millis(50);

/// How the daemon of this machine is set up.
pub(crate) fn config() -> Result<DaemonConfig, Failure> {
    let wrong = |error: cluster_host::ConfigError| Failure::new("E0203", error.to_string().trim_end());
    Settings::read(None).and_then(Settings::complete).map_err(wrong)
}

/// The way to the daemon of this machine.
pub(crate) async fn client() -> Result<Client, Failure> {
    client_of(Host::default()).await
}

/// The same for a daemon with a socket of its own.
pub(crate) async fn client_of(host: Host) -> Result<Client, Failure> {
    Client::open(&Target { host, proof: None, name: None }, |_| {}).await
}

/// Whether systemd starts what runs here.
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// The daemon that answers at the socket.
pub(crate) async fn process() -> Option<i32> {
    let socket = config().ok()?.socket;
    UnixStream::connect(socket).await.ok()?.peer_cred().ok()?.pid()
}

/// Starts it, now and at each boot, and waits until it answers.
pub(crate) async fn start() -> Result<String, Failure> {
    start_with(&["daemon".to_owned()]).await
}

/// Ends it and starts it as it was started.
pub(crate) async fn restart() -> Result<String, Failure> {
    if has_systemd() {
        run("systemctl", &["daemon-reload"]).await?;
        run("systemctl", &["restart", "cluster"]).await?;
        return Ok("runs again; its containers were not touched".to_owned());
    }
    let words = process().await.map(words_of).filter(|words| !words.is_empty()).unwrap_or_else(|| vec!["daemon".to_owned()]);
    stop().await?;
    start_with(&words).await
}

/// What a process was started with, after its name.
pub(crate) fn words_of(pid: i32) -> Vec<String> {
    let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split_terminator('\0').skip(1).map(ToOwned::to_owned).collect()
}

async fn start_with(words: &[String]) -> Result<String, Failure> {
    if has_systemd() {
        run("systemctl", &["daemon-reload"]).await?;
        return match run("systemctl", &["enable", "--now", "--quiet", "cluster"]).await {
            Ok(_) => Ok("runs; systemd starts it at boot".to_owned()),
            Err(failure) => Err(explained(failure).await),
        };
    }
    let log = std::fs::OpenOptions::new().create(true).append(true).open(LOG)?;
    // In a session of its own: it outlives the one that started it.
    let mut daemon = Command::new("setsid").arg(PROGRAM).args(words).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
    let begun = Instant::now();
    while process().await.is_none() {
        if daemon.try_wait()?.is_some() || begun.elapsed() > TIMEOUT {
            return Err(last_words(Failure::new("E0204", "the daemon does not start"), &std::fs::read_to_string(LOG).unwrap_or_default()));
        }
        sleep(LOOK).await;
    }
    Ok(format!("runs, and writes to {LOG}. Nothing starts it at boot: there is no systemd here"))
}

/// Ends it; its containers go on.
pub(crate) async fn stop() -> Result<(), Failure> {
    if has_systemd() && run("systemctl", &["cat", "cluster"]).await.is_ok() {
        run("systemctl", &["stop", "cluster"]).await?;
    }
    let Some(pid) = process().await else { return Ok(()) };
    // One that ended meanwhile is what is wanted.
    let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    let begun = Instant::now();
    while is_alive(pid) {
        if begun.elapsed() > TIMEOUT {
            return Err(Failure::new("E0204", format!("the daemon (process {pid}) does not end")).fix(format!("end it: kill -9 {pid}")));
        }
        sleep(LOOK).await;
    }
    Ok(())
}

/// Stops the containers of a host that shuts down without its daemon. The configuration file is ignored, because an error in it may be why
/// the daemon is not running.
pub async fn stop_containers(data_dir: PathBuf) -> Result<(), Failure> {
    let settings = Settings { data_dir: Some(data_dir), ..Settings::default() };
    let config = settings.complete().map_err(|error| Failure::new("E0203", error.to_string()))?;
    cluster_daemon::shutdown_unit::stop_containers(&config).await.map_err(|error| Failure::new("E0206", error.to_string()))
}

/// Whether a process runs: one that only waits for its parent to look does not.
pub(crate) fn is_alive(process: i32) -> bool {
    let state = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    state.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

/// The CPU time that a process has used, in clock ticks.
pub(crate) fn cpu_ticks(process: i32) -> u64 {
    let state = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // After the name, `utime` and `stime` are the 12th and the 13th field.
    let fields = state.rsplit_once(") ").map_or("", |(_, rest)| rest).split(' ');
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum()
}

/// The output of a program that must succeed.
pub(crate) async fn run(program: &str, words: &[&str]) -> Result<Output, Failure> {
    let line = format!("{program} {}", words.join(" "));
    let output = Command::new(program).args(words).stdin(Stdio::null()).env("DEBIAN_FRONTEND", "noninteractive").output().await;
    let output = output.map_err(|error| Failure::new("E0206", format!("`{line}` cannot be run: {error}")))?;
    if output.status.success() {
        return Ok(output);
    }
    Err(last_words(Failure::new("E0206", format!("`{line}` failed")), &String::from_utf8_lossy(&output.stderr)))
}

/// With what the daemon said to the journal.
async fn explained(failure: Failure) -> Failure {
    let Ok(said) = run("journalctl", &["--unit", "cluster", "--lines", "8", "--output", "cat", "--no-pager"]).await else { return failure };
    last_words(Failure::new("E0204", "the daemon does not start"), &String::from_utf8_lossy(&said.stdout))
}

/// With the last lines of a log as its causes.
fn last_words(failure: Failure, log: &str) -> Failure {
    let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(5)..].iter().fold(failure, |failure, line| failure.cause(line.trim()))
}
