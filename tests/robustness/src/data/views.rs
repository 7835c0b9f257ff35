//! Checks that the views of the database's service agree with each other and with its client.

use std::time::Duration;

use serde_json::Value;

use crate::data::model::{Invariant, Violation};
use crate::data::observe::text;
use crate::data::run::Run;

const SERVICE: &str = "app-db";
/// For how long the client may fail before a problem must name the service.
const MAX_SILENT_OUTAGE: Duration = Duration::from_secs(60);

/// The causes that the commands give for the service.
#[derive(Debug)]
struct Causes {
    /// Those of the problems in `status`.
    status: Vec<String>,
    /// That in `service ls`, which is empty unless there is a problem.
    list: String,
    why: String,
}

impl Causes {
    fn check(&self, outage: Duration) -> Option<Violation> {
        let invariant = match (self.status.is_empty(), self.list.is_empty()) {
            (true, true) => (outage > MAX_SILENT_OUTAGE).then_some(Invariant::OutageIsReported),
            _ => (self.list != self.why || !self.status.contains(&self.why)).then_some(Invariant::ViewsAgree),
        };
        Some(Violation { invariant: invariant?, details: format!("{self:?}, {} s after the last response", outage.as_secs()) })
    }
}

impl Run {
    /// Returns `None` if the managers do not respond, or if the operator has stopped or removed the service.
    fn causes(&self) -> Option<Causes> {
        let list = |words: &str| self.hosts.list(self.manager(), words);
        let row = list("service ls")?.into_iter().find(|row| row["Name"] == SERVICE && row["Health"] != "stopped")?;
        let (status, why) = (list("status")?.pop()?, list(&format!("why {SERVICE}"))?.pop()?);
        let problems = status["Cluster"].as_object()?.get("Problems").and_then(Value::as_array).into_iter().flatten();
        let status = problems.map(|problem| text(&problem["Affected"], SERVICE)).filter(|cause| !cause.is_empty()).collect();
        let list = if text(&row, "Problem").is_empty() { String::new() } else { text(&row, "Cause") };
        Some(Causes { status, list, why: text(&why, "Cause") })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_outage_needs_a_cause_that_all_views_share() {
        for (status, list, why, seconds, expected) in [
            (None, "", "starting", 59, None),
            (None, "", "healthy", 61, Some(Invariant::OutageIsReported)),
            (Some("crashing"), "crashing", "crashing", 61, None),
            (Some("crashing"), "", "crashing", 0, Some(Invariant::ViewsAgree)),
            (Some("exited"), "crashing", "crashing", 0, Some(Invariant::ViewsAgree)),
            (None, "crashing", "crashing", 0, Some(Invariant::ViewsAgree)),
        ] {
            let causes = Causes { status: Vec::from_iter(status.map(String::from)), list: list.to_owned(), why: why.to_owned() };
            assert_eq!(causes.check(Duration::from_secs(seconds)).map(|violation| violation.invariant), expected, "{causes:?}");
        }
    }
}
