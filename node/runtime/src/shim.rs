//! The shim: the processes between the agent and its containers. All of them run this binary, which
//! is started once as `shim` and then forked.
//!
//! ```text
//! agent ── spawner ─┬─ monitor (one per container) ──── launcher, then PID 1
//!                   ├─ prober (one per probe) ───────── the check's command
//!                   └─ exec supervisor (one per exec) ─ the user's command
//! ```
//!
//! - The *spawner* is single-threaded, so that it can fork safely. It runs from a sealed in-memory
//!   copy of the binary, so a container cannot overwrite the binary through `/proc/1/exe`
//!   (CVE-2019-5736). It exits with the agent.
//! - A *container monitor* runs in its own session and outlives the agent. It is the container's
//!   parent: it writes the log, waits for the container and records its exit. It is a fork that
//!   writes to few pages, so it shares nearly all its memory with the other monitors. Its process
//!   name is `cluster-keep`.
//! - The *launcher* is created in new namespaces and sets up the container from the inside.
//! - A *prober* runs one check inside a running container, kills any processes that the check
//!   leaves, and exits. An *exec supervisor* does the same for a user's command, and kills it if
//!   the client disconnects.
//! - *PID 1* is a small init that reaps children and forwards signals. With `--init=false` it is
//!   the container's command.

mod attach;
mod confinement;
mod copy;
mod credentials;
mod empty_mount_ns;
mod exec;
mod exec_process;
mod filesystem;
mod fork;
mod init;
mod launch;
mod loopback;
pub(crate) mod message;
mod monitor;
mod mount;
mod offline_root;
mod parent;
mod probe;
mod program;
mod resolve_path;
mod root;
mod sleep;
mod staging;
mod stdio;
mod trim_memory;
pub(crate) mod versioned_files;
mod volumes;

pub(crate) use volumes::copy::copy_directory as copy_volume;

use std::io;
use std::os::fd::AsFd;

use nix::sys::signal::Signal;

pub(crate) use attach::send_attach_request as call_monitor;
pub(crate) use init::START_FAILED_EXIT_CODE;
pub(crate) use monitor::{UNKNOWN_EXIT_CODE, UNKNOWN_EXIT_REASON};
pub(crate) use mount::{probe_mount_setattr, read_only_clone};
pub use root::accounts;
pub(crate) use root::read_text;

use empty_mount_ns::EmptyMountNamespace;
use message::{Received, ShimOperation};
use monitor::StartPayload;

/// The `oom_score_adj` of the spawner and the monitors, which protects them from the OOM killer.
/// Containers have 0.
const OOM_SCORE: &str = "-900";

/// Runs the spawner, which serves requests on standard input until the agent closes it. A binary
/// that provides `shim` must call this first in `main`, before it creates a thread or an async
/// runtime.
pub fn shim_main() -> ! {
    let code = match run_spawner() {
        Ok(()) => 0,
        Err(error) => {
            // The shim has no logger, only the agent's standard error.
            #[expect(clippy::print_stderr, reason = "the spawner has no other way to report a fatal error")]
            {
                eprintln!("cluster shim: {error}");
            }
            1
        }
    };
    std::process::exit(code)
}

fn run_spawner() -> io::Result<()> {
    fork::require_single_thread()?;
    nix::unistd::setsid()?;
    // This is best effort; the default score also works.
    let _ = std::fs::write("/proc/self/oom_score_adj", OOM_SCORE);
    // Use the standard umask for containers and the directories created in them, regardless of the
    // agent's.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    // Let the kernel reap the monitors.
    fork::ignore_children()?;
    nix::sys::prctl::set_name(c"cluster-shim")?;
    crate::seccomp::compile_default()?;
    let void = EmptyMountNamespace::create();
    let agent = std::io::stdin();
    let mut packet = vec![0; message::MAX_REQUEST_BYTES];
    while let Some(received) = message::receive(agent.as_fd(), &mut packet)? {
        fork::child(|| handle_request(received, &void))?;
        // The child has its own copies of the descriptors. The spawner's were closed with the
        // closure.
    }
    Ok(())
}

fn handle_request(Received { request, reply, streams }: Received, void: &EmptyMountNamespace) -> i32 {
    let directory = request.container_dir();
    match (detach(), request.verb) {
        (Err(error), _) => {
            message::reply(&reply, &message::Reply::Failed(format!("cannot detach the shim process from the agent: {error}")));
            1
        }
        (Ok(()), ShimOperation::Start(sizes)) => monitor::start(&directory, void, StartPayload::Files(sizes, streams), reply),
        (Ok(()), ShimOperation::StartAttached { once }) => monitor::start(&directory, void, StartPayload::Client(streams, once), reply),
        (Ok(()), ShimOperation::Sleep) => sleep::run(&directory, &streams, &reply),
        (Ok(()), ShimOperation::Adopt) => monitor::adopt(&directory, reply),
        (Ok(()), ShimOperation::Probe(check)) => probe::run(&directory, check, &reply),
        (Ok(()), ShimOperation::Exec(exec)) => exec::run(&directory, &exec, streams, reply),
        (Ok(()), ShimOperation::Copy(copy)) => copy::run(&directory, &copy, streams, reply),
        (Ok(()), ShimOperation::Visit(copy)) => copy::run_offline(&directory, &copy, streams, reply),
    }
}

/// Detaches a forked process from the agent: it gets its own session and standard streams, and
/// reaps its own descendants.
fn detach() -> io::Result<()> {
    nix::unistd::setsid()?;
    // Restore the default disposition of SIGCHLD, so that children can be waited for.
    fork::default_signal(Signal::SIGCHLD)?;
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    let null = std::fs::File::options().read(true).write(true).open("/dev/null")?;
    nix::unistd::dup2_stdin(&null)?;
    nix::unistd::dup2_stdout(&null)?;
    nix::unistd::dup2_stderr(&null)?;
    nix::sys::prctl::set_name(c"cluster-keep")?;
    Ok(())
}
