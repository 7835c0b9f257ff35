//! Counts what the runs have exercised, because a check that never applied proves nothing.

use std::collections::BTreeMap;

/// How often each event has happened in one run.
#[derive(Debug, Default)]
pub(crate) struct Tally(BTreeMap<String, usize>);

impl Tally {
    pub(crate) fn add(&mut self, event: impl Into<String>) {
        *self.0.entry(event.into()).or_default() += 1;
    }

    pub(crate) fn count(&self, event: &str) -> usize {
        self.0.get(event).copied().unwrap_or_default()
    }
}

/// Returns a table with each event's total and the number of runs that had it, or nothing if there are no events.
pub(crate) fn summary(runs: &[Tally]) -> String {
    let mut rows: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (event, count) in runs.iter().flat_map(|run| &run.0) {
        let (times, seeds) = rows.entry(event).or_default();
        (*times, *seeds) = (*times + count, *seeds + 1);
    }
    let heading = (!rows.is_empty()).then(|| "Times  Seeds  Event\n".to_owned());
    heading.into_iter().chain(rows.iter().map(|(event, (times, seeds))| format!("{times:5}  {seeds:5}  {event}\n"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_counts_events_and_the_runs_that_had_them() {
        let mut runs = [Tally::default(), Tally::default()];
        assert_eq!(summary(&runs), "");
        [(0, "drain"), (0, "drain"), (1, "drain"), (1, "deploy")].into_iter().for_each(|(run, event)| runs[run].add(event));
        assert_eq!(summary(&runs), "Times  Seeds  Event\n    1      1  deploy\n    3      2  drain\n");
    }
}
