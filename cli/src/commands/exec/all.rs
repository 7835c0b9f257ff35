//! `exec --all`: runs a command concurrently in every running container of a service.

use cluster_api::pb;
use cluster_api::pb::errand::What;
use cluster_client::{Call, Client, Failure, Heard, ServiceView, TaskView};
use cluster_types::TaskState;
use futures::stream::{FuturesUnordered, StreamExt as _};

use crate::print;
use crate::render::plain::plain;

/// Runs the command in all containers and passes the highest exit code through.
pub(super) async fn run(client: &Client, reference: &str, wanted: What) -> Result<(), Failure> {
    let service: ServiceView = client.one(reference).await?;
    let request = pb::ListTasksRequest { service: service.service.id.to_string(), ..Default::default() };
    let mut tasks = client.tasks(request).await?;
    tasks.retain(|view| view.task.is_wanted() && view.task.status.state == TaskState::Running);
    if tasks.is_empty() {
        return Err(Failure::new("E0420", format!("service {reference} has no running containers"))
            .fix(format!("check its tasks: cluster service ps {reference}")));
    }
    let width = tasks.iter().map(|view| view.name().len()).max().unwrap_or_default();
    let calls = tasks.iter().map(|view| one(client, view, wanted.clone(), width));
    let mut highest = 0;
    let mut calls: FuturesUnordered<_> = calls.collect();
    while let Some(code) = calls.next().await {
        highest = highest.max(code?);
    }
    if highest == 0 { Ok(()) } else { Err(Failure::of_program(highest)) }
}

/// Runs the command in one container. If it cannot be run, returns exit code 126, as Docker does,
/// so that the other containers are not affected.
async fn one(client: &Client, view: &TaskView, wanted: What, width: usize) -> Result<u8, Failure> {
    let name = view.name();
    let mut call = match Call::open(client, &view.task.id.to_string(), wanted).await {
        Ok(call) => call,
        Err(failure) => return Ok(refused(&name, &failure)),
    };
    call.speaker().end().await;
    let (mut output, mut errors) = (Lines::default(), Lines::default());
    let shown = |line: &[u8]| format!("{name:width$} | {}", plain(&String::from_utf8_lossy(line)));
    let print = |line: &[u8]| print::data(&format!("{}\n", shown(line)));
    let complain = |line: &[u8]| {
        print::raw_words(&shown(line));
        Ok(())
    };
    loop {
        match call.next().await {
            Ok(Heard::Output(bytes)) => output.take(&bytes, print)?,
            Ok(Heard::Errors(bytes)) => errors.take(&bytes, complain)?,
            Ok(Heard::OutputEnds) => {}
            Ok(Heard::Exited(code)) => {
                output.end(print)?;
                errors.end(complain)?;
                return Ok(code);
            }
            Err(failure) => return Ok(refused(&name, &failure)),
        }
    }
}

fn refused(name: &str, failure: &Failure) -> u8 {
    print::words(&format!("! {name}: {}", failure.what));
    126
}

/// Reassembles lines from chunks of output.
#[derive(Default)]
struct Lines(Vec<u8>);

impl Lines {
    fn take(&mut self, bytes: &[u8], print: impl Fn(&[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
        self.0.extend_from_slice(bytes);
        while let Some(end) = self.0.iter().position(|byte| *byte == b'\n') {
            let rest = self.0.split_off(end + 1);
            let line = std::mem::replace(&mut self.0, rest);
            print(&line[..end])?;
        }
        Ok(())
    }

    /// Prints the last line if it had no trailing newline.
    fn end(self, print: impl Fn(&[u8]) -> Result<(), Failure>) -> Result<(), Failure> {
        if self.0.is_empty() { Ok(()) } else { print(&self.0) }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn lines_are_put_together_whatever_the_pieces() {
        let said = RefCell::new(Vec::new());
        let print = |line: &[u8]| {
            said.borrow_mut().push(String::from_utf8_lossy(line).into_owned());
            Ok(())
        };
        let mut lines = Lines::default();
        for piece in ["o", "ne\ntw", "o\n\nthr", "ee"] {
            lines.take(piece.as_bytes(), print).unwrap();
        }
        lines.end(print).unwrap();
        assert_eq!(*said.borrow(), ["one", "two", "", "three"]);
    }
}
