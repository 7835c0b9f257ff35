//! Stacks: groups of objects that are deployed together. A stack is not an object itself; it
//! consists of all objects that carry its label.

use std::collections::BTreeMap;

/// The label that holds the stack name. Docker's tools use the same label.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Returns the stack that an object with these labels belongs to.
#[must_use]
pub fn stack_of(labels: &BTreeMap<String, String>) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str)
}
