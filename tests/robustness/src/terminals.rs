//! Runs the operator's commands in the background, so that faults and other commands can meet them.

use std::fs;
use std::path::PathBuf;
use std::process::Child;

use cluster_lab::{CommandOutput, binary};

use crate::hosts::{Host, Hosts};

/// The limit for the commands that accept one. It is longer than the stack's progress deadline.
const TIMEOUT: &str = "60s";

pub(crate) struct Command {
    /// The label of the step that has started it.
    pub(crate) label: String,
    pub(crate) host: Host,
    pub(crate) line: String,
    child: Child,
    output: PathBuf,
}

#[derive(Default)]
pub(crate) struct Terminals {
    pub(crate) running: Vec<Command>,
    started: usize,
}

impl Terminals {
    /// Starts `cluster` in the project's directory on a manager. Nothing kills the command.
    pub(crate) fn start(&mut self, hosts: &mut Hosts, label: &str, words: &str) {
        self.started += 1;
        // The first host is usually the leader, and a command should outlive the loss of the leader.
        let host = hosts.managers.iter().copied().rfind(|host| !hosts.is_faulty(host)).expect("there is one fault at a time");
        let directory = hosts.lab.directory();
        let output = directory.join(format!("command-{}.log", self.started));
        let command = format!("CLUSTER_TIMEOUT={TIMEOUT} exec '{}' {words}", binary().display());
        let script = format!("cd {}/app && {command} </dev/null >{} 2>&1", directory.display(), output.display());
        let (child, line) = (hosts.lab.spawn_program(host, "sh", &["-c", &script]), format!("cluster {words}"));
        hosts.transcript.push(format!("{host}$ {line} &"));
        self.running.push(Command { label: label.to_owned(), host, line, child, output });
    }

    /// Returns the label and the exit code of each command that has ended, and notes it in the transcript.
    pub(crate) fn reap(&mut self, hosts: &mut Hosts) -> Vec<(String, i32)> {
        let mut ended = Vec::new();
        self.running.retain_mut(|command| {
            let Ok(Some(status)) = command.child.try_wait() else { return true };
            // Only a power cut ends a command with a signal.
            let (code, err) = (status.code().unwrap_or(137), fs::read_to_string(&command.output).unwrap_or_default());
            hosts.note(command.host, &command.line, &CommandOutput { code, out: String::new(), err });
            ended.push((command.label.clone(), code));
            false
        });
        ended
    }
}

impl Drop for Command {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
