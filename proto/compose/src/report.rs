//! Collects the errors and warnings of all passes, and enforces project-wide size limits.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::inputs::Inputs;
use crate::interpolate::{InterpolationError, Interpolator, Lookup};
use crate::limits::{MAX_DEFAULT_DEPTH, MAX_DIAGNOSTICS, MAX_INTERPOLATED_BYTES, MAX_PROJECT_SIZE, Size};
use crate::node::Node;

/// The diagnostics and counters shared by all passes.
#[derive(Default)]
pub(crate) struct Report {
    /// The stored variables whose values are secret, so that only their placeholders are known.
    pub(crate) secret_names: BTreeSet<String>,
    pub(crate) inputs: Inputs,
    pub(crate) problems: Vec<Diagnostic>,
    pub(crate) warnings: Vec<Diagnostic>,
    /// The number of errors omitted because there were too many.
    unsaid: usize,
    filler: Interpolator,
    unset: BTreeSet<String>,
    /// The size of the project so far, after expansion.
    size: Size,
}

impl Report {
    pub(crate) fn error(&mut self, problem: Diagnostic) {
        if self.is_full() { self.unsaid += 1 } else { self.problems.push(problem) }
    }

    /// Returns whether further errors are only counted, so that no time should be spent on hints.
    pub(crate) fn is_full(&self) -> bool {
        self.problems.len() >= MAX_DIAGNOSTICS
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

    /// Adds `size`, which `node` expands to, to the project's total. Returns false if the total
    /// exceeds the limit. The error is reported only the first time.
    pub(crate) fn charge(&mut self, size: Size, node: &Node) -> bool {
        if self.is_too_large() {
            return false;
        }
        self.size = self.size + size;
        let Some(limit) = self.size.excess(MAX_PROJECT_SIZE) else { return true };
        self.problems.push(Diagnostic::new(format!("the project expands to more than {limit}")).at(node.location()));
        false
    }

    /// Returns whether the project has exceeded its size limit, in which case loading must stop.
    pub(crate) fn is_too_large(&self) -> bool {
        self.size.excess(MAX_PROJECT_SIZE).is_some()
    }

    /// Returns whether an error was reported at or below `path`.
    pub(crate) fn has_error_under(&self, path: &str) -> bool {
        let within = |other: &str| other.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
        self.problems.iter().any(|problem| within(&problem.path))
    }

    /// Interpolates the variables in a string, reporting errors and unset variables.
    pub(crate) fn interpolate(&mut self, text: &str, node: &Node, lookup: Lookup<'_>, path: &str) -> Option<String> {
        if self.filler.is_exhausted() {
            return None;
        }
        let unset = RefCell::new(BTreeSet::new());
        let noting = |name: &str| {
            let value = lookup(name);
            unset.borrow_mut().extend(value.is_none().then(|| name.to_owned()));
            value
        };
        let filled = self.filler.interpolate(text, &noting);
        self.inputs.note_unset(unset.into_inner(), filled.as_deref().unwrap_or_default());
        for name in std::mem::take(&mut self.filler.unset) {
            if self.warnings.len() < MAX_DIAGNOSTICS && self.unset.insert(name.clone()) {
                let warning = Diagnostic::new(format!("the variable {name} is not set; using an empty string")).with_path(path);
                self.warning(warning.at(node.location().narrow_to(&name)).help("write $$ for a literal dollar sign".to_owned()));
            }
        }
        if let Some(problem) = filled
            .as_deref()
            .ok()
            .filter(|filled| *filled != text)
            .and_then(|filled| crate::stored::misuse(&self.secret_names, filled, path))
        {
            self.error(problem.at(node.location()));
            return None;
        }
        filled.map_err(|fault| if self.is_full() { self.unsaid += 1 } else { self.error(to_diagnostic(fault, node).with_path(path)) }).ok()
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
        InterpolationError::TooDeep => {
            Diagnostic::new(format!("default values are nested more than {MAX_DEFAULT_DEPTH} levels deep")).at(place)
        }
        InterpolationError::TooLarge => {
            Diagnostic::new(format!("the project's variables expand to more than {} MiB of text", MAX_INTERPOLATED_BYTES >> 20)).at(place)
        }
    }
}
