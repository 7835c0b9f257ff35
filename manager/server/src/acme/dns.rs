//! Sets DNS challenge records through a program that the operator provides. It is called like
//! lego's exec provider, as `PROGRAM present|cleanup NAME VALUE`, and must exit once the record is
//! visible.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// The timeout of the program. Some DNS providers take minutes to publish a record.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(600);

/// A DNS challenge record that has been created.
pub(super) struct ChallengeRecord<'a> {
    program: &'a str,
    name: String,
    value: String,
}

impl<'a> ChallengeRecord<'a> {
    pub(super) async fn present(program: &'a str, host: &str, value: String) -> Result<Self, String> {
        let record = Self { program, name: format!("_acme-challenge.{}.", host.trim_start_matches("*.")), value };
        record.run("present").await.map(|()| record)
    }

    /// Removes the record. A failure is only logged, because a leftover record is harmless.
    pub(super) async fn clean_up(self) {
        if let Err(why) = self.run("cleanup").await {
            tracing::warn!(record = self.name, why, "failed to remove a DNS challenge record");
        }
    }

    /// Runs the program. Its output may contain credentials, so it goes to the daemon's log and not
    /// into the cluster state, which more users can read.
    async fn run(&self, verb: &str) -> Result<(), String> {
        let mut command = Command::new(self.program);
        command.args([verb, &self.name, &self.value]).stdin(Stdio::null()).kill_on_drop(true);
        let how = match tokio::time::timeout(PROGRAM_TIMEOUT, command.status()).await {
            Ok(Ok(status)) if status.success() => return Ok(()),
            Ok(Ok(status)) => format!("{status}; see the daemon's log for its output"),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it did not exit within {} s", PROGRAM_TIMEOUT.as_secs()),
        };
        Err(format!("`{} {verb}` failed on the leader's host: {how}", self.program))
    }
}
