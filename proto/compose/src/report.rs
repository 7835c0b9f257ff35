//! Collects the errors and warnings of all passes, and enforces project-wide size limits.

use std::collections::BTreeSet;

use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::interpolate::{InterpolationError, Interpolator, Lookup};
use crate::node::Node;

/// The diagnostics and counters shared by all passes.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) problems: Vec<Diagnostic>,
    pub(crate) warnings: Vec<Diagnostic>,
    /// The number of errors omitted because there were too many.
    unsaid: usize,
    filler: Interpolator,
    unset: BTreeSet<String>,
    values: usize,
}

/// The maximum number of values in a project after expansion. Even a small file can expand to many
/// values through port ranges or `extends`.
const MAX_PROJECT_VALUES: usize = 500_000;
/// The maximum number of errors, and of warnings, that are reported.
const MAX_DIAGNOSTICS: usize = 200;

impl Report {
    pub(crate) fn error(&mut self, problem: Diagnostic) {
        if self.problems.len() < MAX_DIAGNOSTICS { self.problems.push(problem) } else { self.unsaid += 1 }
    }

    pub(crate) fn warning(&mut self, problem: Diagnostic) {
        if self.warnings.len() < MAX_DIAGNOSTICS {
            self.warnings.push(problem);
        }
    }

    /// Returns all errors, sorted.
    pub(crate) fn into_errors(self) -> Diagnostics {
        let mut problems = Diagnostics::sorted(self.problems);
        if self.unsaid > 0 {
            problems.0.push(Diagnostic::new(format!("{} more errors are not shown", self.unsaid)));
        }
        problems
    }

    /// Adds `count`, the number of values that `node` expands to, to the project's total. Returns
    /// false if the total exceeds the limit. The error is reported only the first time.
    pub(crate) fn charge_values(&mut self, count: usize, node: &Node) -> bool {
        let fitted = self.values <= MAX_PROJECT_VALUES;
        self.values = self.values.saturating_add(count);
        let fits = self.values <= MAX_PROJECT_VALUES;
        if fitted && !fits {
            self.error(Diagnostic::new(format!("the project has more than {MAX_PROJECT_VALUES} YAML values")).at(node.location()));
        }
        fits
    }

    /// Returns whether an error was reported at or below `path`.
    pub(crate) fn has_error_under(&self, path: &str) -> bool {
        let within = |other: &str| other.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
        self.problems.iter().any(|problem| within(&problem.path))
    }

    /// Interpolates the variables in a string, reporting errors and unset variables.
    pub(crate) fn interpolate(&mut self, text: &str, node: &Node, lookup: Lookup<'_>, path: &str) -> Option<String> {
        let filled = self.filler.interpolate(text, lookup);
        for name in std::mem::take(&mut self.filler.unset) {
            if self.warnings.len() < MAX_DIAGNOSTICS && self.unset.insert(name.clone()) {
                let warning = Diagnostic::new(format!("the variable {name} is not set; using an empty string")).with_path(path);
                self.warning(warning.at(node.location().narrow_to(&name)).help("write $$ for a literal dollar sign".to_owned()));
            }
        }
        filled.map_err(|fault| self.error(to_diagnostic(fault, node).with_path(path))).ok()
    }
}

fn to_diagnostic(fault: InterpolationError, node: &Node) -> Diagnostic {
    let place = node.location();
    match fault {
        InterpolationError::Syntax(begin) => {
            let short: String = begin.chars().take(40).collect();
            let help = "use ${NAME} or ${NAME:-default}, or $$ for a literal dollar sign".to_owned();
            Diagnostic::new(format!("invalid interpolation syntax: {short}")).at(place.narrow_to(&begin)).help(help)
        }
        InterpolationError::Missing { name, reason } => Diagnostic::new(format!("the required variable {name} has no value"))
            .at(place.narrow_to(&name))
            .help(Some(reason).filter(|reason| !reason.is_empty())),
        InterpolationError::Limit => Diagnostic::new("variable interpolation exceeds the size or nesting limit").at(place),
    }
}
