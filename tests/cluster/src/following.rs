//! Reads the output of a long-running command, such as `service logs --follow`, line by line.

use std::io::{BufRead, BufReader, read_to_string};
use std::process::Child;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use crate::Lab;

/// A running command. It is killed when this is dropped or its host stops.
pub struct StreamingCommand {
    process: Child,
    lines: Receiver<String>,
}

impl StreamingCommand {
    /// Starts the command on a host.
    #[must_use]
    pub fn begin(lab: &Lab, host: &str, words: &[&str]) -> Self {
        let mut process = lab.spawn(host, words);
        let lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        let (line, received) = mpsc::channel();
        thread::spawn(move || lines.map_while(Result::ok).for_each(|text| line.send(text).unwrap_or_default()));
        Self { process, lines: received }
    }

    /// Waits for the next line and returns it.
    #[must_use]
    pub fn next_line(&self) -> String {
        self.lines.recv_timeout(Duration::from_secs(30)).expect("a line")
    }

    /// Returns the lines received since the last call. Panics with the command's error output if it
    /// has exited.
    pub fn new_lines(&mut self) -> impl Iterator<Item = String> {
        if let Some(status) = self.process.try_wait().expect("the command's status") {
            panic!("the command exited with {status}: {:?}", self.process.stderr.take().map(read_to_string));
        }
        self.lines.try_iter()
    }
}

impl Drop for StreamingCommand {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
