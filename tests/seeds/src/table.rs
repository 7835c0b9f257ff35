//! The summary table of many seeds.

use std::fmt;

use crate::report::Report;

/// A named counter, with the function that aggregates it across seeds.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    word: &'static str,
    number: u64,
    join: fn(u64, u64) -> u64,
    unit: u64,
}

impl Row {
    /// Creates a counter that is summed across seeds.
    #[must_use]
    pub fn sum(word: &'static str, number: u64) -> Self {
        Self { word, number, join: std::ops::Add::add, unit: 1 }
    }

    /// Creates a counter whose maximum across seeds is reported.
    #[must_use]
    pub fn maximum(word: &'static str, number: u64) -> Self {
        Self { join: Ord::max, ..Self::sum(word, number) }
    }

    /// Divides the counter by `unit` when it is printed.
    #[must_use]
    pub fn per(self, unit: u64) -> Self {
        Self { unit, ..self }
    }

    /// Creates one row for each fault class, in order.
    #[must_use]
    pub fn faults(words: &[&'static str], fired: &[u64]) -> Vec<Self> {
        words.iter().zip(fired).map(|(word, fired)| Self::sum(word, *fired)).collect()
    }
}

/// The aggregated counters and failures of many seeds.
#[derive(Debug, Default)]
pub(crate) struct Table {
    seeds: u64,
    rows: Vec<Row>,
    faults: Vec<Row>,
    /// The reports that have a violation.
    pub(crate) failed: Vec<Report>,
}

impl Table {
    /// Adds the report of one seed.
    pub(crate) fn add(&mut self, report: Report) {
        self.seeds += 1;
        merge_rows(&mut self.rows, &report.rows);
        merge_rows(&mut self.faults, &report.faults);
        if report.violation.is_some() {
            self.failed.push(report);
            self.failed.sort_by_key(|report| report.seed);
        }
    }

    /// Returns the fault classes that never took effect.
    pub(crate) fn unfired_faults(&self) -> Vec<&'static str> {
        self.faults.iter().filter(|row| row.number == 0).map(|row| row.word).collect()
    }
}

fn merge_rows(all: &mut Vec<Row>, rows: &[Row]) {
    if all.is_empty() {
        return all.extend(rows);
    }
    for (all, row) in all.iter_mut().zip(rows) {
        all.number = (all.join)(all.number, row.number);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<24}{:>12}", "seeds", self.seeds)?;
        for row in self.rows.iter().chain(&self.faults) {
            writeln!(f, "{:<24}{:>12}", row.word, row.number / row.unit)?;
        }
        write!(f, "{:<24}{:>12}", "violations", self.failed.len())
    }
}
