//! Validates placement constraints, preferences, affinities, platforms and generic resources.

use cluster_types::constraint::ConstraintKey;
use cluster_types::{Affinity, AffinityTarget, Constraint, GenericRequests, Placement, Platform, limits};

use super::Problems;
use super::syntax::{self, Quoted};

pub(super) fn check(problems: &mut Problems, placement: &Placement) {
    problems.each("constraints", &placement.constraints, constraint);
    check_count(problems, "preferences", placement.preferences.len());
    problems.each("preferences", &placement.preferences, |problems, key| preference(problems, key));
    if let Some(twice) = repeated(&placement.preferences) {
        problems.add("preferences", format!("{} is specified twice: spread over each label only once", Quoted(twice)));
    }
    check_count(problems, "affinities", placement.affinities.len());
    problems.each("affinities", &placement.affinities, affinity);
    check_count(problems, "platforms", placement.platforms.len());
    problems.each("platforms", &placement.platforms, platform);
}

/// Validates the generic resources that a task requests.
pub(super) fn generic(problems: &mut Problems, needs: &GenericRequests) {
    check_count(problems, "generic", needs.len());
    for (kind, count) in needs {
        let field = format!("generic[{}]", Quoted(kind));
        if !syntax::is_generic_kind(kind) {
            problems.add(&field, "is not a valid resource kind: use 1 to 63 letters, digits and - _ . /");
        }
        if !(1..=limits::MAX_GENERIC_COUNT).contains(count) {
            problems.add(&field, format!("{count} is out of range: must be from 1 to {}", limits::MAX_GENERIC_COUNT));
        }
    }
}

fn check_count(problems: &mut Problems, field: &str, count: usize) {
    if count > limits::MAX_PLACEMENT_TERMS {
        problems.add(field, format!("has {count} entries: at most {} are allowed", limits::MAX_PLACEMENT_TERMS));
    }
}

fn preference(problems: &mut Problems, key: &str) {
    if let Err(error) = key.parse::<ConstraintKey>() {
        problems.add("", error.to_string());
    }
}

fn repeated(keys: &[String]) -> Option<&String> {
    keys.iter().enumerate().find(|(place, key)| keys[..*place].iter().any(|other| other.eq_ignore_ascii_case(key))).map(|(_, key)| key)
}

fn affinity(problems: &mut Problems, affinity: &Affinity) {
    if !(1..=100).contains(&affinity.weight) {
        problems.add("weight", format!("{} is out of range: must be from 1 to 100", affinity.weight));
    }
    match &affinity.target {
        // The target may be a name or an ID. One check covers both, because every ID is also a
        // valid name.
        AffinityTarget::With(service) | AffinityTarget::Without(service) if !syntax::is_name(&service.to_ascii_lowercase()) => {
            problems.add("", format!("{} is not a valid service name or ID", Quoted(service)));
        }
        AffinityTarget::With(_) | AffinityTarget::Without(_) => {}
        AffinityTarget::Node(node) => constraint(problems, node),
    }
}

fn platform(problems: &mut Problems, platform: &Platform) {
    let Platform { os, arch } = platform;
    if os.is_empty() && arch.is_empty() {
        problems.add("", "must not be empty: specify an operating system or an architecture, or remove it");
    }
    for (field, word) in [("os", os), ("arch", arch)] {
        if !word.is_empty() && !syntax::is_constraint_word(word) {
            problems.add(field, format!("{} is not valid: use letters, digits and - _ . : /", Quoted(word)));
        }
    }
}

fn constraint(problems: &mut Problems, constraint: &Constraint) {
    let named = match &constraint.key {
        ConstraintKey::Label(label) => syntax::is_constraint_word(label),
        ConstraintKey::Id | ConstraintKey::Hostname | ConstraintKey::Role | ConstraintKey::Os | ConstraintKey::Arch => true,
    };
    if !named || !syntax::is_constraint_word(&constraint.value) {
        let text = constraint.to_string();
        problems.add("", format!("{} is not a valid constraint: use letters, digits and - _ . : / on both sides", Quoted(&text)));
    }
    if constraint.key == ConstraintKey::Role && !["worker", "manager"].iter().any(|role| constraint.value.eq_ignore_ascii_case(role)) {
        problems.add("", format!("{} is not a valid role: use worker or manager", Quoted(&constraint.value)));
    }
}
