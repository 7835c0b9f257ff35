//! What is found on the way through the files: problems, and what their author should know.

use std::collections::BTreeSet;

use crate::node::Node;
use crate::problem::{Problem, Problems};
use crate::variables::{Fault, Filler, Lookup};

/// Collects what all passes find.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) problems: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
    /// How many problems are not among them, because nobody would read so many.
    unsaid: usize,
    filler: Filler,
    unset: BTreeSet<String>,
    values: usize,
}

/// The most values that a project may have. Each can be small and still stand for many: a range of ports, a service that others extend.
const MOST_VALUES: usize = 500_000;
/// The most problems, and the most warnings, that are said.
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

    /// All problems in order.
    pub(crate) fn into_problems(self) -> Problems {
        let mut problems = Problems::sorted(self.problems);
        if self.unsaid > 0 {
            problems.0.push(Problem::new(format!("{} more problems are not said", self.unsaid)));
        }
        problems
    }

    /// Counts values that come out of one. Says once when they are too many.
    pub(crate) fn spend(&mut self, count: usize, node: &Node) -> bool {
        let fitted = self.values <= MOST_VALUES;
        self.values = self.values.saturating_add(count);
        let fits = self.values <= MOST_VALUES;
        if fitted && !fits {
            self.problem(Problem::new(format!("the project has more than {MOST_VALUES} values")).at(node.at()));
        }
        fits
    }

    /// Whether something is wrong with a part of the project or with what is in it.
    pub(crate) fn has(&self, path: &str) -> bool {
        let within = |other: &str| other.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
        self.problems.iter().any(|problem| within(&problem.path))
    }

    /// Puts the values of variables into a text of a file.
    pub(crate) fn fill(&mut self, text: &str, node: &Node, lookup: Lookup<'_>, path: &str) -> Option<String> {
        let filled = self.filler.fill(text, lookup);
        for name in std::mem::take(&mut self.filler.unset) {
            if self.warnings.len() < MOST_SAID && self.unset.insert(name.clone()) {
                let warning = Problem::new(format!("the variable {name} is not set, so it is empty")).of(path);
                self.warning(warning.at(node.at().part(&name)).help("write $$ when a dollar is meant".to_owned()));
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
            let help = "a variable is ${NAME} or ${NAME:-default}; write $$ when a dollar is meant".to_owned();
            Problem::new(format!("{short} is no variable")).at(place.part(&begin)).help(help)
        }
        Fault::Missing { name, reason } => Problem::new(format!("the variable {name} needs a value"))
            .at(place.part(&name))
            .help(Some(reason).filter(|reason| !reason.is_empty())),
        Fault::Limit => Problem::new("the variables make too much text of this").at(place),
    }
}
