//! A Compose project directory in which tests run commands.

use std::fs;
use std::path::{Path, PathBuf};

use crate::lab::{CommandOutput, Lab, binary};

/// A project directory that all hosts of a lab can read.
pub struct Project(PathBuf);

impl Project {
    /// Returns an empty project in a directory with the given name.
    #[must_use]
    pub fn new(lab: &Lab, name: &str) -> Self {
        Self(lab.directory().join(name))
    }

    /// Writes a file of the project.
    pub fn write(&self, name: &str, text: &str) {
        let path = self.0.join(name);
        path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, text)).expect("a file of the project");
    }

    /// Returns the project's directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Runs `cluster` with these arguments in the project's directory.
    #[must_use]
    pub fn try_run(&self, lab: &Lab, host: &str, arguments: &str) -> CommandOutput {
        lab.shell(host, &format!("cd {} && {} {arguments} </dev/null", self.0.display(), binary().display()))
    }

    /// Like [`Project::try_run`], but the command must succeed.
    #[expect(clippy::must_use_candidate, reason = "many callers only need the command to succeed")]
    pub fn run_ok(&self, lab: &Lab, host: &str, arguments: &str) -> CommandOutput {
        let answer = self.try_run(lab, host, arguments);
        assert_eq!(answer.code, 0, "{arguments}: {answer:?}\n{}", lab.logs());
        answer
    }
}
