//! Compares the causes that `status`, `service ls` and `why` give for a service.

use std::time::Duration;

use serde_json::Value;

use crate::hosts::text;
use crate::invariant::{Invariant, Violation};

/// For how long clients may fail before a problem must name their service.
pub(crate) const MAX_SILENT_OUTAGE: Duration = Duration::from_secs(60);

/// The causes that the commands give for a service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Causes {
    /// Those of the problems in `status`.
    pub(crate) status: Vec<String>,
    /// That in `service ls`, which is empty unless there is a problem.
    pub(crate) list: String,
    pub(crate) why: String,
}

/// Returns the problems in the output of `status`, or `None` if it has nothing from the managers.
pub(crate) fn problems(status: &Value) -> Option<&[Value]> {
    Some(status["Cluster"].as_object()?.get("Problems").and_then(Value::as_array).map_or(&[], Vec::as_slice))
}

impl Causes {
    /// Reads the causes for the service in a row of `service ls`.
    pub(crate) fn read(problems: &[Value], row: &Value, why: &Value) -> Self {
        let name = text(row, "Name");
        let status = problems.iter().map(|problem| text(&problem["Affected"], &name)).filter(|cause| !cause.is_empty()).collect();
        let list = if text(row, "Problem").is_empty() { String::new() } else { text(row, "Cause") };
        Self { status, list, why: text(why, "Cause") }
    }

    pub(crate) fn have_problem(&self) -> bool {
        !self.status.is_empty() || !self.list.is_empty()
    }

    pub(crate) fn disagree(&self) -> bool {
        self.have_problem() && (self.list != self.why || !self.status.contains(&self.why))
    }

    pub(crate) fn check(&self, outage: Duration) -> Option<Violation> {
        let invariant = match self.have_problem() {
            false => (outage > MAX_SILENT_OUTAGE).then_some(Invariant::OutageIsReported),
            true => self.disagree().then_some(Invariant::ViewsAgree),
        };
        Some(Violation { invariant: invariant?, details: format!("{self:?}, {} s after the last response", outage.as_secs()) })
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
