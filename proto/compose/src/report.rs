//! Collects the errors and warnings of all passes, and enforces project-wide size limits.

use std::collections::BTreeSet;

use crate::node::Node;
use crate::problem::{Problem, Problems};
use crate::variables::{Fault, Filler, Lookup};

/// The diagnostics and counters shared by all passes.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) problems: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
    /// The number of errors omitted because there were too many.
    unsaid: usize,
    filler: Filler,
    unset: BTreeSet<String>,
    values: usize,
}

/// The maximum number of values in a project after expansion. A small file can expand to many,
/// through port ranges or `extends`.
const MOST_VALUES: usize = 500_000;
/// The maximum number of errors, and of warnings, that are reported.
const MOST_SAID: usize = 200;

impl Report {
    pub(crate) fn problem(&mut self, problem: Problem) {
        if self.problems.len() < MOST_SAID { self.problems.push(problem) } else { self.unsaid += 1 }
    }

    pub(crate) fn warning(&mut self, problem: Problem) {
        if self.warnings.len() < MOST_SAID {
            self.warnings.push(problem);
        }
    }

    /// Returns all errors, sorted.
    pub(crate) fn into_problems(self) -> Problems {
        let mut problems = Problems::sorted(self.problems);
        if self.unsaid > 0 {
            problems.0.push(Problem::new(format!("{} more errors are not shown", self.unsaid)));
        }
        problems
    }

    /// Counts the values that `node` expands to. Returns false if the limit is exceeded, which is
    /// reported once.
    pub(crate) fn spend(&mut self, count: usize, node: &Node) -> bool {
        let fitted = self.values <= MOST_VALUES;
        self.values = self.values.saturating_add(count);
        let fits = self.values <= MOST_VALUES;
        if fitted && !fits {
            self.problem(Problem::new(format!("the project has more than {MOST_VALUES} values")).at(node.at()));
        }
        fits
    }

    /// Returns whether an error was reported at or below `path`.
    pub(crate) fn has(&self, path: &str) -> bool {
        let within = |other: &str| other.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
        self.problems.iter().any(|problem| within(&problem.path))
    }

    /// Interpolates the variables in a string, reporting errors and unset variables.
    pub(crate) fn fill(&mut self, text: &str, node: &Node, lookup: Lookup<'_>, path: &str) -> Option<String> {
        let filled = self.filler.fill(text, lookup);
        for name in std::mem::take(&mut self.filler.unset) {
            if self.warnings.len() < MOST_SAID && self.unset.insert(name.clone()) {
                let warning = Problem::new(format!("the variable {name} is not set; using an empty string")).of(path);
                self.warning(warning.at(node.at().part(&name)).help("write $$ for a literal dollar sign".to_owned()));
            }
        }
        filled.map_err(|fault| self.problem(faulty(fault, node).of(path))).ok()
    }
}

fn faulty(fault: Fault, node: &Node) -> Problem {
    let place = node.at();
    match fault {
        Fault::Format(begin) => {
            let short: String = begin.chars().take(40).collect();
            let help = "use ${NAME} or ${NAME:-default}, or $$ for a literal dollar sign".to_owned();
            Problem::new(format!("invalid interpolation syntax: {short}")).at(place.part(&begin)).help(help)
        }
        Fault::Missing { name, reason } => Problem::new(format!("the required variable {name} has no value"))
            .at(place.part(&name))
            .help(Some(reason).filter(|reason| !reason.is_empty())),
        Fault::Limit => Problem::new("variable interpolation exceeds the size or nesting limit").at(place),
    }
}
