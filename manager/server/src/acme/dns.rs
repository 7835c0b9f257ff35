//! Records in DNS, set by a program of the operator's. It is called as lego calls its own, `PROGRAM present|cleanup NAME VALUE`, and ends when the
//! record can be seen.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// Some providers take minutes to show a record.
const PATIENCE: Duration = Duration::from_secs(600);

/// A record that is set.
pub(super) struct Record<'a> {
    program: &'a str,
    name: String,
    value: String,
}

impl<'a> Record<'a> {
    pub(super) async fn present(program: &'a str, host: &str, value: String) -> Result<Self, String> {
        let record = Self { program, name: format!("_acme-challenge.{}.", host.trim_start_matches("*.")), value };
        record.run("present").await.map(|()| record)
    }

    /// A record that stays does no harm.
    pub(super) async fn clean_up(self) {
        if let Err(why) = self.run("cleanup").await {
            tracing::warn!(record = self.name, why, "a record stays in DNS");
        }
    }

    /// What it prints may hold its keys: that goes to the daemon's log, and not to all who may read the cluster's state.
    async fn run(&self, verb: &str) -> Result<(), String> {
        let mut command = Command::new(self.program);
        command.args([verb, &self.name, &self.value]).stdin(Stdio::null()).kill_on_drop(true);
        let how = match tokio::time::timeout(PATIENCE, command.status()).await {
            Ok(Ok(status)) if status.success() => return Ok(()),
            Ok(Ok(status)) => format!("{status}; the daemon's log has its words"),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it did not end within {} s", PATIENCE.as_secs()),
        };
        Err(format!("`{} {verb}` failed on the leader's host: {how}", self.program))
    }
}
