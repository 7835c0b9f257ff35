//! Connects the standard streams to a one-off container, which starts its command.

use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_api::pb::to_node::Item;
use cluster_client::{Client, Exit, Failure, RelayMessage, RelaySender, RelayStream};
use cluster_types::ServiceSpec;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::commands::exec::forward_output;
use crate::{print, terminal};

/// The signals that end a run. While this exists, they do not end the process.
pub(super) struct Interrupts([Signal; 3]);

impl Interrupts {
    pub(super) fn catch() -> std::io::Result<Self> {
        Ok(Self([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?]))
    }

    /// Waits for a signal and returns its name.
    pub(super) async fn next(&mut self) -> &'static str {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => "SIGINT",
            _ = terminate.recv() => "SIGTERM",
            _ = hangup.recv() => "SIGHUP",
        }
    }
}

pub(super) fn interrupted(consequence: &str) -> Failure {
    Failure::usage(format!("interrupted: {consequence}")).exit(Exit::Interrupted)
}

/// Starts the command and leaves it running.
pub(super) async fn release(client: &Client, task: &str) -> Result<u8, Failure> {
    let mut stream = RelayStream::open(client, task, What::Attach(pb::Attach {})).await?;
    stream.sender().send(Item::Detach(pb::Detach {})).await;
    while !matches!(stream.next().await?, RelayMessage::Exited(_)) {}
    Ok(0)
}

/// Starts the command, forwards its streams, and returns its exit code.
pub(super) async fn attach(client: &Client, task: &str, spec: &ServiceSpec, interrupts: &mut Interrupts) -> Result<u8, Failure> {
    let container = &spec.task.container;
    let mut stream = RelayStream::open(client, task, What::Attach(pb::Attach {})).await?;
    let sender = stream.sender();
    let _raw = if container.tty { terminal::RawMode::enable() } else { None };
    if container.tty {
        sender.send(Item::Size(terminal::size())).await;
        cluster_async::spawn(terminal::send_sizes(sender.clone()));
    }
    if container.interactive {
        drop(terminal::send_input(sender.clone(), None));
    } else {
        sender.close_input().await;
    }
    let output = forward_output(&mut stream);
    tokio::pin!(output);
    let name = tokio::select! {
        code = &mut output => return code,
        name = interrupts.next() => name,
    };
    send_signal(&sender, name).await;
    print::status(&format!("stopping {}; press Ctrl-C again to kill it", spec.name));
    // A process with PID 1 ignores every signal that it does not handle.
    tokio::select! {
        code = &mut output => return code,
        _ = interrupts.next() => {}
        () = tokio::time::sleep(container.stop_grace) => {}
    }
    send_signal(&sender, "SIGKILL").await;
    tokio::select! {
        _ = output => {}
        _ = interrupts.next() => {}
    }
    Err(interrupted("the command was killed"))
}

async fn send_signal(sender: &RelaySender, name: &str) {
    sender.send(Item::Signal(name.to_owned())).await;
}
