//! Terminal handling: prompts, and attaching the user's terminal to a remote process so that keys
//! and output pass through unchanged.

use std::io::{IsTerminal as _, Read as _};

use cluster_api::pb;
use cluster_api::pb::to_node::Item as Say;
use cluster_client::{Failure, MAX_CHUNK_BYTES, RelaySender};
use nix::sys::termios::{LocalFlags, SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::detach::{DetachKeys, DetachScanner};

use crate::print;

/// Keeps the terminal in raw mode until dropped. Ctrl-C is then an ordinary key.
pub(crate) struct RawMode(Termios);

impl RawMode {
    /// Enables raw mode. Returns `None` if stdin is not a terminal.
    pub(crate) fn enable() -> Option<Self> {
        let before = tcgetattr(std::io::stdin()).ok()?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(std::io::stdin(), SetArg::TCSANOW, &raw).ok()?;
        Some(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = tcsetattr(std::io::stdin(), SetArg::TCSANOW, &self.0);
    }
}

/// Prompts for a line of input.
pub(crate) fn read_line(question: &str) -> Result<String, Failure> {
    print::prompt(question);
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(line.trim().to_owned())
}

/// Reads all of stdin, such as a password piped from another program.
pub(crate) fn read_stdin() -> Result<String, Failure> {
    let mut text = String::new();
    std::io::stdin().lock().read_to_string(&mut text)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Prompts for a line of input without echoing it.
pub(crate) fn read_secret(question: &str) -> Result<String, Failure> {
    let stdin = std::io::stdin();
    let shown = tcgetattr(&stdin).map_err(std::io::Error::from)?;
    let mut hidden = shown.clone();
    hidden.local_flags.remove(LocalFlags::ECHO);
    print::prompt(question);
    tcsetattr(&stdin, SetArg::TCSAFLUSH, &hidden).map_err(std::io::Error::from)?;
    let mut line = String::new();
    let read = stdin.read_line(&mut line);
    tcsetattr(&stdin, SetArg::TCSANOW, &shown).map_err(std::io::Error::from)?;
    print::prompt("\n");
    read?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Returns whether stdin is a terminal.
pub(crate) fn stdin_is_terminal() -> bool {
    std::io::stdin().is_terminal()
}

/// Returns the terminal's size, or 80x24 if there is no terminal.
pub(crate) fn size() -> pb::TerminalSize {
    let size = terminal_size::terminal_size().map_or((80, 24), |(columns, rows)| (columns.0, rows.0));
    pb::TerminalSize { rows: size.1.into(), columns: size.0.into() }
}

/// Forwards terminal resizes until the stream is closed.
pub(crate) async fn send_sizes(to: RelaySender) {
    let Ok(mut changes) = signal(SignalKind::window_change()) else { return };
    while changes.recv().await.is_some() && to.send(Say::Size(size())).await {}
}

/// Forwards the current size and later resizes. It first sends a different size, so that the remote
/// program redraws its screen.
pub(crate) async fn redraw(to: RelaySender) {
    let now = size();
    to.send(Say::Size(pb::TerminalSize { rows: now.rows + 1, ..now })).await;
    to.send(Say::Size(now)).await;
    send_sizes(to).await;
}

/// Forwards signals to the remote process instead of handling them locally.
pub(crate) fn send_signals(to: &RelaySender) -> std::io::Result<()> {
    let kinds = [
        ("SIGHUP", SignalKind::hangup()),
        ("SIGINT", SignalKind::interrupt()),
        ("SIGQUIT", SignalKind::quit()),
        ("SIGTERM", SignalKind::terminate()),
        ("SIGUSR1", SignalKind::user_defined1()),
        ("SIGUSR2", SignalKind::user_defined2()),
    ];
    for (name, kind) in kinds {
        let (mut signals, to) = (signal(kind)?, to.clone());
        cluster_async::spawn(async move { while signals.recv().await.is_some() && to.send(Say::Signal(name.to_owned())).await {} });
    }
    Ok(())
}

/// Forwards stdin until end of file. The returned receiver completes when the detach keys are
/// typed.
///
/// This runs on a detached thread, because a read from a terminal cannot be canceled.
pub(crate) fn send_input(to: RelaySender, keys: Option<DetachKeys>) -> oneshot::Receiver<()> {
    let (runtime, mut typed) = (Handle::current(), keys.map(DetachScanner::new));
    let (detaches, detached) = oneshot::channel();
    std::thread::spawn(move || {
        let mut chunk = vec![0; MAX_CHUNK_BYTES];
        let mut stdin = std::io::stdin().lock();
        while let Ok(count @ 1..) = stdin.read(&mut chunk) {
            let (bytes, leaves) = match &mut typed {
                Some(typed) => typed.feed(&chunk[..count]),
                None => (chunk[..count].to_vec(), false),
            };
            if !runtime.block_on(to.send_input(bytes.into())) {
                return;
            }
            if leaves {
                // Ignore a send error, which only means that the session has already ended.
                let _ = detaches.send(());
                return;
            }
        }
        runtime.block_on(to.close_input());
    });
    detached
}
