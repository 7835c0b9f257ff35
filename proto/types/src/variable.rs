//! Stored variables: environment variables that the cluster keeps as secrets.
//!
//! A spec has a placeholder wherever a variable is used, and mounts the variable's secret in [`DIRECTORY`].
//! The node replaces the placeholders when it starts a process, so no spec and no file on a disk has a value.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::{ContainerSpec, FileKind, FileMount, Named};

/// The directory of a container in which its variables are mounted.
pub const DIRECTORY: &str = "/run/cluster-env/";
/// The label of a variable's secret that has the variable's name.
pub const NAME_LABEL: &str = "cluster.variable";
/// The label that has its stack. It is not the usual one, because no deploy may prune a variable.
pub const STACK_LABEL: &str = "cluster.variable.stack";
/// The label of a variable whose value is no secret, so that clients may read it.
pub const PLAIN_LABEL: &str = "cluster.variable.plain";
/// The maximum size of a value. Linux limits one entry of the environment to 128 KiB.
pub const MAX_VALUE_BYTES: usize = 64 << 10;
/// The maximum number of variables of a stack.
pub const MAX_VARIABLES: usize = 500;
/// The maximum length of a name.
pub const MAX_NAME_LENGTH: usize = 128;

const PLACEHOLDER_START: &str = "${stored:";

/// Returns whether a Compose file can refer to a variable with this name.
#[must_use]
pub fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_LENGTH).contains(&name.len())
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Returns the name of the secret that holds a variable.
#[must_use]
pub fn secret_name(stack: &str, name: &str) -> String {
    crate::compose::upload::object_name(stack, &format!("{name}.env"), "")
}

/// Returns the text that stands for a variable in a spec.
#[must_use]
pub fn placeholder(name: &str) -> String {
    format!("{PLACEHOLDER_START}{name}}}")
}

/// Returns the names of the variables whose placeholders are in a text.
pub fn names_in(text: &str) -> impl Iterator<Item = &str> {
    text.split(PLACEHOLDER_START).skip(1).filter_map(|rest| Some(rest.split_once('}')?.0)).filter(|name| is_name(name))
}

/// Replaces the placeholders of the variables in `values`. Values are not searched for placeholders.
#[must_use]
pub fn fill<'t>(text: &'t str, values: &BTreeMap<String, String>) -> Cow<'t, str> {
    let Some((start, rest)) = text.split_once(PLACEHOLDER_START) else { return Cow::Borrowed(text) };
    let mut filled = start.to_owned();
    for part in rest.split(PLACEHOLDER_START) {
        match part.split_once('}').and_then(|(name, after)| Some((values.get(name)?, after))) {
            Some((value, after)) => filled.extend([value.as_str(), after]),
            None => filled.extend([PLACEHOLDER_START, part]),
        }
    }
    Cow::Owned(filled)
}

impl FileMount {
    /// Creates the mount of a stack's variable.
    #[must_use]
    pub fn of_variable(stack: &str, name: &str) -> Self {
        Self { mode: 0o400, ..Self::newest(FileKind::Secret, &secret_name(stack, name), &format!("{DIRECTORY}{name}")) }
    }

    /// Returns the name of the variable that the mount provides, if any.
    #[must_use]
    pub fn variable(&self) -> Option<&str> {
        self.target.strip_prefix(DIRECTORY).filter(|name| is_name(name))
    }
}

impl ContainerSpec {
    /// Returns whether the container uses a stored variable.
    #[must_use]
    pub fn has_variables(&self) -> bool {
        self.values.iter().any(|mount| mount.variable().is_some())
    }
}

impl Named {
    /// Returns the stack and the name of the variable that this object holds, if any.
    #[must_use]
    pub fn variable(&self) -> Option<(&str, &str)> {
        self.content.values().filter(|file| file.kind == FileKind::Secret)?;
        let (stack, name) = (self.labels.get(STACK_LABEL)?, self.labels.get(NAME_LABEL)?);
        (self.name == secret_name(stack, name)).then_some((stack, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_placeholders_are_replaced_and_values_stay_text() {
        let values = [("A", "${stored:B}"), ("B", "b}")].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let text = "x=${stored:A}:${stored:B}${stored:C}${stored:";
        assert_eq!(fill(text, &values), "x=${stored:B}:b}${stored:C}${stored:");
        assert_eq!(Vec::from_iter(names_in(text)), ["A", "B", "C"]);
    }

    #[test]
    fn similar_and_long_names_have_different_valid_secrets() {
        let long = "N".repeat(MAX_NAME_LENGTH - 1);
        let names = ["A", "A_", "_A", &format!("{long}1"), &format!("1{long}")].map(|name| secret_name("shop", name));
        assert_eq!(std::collections::BTreeSet::from_iter(&names).len(), names.len());
        assert!(names.iter().all(|name| name.len() <= crate::limits::MAX_NAME_LENGTH));
    }
}
