//! Checks that the views of the database's service agree with each other and with its client.

use crate::causes::{Causes, problems};
use crate::data::run::Run;
use crate::invariant::Violation;

const SERVICE: &str = "app-db";

impl Run {
    /// Returns `None` if the managers do not respond, or if the operator has stopped or removed the service.
    fn causes(&self) -> Option<Causes> {
        let list = |words: &str| self.hosts.list(self.hosts.manager(), words);
        let row = list("service ls")?.into_iter().find(|row| row["Name"] == SERVICE && row["Health"] != "stopped")?;
        let (status, why) = (list("status")?.pop()?, list(&format!("why {SERVICE}"))?.pop()?);
        Some(Causes::read(problems(&status)?, &row, &why))
    }

    pub(crate) fn compare_views(&mut self) -> Option<Violation> {
        let (causes, is_served, now) = (self.causes(), !self.write_once().is_empty(), self.client.now());
        if is_served || causes.is_none() {
            self.failing_since = None;
        } else {
            self.failing_since.get_or_insert(now);
        }
        let (causes, outage) = (causes?, now - self.failing_since.unwrap_or(now));
        self.hosts.transcript.push(format!("   outage: {} s, {causes:?}", outage.as_secs()));
        causes.check(outage)
    }
}
