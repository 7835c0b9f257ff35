//! Runs a command in a pseudo-terminal, for tests of interactive use.

use std::io::{Read as _, Write as _};
use std::process::{Child, ChildStdin, ChildStdout};

use crate::{Lab, binary};

/// A command that is running in a terminal.
pub struct Terminal {
    keys: ChildStdin,
    screen: ChildStdout,
    command: Child,
}

impl Terminal {
    /// Starts `cluster` with these arguments on a host.
    #[must_use]
    pub fn begin(lab: &Lab, host: &str, words: &str) -> Self {
        let mut command = lab.spawn_program(host, "script", &["-qefc", &format!("{} {words}", binary().display()), "/dev/null"]);
        let (keys, screen) = (command.stdin.take().expect("a pipe"), command.stdout.take().expect("a pipe"));
        Self { keys, screen, command }
    }

    /// Types some keys.
    pub fn send_keys(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("the terminal accepts input");
    }

    /// Reads the output until `words` appears.
    pub fn wait_for_text(&mut self, words: &str) {
        let (mut seen, mut byte) = (Vec::new(), [0]);
        while !seen.ends_with(words.as_bytes()) {
            let count = self.screen.read(&mut byte).expect("the terminal's output");
            assert!(count > 0, "{words:?} never appeared: {}", String::from_utf8_lossy(&seen));
            seen.push(byte[0]);
        }
    }

    /// Waits for the command to exit and returns its exit code.
    #[must_use]
    pub fn code(mut self) -> Option<i32> {
        self.command.wait().expect("the exit status").code()
    }
}
