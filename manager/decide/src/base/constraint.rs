//! Evaluates placement constraints and platforms against a node. Parsing is in `cluster-types`.
//! Called by `enforce`, `orchestrate`, `rollout` and `schedule`.

use std::borrow::Cow;

use cluster_types::constraint::ConstraintKey;
use cluster_types::{Constraint, Node, Placement, Platform};

/// Returns the first constraint that a node does not satisfy.
#[must_use]
pub fn unmet<'a>(node: &Node, constraints: &'a [Constraint]) -> Option<&'a Constraint> {
    constraints.iter().find(|constraint| !holds(node, constraint))
}

/// Returns whether a node satisfies a constraint. As in Swarm, if the node lacks the label, `==` is
/// false and `!=` is true.
#[must_use]
pub fn holds(node: &Node, constraint: &Constraint) -> bool {
    let wanted = constraint.value.as_str();
    let equal = match &constraint.key {
        ConstraintKey::Id => node.id.to_string().eq_ignore_ascii_case(wanted),
        ConstraintKey::Hostname => node.description.hostname.eq_ignore_ascii_case(wanted),
        ConstraintKey::Role => node.spec.role.as_str().eq_ignore_ascii_case(wanted),
        ConstraintKey::Os => node.description.platform.os.eq_ignore_ascii_case(wanted),
        ConstraintKey::Arch => architecture(&node.description.platform.arch) == architecture(wanted),
        ConstraintKey::Label(label) => node.spec.labels.get(label).is_some_and(|value| value.eq_ignore_ascii_case(wanted)),
    };
    equal == constraint.equal
}

/// Returns a node's normalized value for a key, for grouping nodes. A missing label yields an empty
/// string.
#[must_use]
pub fn value<'a>(node: &'a Node, key: &ConstraintKey) -> Cow<'a, str> {
    match key {
        ConstraintKey::Id => Cow::Owned(node.id.to_string()),
        ConstraintKey::Hostname => lower(&node.description.hostname),
        ConstraintKey::Role => Cow::Borrowed(node.spec.role.as_str()),
        ConstraintKey::Os => lower(&node.description.platform.os),
        ConstraintKey::Arch => architecture(&node.description.platform.arch),
        ConstraintKey::Label(label) => node.spec.labels.get(label).map(|value| lower(value)).unwrap_or_default(),
    }
}

/// Returns whether a node matches one of the platforms. An empty list, OS or architecture matches
/// anything.
#[must_use]
pub fn runs_on(node: &Node, platforms: &[Platform]) -> bool {
    let has = &node.description.platform;
    let fits = |wanted: &Platform| {
        (wanted.os.is_empty() || wanted.os.eq_ignore_ascii_case(&has.os))
            && (wanted.arch.is_empty() || architecture(&wanted.arch) == architecture(&has.arch))
    };
    platforms.is_empty() || platforms.iter().any(fits)
}

/// Returns whether both the service spec and the image allow a node's platform.
#[must_use]
pub fn fits_platform(node: &Node, placement: &Placement) -> bool {
    runs_on(node, &placement.platforms) && runs_on(node, &placement.image_platforms)
}

/// Returns whether a node satisfies the constraints and platforms, regardless of what else runs on
/// it.
#[must_use]
pub fn is_eligible(node: &Node, placement: &Placement) -> bool {
    unmet(node, &placement.constraints).is_none() && fits_platform(node, placement)
}

/// Normalizes an architecture to its Go name, such as `x86_64` to `amd64` and `aarch64` to `arm64`.
fn architecture(name: &str) -> Cow<'_, str> {
    let name = lower(name);
    match &*name {
        "x86_64" => Cow::Borrowed("amd64"),
        "aarch64" => Cow::Borrowed("arm64"),
        "x86" => Cow::Borrowed("386"),
        "powerpc64" => Cow::Borrowed("ppc64le"),
        _ => name,
    }
}

/// Converts to lower case. Does not allocate if the text is already in lower case, which is the
/// common case.
fn lower(word: &str) -> Cow<'_, str> {
    if word.bytes().any(|byte| byte.is_ascii_uppercase()) { Cow::Owned(word.to_ascii_lowercase()) } else { Cow::Borrowed(word) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed;

    fn meets(node: &Node, constraint: &str) -> bool {
        unmet(node, &[constraint.parse().unwrap()]).is_none()
    }

    #[test]
    fn each_constraint_key_matches_its_node_attribute() {
        let mut node = testbed::node(1);
        node.description.hostname = "Alpha".into();
        node.description.platform.os = "linux".into();
        node.description.platform.arch = "x86_64".into();
        node.spec.labels.insert("zone".into(), "A".into());
        for yes in
            ["node.hostname==alpha", "node.role==worker", "node.platform.os==Linux", "node.platform.arch==amd64", "node.labels.zone==a"]
        {
            assert!(meets(&node, yes), "{yes}");
            assert!(!meets(&node, &yes.replace("==", "!=")), "not {yes}");
        }
        assert!(meets(&node, &format!("node.id=={}", node.id)));
    }

    #[test]
    fn platform_matching_accepts_architecture_aliases() {
        let mut node = testbed::node(1);
        let platform = |os: &str, arch: &str| Platform { os: os.to_owned(), arch: arch.to_owned() };
        node.description.platform = platform("linux", "x86_64");
        assert!(runs_on(&node, &[]) && runs_on(&node, &[platform("Linux", "amd64")]) && runs_on(&node, &[platform("linux", "")]));
        assert!(!runs_on(&node, &[platform("linux", "arm64")]) && !runs_on(&node, &[platform("windows", "amd64")]));
        assert!(runs_on(&node, &[platform("linux", "aarch64"), platform("linux", "x86_64")]));
        node.description.platform = Platform::default();
        assert!(!runs_on(&node, &[platform("linux", "amd64")]), "the node has not reported its platform");
    }

    #[test]
    fn a_missing_label_fails_equality_and_satisfies_inequality() {
        let node = testbed::node(1);
        assert!(!meets(&node, "node.labels.zone==a"));
        assert!(meets(&node, "node.labels.zone!=a"));
    }

    #[test]
    fn the_first_unmet_constraint_is_named() {
        let node = testbed::node(1);
        let constraints = ["node.role==worker", "node.labels.disk==ssd", "node.role==manager"].map(|text| text.parse().unwrap());
        assert_eq!(unmet(&node, &constraints).map(ToString::to_string).as_deref(), Some("node.labels.disk == ssd"));
    }
}
