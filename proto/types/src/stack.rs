//! Stacks: groups of objects that are deployed together. A stack is not an object itself; it
//! consists of all objects that carry its label.

use std::collections::BTreeMap;

/// The label that holds the number of the deploy that last changed a service. The number is the log
/// index on which the deploy's plan was based.
pub const DEPLOY_LABEL: &str = "cluster.stack.deploy";

/// Returns the number of the last deploy that changed a service.
#[must_use]
pub fn deploy_number(spec: &crate::ServiceSpec) -> Option<u64> {
    spec.labels.get(DEPLOY_LABEL)?.parse().ok()
}

/// The label that holds the stack name. Docker's tools use the same label.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Returns the stack that an object with these labels belongs to.
#[must_use]
pub fn stack_of(labels: &BTreeMap<String, String>) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str)
}

/// The label that marks a network, secret or config that is no longer in its stack's Compose files.
/// The managers remove such an object once nothing uses it.
pub const OBSOLETE_LABEL: &str = "cluster.stack.obsolete";

/// If these labels mark an object as obsolete and waiting to be removed, returns the stack that the
/// object belonged to.
#[must_use]
pub fn obsolete_in(labels: &BTreeMap<String, String>) -> Option<&str> {
    stack_of(labels).filter(|_| labels.contains_key(OBSOLETE_LABEL))
}

/// The label of a one-off container and its job. It holds the name of the service that they were
/// derived from. The node runs the command of such a container only once a client has attached.
pub const ONE_OFF_LABEL: &str = "cluster.one-off";

/// The label of a one-off job that names the stack from which it was started.
pub const ONE_OFF_STACK_LABEL: &str = "cluster.one-off.stack";

/// Returns whether a pattern matches a stack. A pattern is a name, or the start of one followed by `*`.
#[must_use]
pub fn matches_pattern(pattern: &str, stack: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == stack, |start| stack.starts_with(start))
}

/// Checks a pattern for stacks.
///
/// # Errors
/// Returns what is wrong with it.
pub fn check_pattern(pattern: &str) -> Result<(), String> {
    let start = pattern.strip_suffix('*').unwrap_or(pattern);
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    if (1..=crate::limits::MAX_NAME_LENGTH).contains(&start.len()) && start.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "`{:.70}` is not a stack or a pattern: use a name such as staging, or its start and *, such as pr-*",
        pattern.escape_debug().to_string()
    ))
}
