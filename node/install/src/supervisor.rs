//! The host's end of an upgrade. The daemon starts it, from the build that runs: it takes the next build, tries it, and leaves a second process that puts
//! it in the place of the old one and has the daemon become it. That process stays until the new daemon is well. If it is not, the old build comes back.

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
use cluster_client::{Failure, Host, answer};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::time::sleep;

use crate::service::{self, is_alive};
use crate::startup::Startup;
use cluster_client::setup::Running;
use cluster_host::machine;

/// So long the caller may take to hear that all is ready.
const LAST_WORD: Duration = Duration::from_millis(500);
/// How long one that is not well may take to end.
const END: Duration = Duration::from_secs(10);
/// How often it is looked.
const LOOK: Duration = Duration::from_millis(100);
const CHUNK: usize = 1 << 20;

/// What the daemon says when it starts this.
#[derive(Debug, Clone, Args)]
pub struct Successor {
    /// The daemon's process
    #[arg(long)]
    daemon: i32,
    /// Its socket
    #[arg(long)]
    socket: PathBuf,
    /// File that says why a build was given up
    #[arg(long)]
    note: PathBuf,
    /// SHA-256 of the build that comes on standard input; without it, only what runs is said
    #[arg(long)]
    take: Option<String>,
    /// Has the daemon become what was taken
    #[arg(long)]
    watch: bool,
}

impl Successor {
    /// See the module.
    pub async fn run(self) -> Result<(), Failure> {
        match &self.take {
            _ if self.watch => self.succeed().await,
            Some(wanted) => self.take(wanted),
            None => {
                let running = Running { digest: self.running()?, trouble: fs::read_to_string(&self.note).unwrap_or_default() };
                Ok(serde_json::to_writer(std::io::stdout(), &running)
                    .map_err(std::io::Error::from)
                    .and_then(|()| std::io::stdout().flush())?)
            }
        }
    }

    /// The digest of the program that the daemon runs, whatever has its file's name.
    fn running(&self) -> Result<String, Failure> {
        copy(File::open(format!("/proc/{}/exe", self.daemon))?, None)
    }

    /// The file that the daemon was started from.
    fn program(&self) -> Result<PathBuf, Failure> {
        Ok(machine::executable(self.daemon)?)
    }

    /// Takes a build and tries it. Nothing that runs is touched.
    fn take(&self, wanted: &str) -> Result<(), Failure> {
        let program = self.program()?;
        let fresh = beside(&program, "new");
        let taken = || {
            let mut file = File::create(&fresh)?;
            if copy(std::io::stdin().lock(), Some(&mut file))? != wanted {
                return Err(Failure::new("E0212", "what came is not the build that was announced"));
            }
            file.sync_all()?;
            drop(file);
            fs::set_permissions(&fresh, Permissions::from_mode(0o755))?;
            try_out(&fresh)
        };
        if let Err(failure) = taken() {
            // It may not have been made.
            let _ = fs::remove_file(&fresh);
            return Err(failure);
        }
        // There is none but after a build that was given up.
        let _ = fs::remove_file(&self.note);
        let words = std::env::args_os().skip(1).chain(["--watch".into()]);
        // In a group of its own: it outlives this process and the daemon.
        let mut watch = Command::new("/proc/self/exe");
        watch.args(words).process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(())
    }

    /// Has the daemon become the build that was taken; the old one comes back when that is not well.
    async fn succeed(&self) -> Result<(), Failure> {
        let program = self.program()?;
        let before = Before::of(self.daemon);
        let had_session = self.status().await.is_ok_and(|status| status.session_open);
        sleep(LAST_WORD).await;
        let (old, fresh) = (beside(&program, "old"), beside(&program, "new"));
        // There is none at the first upgrade.
        let _ = fs::remove_file(&old);
        fs::hard_link(&program, &old)?;
        fs::rename(&fresh, &program)?;
        kill(Pid::from_raw(self.daemon), Signal::SIGUSR2).map_err(std::io::Error::from)?;
        if let Err(trouble) = self.is_well(&program, had_session).await {
            fs::write(&self.note, trouble)?;
            fs::rename(&old, &program)?;
            before.come_back(&program).await?;
        }
        Ok(())
    }

    /// Waits until the daemon runs the program, and has its session again if it had one. It stays the same process.
    async fn is_well(&self, program: &Path, had_session: bool) -> Result<(), String> {
        let begun = Instant::now();
        let mut trouble = "it does not answer".to_owned();
        let mut startup = Startup::new(service::cpu_ticks(self.daemon));
        while !startup.has_timed_out(begun.elapsed()) {
            if !is_alive(self.daemon) {
                return Err("it ended at once: the host's log says why".to_owned());
            }
            let runs = identity(Path::new(&format!("/proc/{}/exe", self.daemon))) == identity(program);
            match self.status().await {
                Ok(status) if runs && (status.session_open || !had_session) => return Ok(()),
                Ok(status) if runs => trouble = format!("it finds no manager: {}", status.trouble),
                Ok(_) | Err(_) => startup.observe(begun.elapsed(), service::cpu_ticks(self.daemon)),
            }
            sleep(LOOK).await;
        }
        Err(format!("after {} s {trouble}", begun.elapsed().as_secs()))
    }

    async fn status(&self) -> Result<pb::StatusResponse, Failure> {
        let client = service::client_of(Host::Socket(self.socket.clone())).await?;
        answer(client.local()?.status(pb::StatusRequest {})).await
    }
}

/// How a daemon was started, to start it so again.
struct Before {
    daemon: i32,
    words: Vec<String>,
    /// Where it writes what it has to say; none where that cannot be opened.
    log: Option<File>,
    is_service: bool,
}

impl Before {
    fn of(daemon: i32) -> Self {
        let log = OpenOptions::new().append(true).open(format!("/proc/{daemon}/fd/2")).ok();
        Self { daemon, words: service::words_of(daemon), log, is_service: service::has_systemd() && machine::is_in_service(daemon) }
    }

    /// Ends what is left of the daemon and starts it from the program.
    async fn come_back(self, program: &Path) -> Result<(), Failure> {
        let begun = Instant::now();
        while is_alive(self.daemon) {
            let signal = if begun.elapsed() < END { Signal::SIGTERM } else { Signal::SIGKILL };
            // One that ended meanwhile is what is wanted.
            let _ = kill(Pid::from_raw(self.daemon), signal);
            sleep(LOOK).await;
        }
        if self.is_service {
            // systemd may have given up, or be starting it already.
            let _ = service::run("systemctl", &["reset-failed", "cluster"]).await;
            return service::run("systemctl", &["start", "cluster"]).await.map(drop);
        }
        let log = || self.log.as_ref().and_then(|log| log.try_clone().ok()).map_or_else(Stdio::null, Stdio::from);
        Command::new("setsid").arg(program).args(&self.words).stdin(Stdio::null()).stdout(log()).stderr(log()).spawn()?;
        Ok(())
    }
}

/// Which file something is.
fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

/// `cluster.old`, in the same folder.
fn beside(program: &Path, ending: &str) -> PathBuf {
    let mut name = program.as_os_str().to_owned();
    name.push(".");
    name.push(ending);
    name.into()
}

/// Reads all, and writes it where that is wanted. Its SHA-256, hexadecimal.
fn copy(mut from: impl std::io::Read, mut to: Option<&mut File>) -> Result<String, Failure> {
    let (mut chunk, mut digest) = (vec![0; CHUNK], Context::new(&SHA256));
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

/// Whether a build runs on this host at all.
fn try_out(program: &Path) -> Result<(), Failure> {
    let tried = Command::new(program).arg("--version").stdin(Stdio::null()).output();
    let why = match tried {
        Ok(output) if output.status.success() && output.stdout.starts_with(b"cluster ") => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new("E0212", format!("that build does not run on this host: {why}")))
}
