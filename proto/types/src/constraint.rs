//! Parsing of placement constraints such as `node.labels.zone == a`. `cluster-decide` evaluates
//! them.
//!
//! The keys and operators are the same as in Swarm. Values are compared case-insensitively.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The node attribute that a constraint tests.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConstraintKey {
    /// `node.id`
    Id,
    /// `node.hostname`
    Hostname,
    /// `node.role`
    Role,
    /// `node.platform.os`
    Os,
    /// `node.platform.arch`
    Arch,
    /// `node.labels.KEY`
    Label(String),
}

/// A requirement on a node. A node must satisfy all of a task's constraints.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Constraint {
    /// The attribute to test.
    pub key: ConstraintKey,
    /// `true` for `==`, `false` for `!=`.
    pub equal: bool,
    /// The value to compare with.
    pub value: String,
}

impl fmt::Display for ConstraintKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id => f.write_str("node.id"),
            Self::Hostname => f.write_str("node.hostname"),
            Self::Role => f.write_str("node.role"),
            Self::Os => f.write_str("node.platform.os"),
            Self::Arch => f.write_str("node.platform.arch"),
            Self::Label(label) => write!(f, "node.labels.{label}"),
        }
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.key, if self.equal { "==" } else { "!=" }, self.value)
    }
}

/// An error from parsing a constraint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConstraint {
    /// The text contains neither `==` nor `!=`.
    #[error("`{0}` has no operator: write KEY==VALUE or KEY!=VALUE")]
    Operator(String),
    /// The key is unknown.
    #[error(
        "unknown constraint key `{0}`: use node.id, node.hostname, node.role, node.platform.os, node.platform.arch or node.labels.NAME"
    )]
    Key(String),
    /// The key refers to a Docker engine label, which is not supported.
    #[error(
        "`{0}`: engine labels are not supported; add a node label (`cluster node \
         update --label-add KEY=VALUE NODE`) and use node.labels.KEY"
    )]
    Engine(String),
    /// The value is empty or contains characters that are not allowed in node attributes.
    #[error("`{0}` has an invalid value: use letters, digits and - _ . : / ")]
    Value(String),
}

impl FromStr for ConstraintKey {
    type Err = InvalidConstraint;

    fn from_str(text: &str) -> Result<Self, InvalidConstraint> {
        let label = text.get(..12).filter(|start| start.eq_ignore_ascii_case("node.labels.")).map(|_| &text[12..]);
        if let Some(label) = label.filter(|label| !label.is_empty() && label.chars().all(is_allowed_char)) {
            return Ok(Self::Label(label.to_owned()));
        }
        match text.to_ascii_lowercase().as_str() {
            "node.id" => Ok(Self::Id),
            "node.hostname" => Ok(Self::Hostname),
            "node.role" => Ok(Self::Role),
            "node.platform.os" => Ok(Self::Os),
            "node.platform.arch" => Ok(Self::Arch),
            key if key.starts_with("engine.") => Err(InvalidConstraint::Engine(text.to_owned())),
            _ => Err(InvalidConstraint::Key(text.to_owned())),
        }
    }
}

impl FromStr for Constraint {
    type Err = InvalidConstraint;

    fn from_str(text: &str) -> Result<Self, InvalidConstraint> {
        let (equal, (key, value)) = match (text.split_once("=="), text.split_once("!=")) {
            (Some(parts), None) => (true, parts),
            (None, Some(parts)) => (false, parts),
            _ => return Err(InvalidConstraint::Operator(text.to_owned())),
        };
        let value = value.trim();
        if value.is_empty() || !value.chars().all(is_allowed_char) {
            return Err(InvalidConstraint::Value(text.to_owned()));
        }
        Ok(Self { key: key.trim().parse()?, equal, value: value.to_owned() })
    }
}

/// If a constraint or a preference names a label of Docker's engine, returns it with the node label of
/// that name.
#[must_use]
pub fn as_node_label(text: &str) -> Option<String> {
    text.trim_start().strip_prefix("engine.labels.").map(|rest| format!("node.labels.{rest}"))
}

fn is_allowed_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_.:/".contains(c)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn constraints_are_parsed_as_in_swarm() {
        let zone: Constraint = "node.labels.zone==a".parse().unwrap();
        assert_eq!((zone.key, zone.equal, zone.value.as_str()), (ConstraintKey::Label("zone".into()), true, "a"));
        let role: Constraint = " node.role != manager ".parse().unwrap();
        assert_eq!((role.key, role.equal), (ConstraintKey::Role, false));
        assert!(matches!("node.role".parse::<Constraint>(), Err(InvalidConstraint::Operator(_))));
        assert!(matches!("node.colour==red".parse::<Constraint>(), Err(InvalidConstraint::Key(_))));
        assert!(matches!("node.role==".parse::<Constraint>(), Err(InvalidConstraint::Value(_))));
    }

    proptest! {
        #[test]
        fn printing_then_parsing_is_the_identity(label in "[a-z0-9._-]{1,20}", equal: bool, value in "[A-Za-z0-9._:/-]{1,20}") {
            let constraint = Constraint { key: ConstraintKey::Label(label), equal, value };
            prop_assert_eq!(constraint.to_string().parse(), Ok(constraint));
        }

        #[test]
        fn parsing_never_panics(text: String) {
            let _ = text.parse::<Constraint>();
        }
    }
}
