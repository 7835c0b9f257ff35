//! Pauses the containers that write to some volumes, through the pause guard.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::guard::{Order, Report, thaw};
use cluster_backup_host::protocol::{Message, OWN_BINARY, encode};

use crate::GUARD_COMMAND;
use crate::host::Host;

pub(super) const TOO_SLOW: &str = "copying the last changes took longer than the pause may last";

/// The work during a pause, which is given the time at which the pause ends.
type Work<'a> = &'a mut dyn FnMut(Instant) -> io::Result<()>;

/// The outcome of a pause.
#[derive(Debug, Default)]
pub(crate) struct Paused {
    pub(crate) duration: Duration,
    /// The reason why the work is not valid, although another attempt may succeed.
    pub(crate) shortfall: Option<String>,
}

/// Stops all writes for a limited time.
pub(crate) trait Pause {
    /// Runs `work` while nothing writes. If it fails with `TimedOut` or `Interrupted`, that is a
    /// shortfall and not an error.
    fn during(&self, limit: Duration, work: Work<'_>) -> io::Result<Paused>;
}

/// Pauses the containers that can write to `volumes`.
pub(crate) struct ContainerPause<'a> {
    pub(crate) host: &'a Arc<Host>,
    pub(crate) volumes: &'a [String],
}

impl Pause for ContainerPause<'_> {
    fn during(&self, limit: Duration, work: Work<'_>) -> io::Result<Paused> {
        let mut freezers = self.host.writers(self.volumes, true)?;
        // A container that a user has paused must stay paused.
        freezers.retain(|freezer| !freezer.is_frozen().unwrap_or(false));
        let paused = match freezers.is_empty() {
            // Nothing waits for the work, so it needs no limit.
            true => {
                shortfall(work(Instant::now() + Duration::from_secs(86_400))).map(|shortfall| Paused { shortfall, ..Paused::default() })
            }
            false => run_guarded(&Order { freezers, limit }, work),
        };
        let released = self.host.request(&Message::Release)?.wait();
        paused.map(|paused| Paused { shortfall: paused.shortfall.or(released.err().map(|error| error.to_string())), ..paused })
    }
}

fn run_guarded(order: &Order, work: Work<'_>) -> io::Result<Paused> {
    let mut command = Command::new(OWN_BINARY);
    // In its own process group, the guard survives signals that are sent to the daemon's.
    command.arg0("cluster").arg(GUARD_COMMAND).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut guard = command.spawn().map_err(crate::context("cannot start the process that guards the pause"))?;
    let paused = follow_guard(&mut guard, order, work);
    if !guard.wait()?.success() {
        thaw(&order.freezers);
    }
    paused
}

fn follow_guard(guard: &mut Child, order: &Order, work: Work<'_>) -> io::Result<Paused> {
    let (mut input, output) = guard.stdin.take().zip(guard.stdout.take()).ok_or(io::ErrorKind::BrokenPipe)?;
    let mut reports = BufReader::new(output).lines().map_while(|line| serde_json::from_str::<Report>(&line.ok()?).ok());
    input.write_all(&encode(order)?)?;
    let (worked, last) = match reports.next() {
        Some(Report::Frozen(remaining)) => {
            let worked = work(Instant::now() + remaining);
            drop(input);
            (shortfall(worked), reports.next())
        }
        early => (Ok(Some("the containers were not paused".to_owned())), early),
    };
    match last {
        // Once the containers run again, the work may fail in any way.
        Some(Report::Thawed(duration, Some(reason))) => Ok(Paused { duration, shortfall: Some(reason) }),
        Some(Report::Thawed(duration, None)) => Ok(Paused { duration, shortfall: worked? }),
        _ => Err(io::Error::other("the process that guards the pause was killed")),
    }
}

pub(super) fn shortfall(worked: io::Result<()>) -> io::Result<Option<String>> {
    match worked {
        Ok(()) => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => Ok(Some(TOO_SLOW.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(Some(error.to_string())),
        Err(error) => Err(error),
    }
}
