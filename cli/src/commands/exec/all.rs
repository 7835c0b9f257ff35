//! `exec --all`: runs a command concurrently in every running container of a service.

use cluster_api::pb;
use cluster_api::pb::relay_request::What;
use cluster_client::{Client, Failure, RelayMessage, RelayStream, ServiceView};
use cluster_types::TaskState;
use futures::stream::{FuturesUnordered, StreamExt as _};

use crate::print;
use crate::render::sanitize::sanitize;

/// Runs the command in all containers and passes the highest exit code through.
pub(super) async fn run(client: &Client, reference: &str, wanted: What) -> Result<(), Failure> {
    let service: ServiceView = client.one(reference).await?;
    let request = pb::ListTasksRequest { service: service.service.id.to_string(), ..Default::default() };
    let mut tasks = client.tasks(request).await?;
    tasks.retain(|view| view.task.should_run() && view.task.status.state == TaskState::Running);
    let mut targets: Vec<_> = tasks.iter().map(|view| (view.task.id.to_string(), view.name())).collect();
    if targets.is_empty() && service.service.spec.starts_on_request() {
        // A request for the service itself starts its first replica.
        targets.push((reference.to_owned(), service.service.spec.name.clone()));
    }
    if targets.is_empty() {
        return Err(Failure::new("E0420", format!("service {reference} has no running containers"))
            .fix(format!("check its tasks: cluster service ps {reference}")));
    }
    let width = targets.iter().map(|(_, name)| name.len()).max().unwrap_or_default();
    let calls = targets.iter().map(|(reference, name)| run_in_task(client, reference, name, wanted.clone(), width));
    let mut highest = 0;
    let mut calls: FuturesUnordered<_> = calls.collect();
    while let Some(code) = calls.next().await {
        highest = highest.max(code?);
    }
    if highest == 0 { Ok(()) } else { Err(Failure::from_exit_code(highest)) }
}

/// Runs the command in one container. If it cannot be run, returns exit code 126, as Docker does,
/// so that the other containers are not affected.
async fn run_in_task(client: &Client, reference: &str, name: &str, wanted: What, width: usize) -> Result<u8, Failure> {
    let mut call = match RelayStream::open(client, reference, wanted).await {
        Ok(call) => call,
        Err(failure) => return Ok(report_task_failure(name, &failure)),
    };
    call.sender().close_input().await;
    let (mut output, mut errors) = (LineBuffer::default(), LineBuffer::default());
    let shown = |line: &[u8]| format!("{name:width$} | {}", sanitize(&String::from_utf8_lossy(line)));
    let print = |line: &[u8]| print::data(&format!("{}\n", shown(line)));
    let complain = |line: &[u8]| {
        print::raw_status(&shown(line));
        Ok(())
    };
    loop {
        match call.next().await {
            Ok(RelayMessage::Stdout(bytes)) => output.push(&bytes, print)?,
            Ok(RelayMessage::Stderr(bytes)) => errors.push(&bytes, complain)?,
            Ok(RelayMessage::OutputClosed) => {}
            Ok(RelayMessage::Exited(code)) => {
                output.finish(print)?;
                errors.finish(complain)?;
                return Ok(code);
            }
            Err(failure) => return Ok(report_task_failure(name, &failure)),
        }
    }
}

fn report_task_failure(name: &str, failure: &Failure) -> u8 {
    print::status(&format!("! {name}: {}", failure.what));
    126
}

/// Reassembles lines from chunks of output.
#[derive(Default)]
struct LineBuffer(Vec<u8>);

impl LineBuffer {
    fn push(&mut self, bytes: &[u8], print: impl Fn(&[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
        self.0.extend_from_slice(bytes);
        while let Some(end) = self.0.iter().position(|byte| *byte == b'\n') {
            let rest = self.0.split_off(end + 1);
            let line = std::mem::replace(&mut self.0, rest);
            print(&line[..end])?;
        }
        Ok(())
    }

    /// Prints the last line if it had no trailing newline.
    fn finish(self, print: impl Fn(&[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
        if self.0.is_empty() { Ok(()) } else { print(&self.0) }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn lines_are_reassembled_across_chunks() {
        let said = RefCell::new(Vec::new());
        let print = |line: &[u8]| {
            said.borrow_mut().push(String::from_utf8_lossy(line).into_owned());
            Ok(())
        };
        let mut lines = LineBuffer::default();
        for piece in ["o", "ne\ntw", "o\n\nthr", "ee"] {
            lines.push(piece.as_bytes(), print).unwrap();
        }
        lines.finish(print).unwrap();
        assert_eq!(*said.borrow(), ["one", "two", "", "three"]);
    }
}
