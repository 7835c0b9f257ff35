//! The table of which callers may call which method.
//!
//! The build script generates it from `option (allow)` in the `.proto` files. Methods that are not
//! in the table are rejected.

use cluster_types::{AccessLevel, Role};

use crate::pb::Limited;

/// The kind of a caller, determined from its certificate, its access token or the socket that it
/// used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CallerKind {
    /// An unauthenticated client.
    Anyone,
    /// A node with a worker certificate.
    Worker,
    /// A node with a manager certificate.
    Manager,
    /// A node with an expired certificate.
    Expired,
    /// An access token with the role `read`.
    Reader,
    /// An access token with the role `deploy`.
    Deployer,
    /// Root or a member of the group `cluster` on the daemon's Unix socket, or an access token with
    /// the role `operator`.
    Operator,
}

impl CallerKind {
    /// Returns whether this kind has the permissions of `least`. Each access level includes the
    /// lower ones.
    fn includes(self, least: Self) -> bool {
        let level = |kind| [Self::Reader, Self::Deployer, Self::Operator].iter().position(|level| *level == kind);
        self == least || least == Self::Anyone || level(least).is_some_and(|least| level(self) >= Some(least))
    }
}

impl From<AccessLevel> for CallerKind {
    fn from(access: AccessLevel) -> Self {
        match access {
            AccessLevel::Read => Self::Reader,
            AccessLevel::Deploy => Self::Deployer,
            AccessLevel::Operator => Self::Operator,
        }
    }
}

impl From<Role> for CallerKind {
    fn from(role: Role) -> Self {
        match role {
            Role::Manager => Self::Manager,
            Role::Worker => Self::Worker,
        }
    }
}

/// Every method's path with the callers that may use it.
pub const TABLE: &[(&str, &[CallerKind])] = include!(concat!(env!("OUT_DIR"), "/callers.rs"));

/// Returns whether `caller` may call the method at `path`, such as `/cluster.v1.Control/ListNodes`.
/// Every kind may call the methods that allow `Anyone`.
#[must_use]
pub fn is_allowed(path: &str, caller: CallerKind) -> bool {
    let callers = TABLE.iter().find(|(known, _)| *known == path).map_or(&[] as &[CallerKind], |(_, callers)| *callers);
    callers.iter().any(|least| caller.includes(*least))
}

/// The rule for a token that is limited to stacks, for every method that readers or deployers may call.
pub const LIMITED_TABLE: &[(&str, Limited)] = include!(concat!(env!("OUT_DIR"), "/limited.rs"));

/// Returns whether a token that is limited to stacks may call the method at `path`, if its role allows that.
#[must_use]
pub fn is_allowed_if_limited(path: &str) -> bool {
    let rule = LIMITED_TABLE.iter().find(|(known, _)| *known == path);
    rule.map_or_else(|| is_allowed(path, CallerKind::Anyone), |(_, rule)| *rule != Limited::Refused)
}

/// Returns whether this version has a method at `path`. A newer version may have more methods.
#[must_use]
pub fn is_known_method(path: &str) -> bool {
    TABLE.iter().any(|(known, _)| *known == path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_cannot_call_the_control_api_and_unknown_paths_are_denied() {
        assert!(is_allowed("/cluster.v1.Control/ListNodes", CallerKind::Operator));
        assert!(!is_allowed("/cluster.v1.Control/ListNodes", CallerKind::Worker));
        assert!(!is_allowed("/cluster.v1.Raft/Append", CallerKind::Worker));
        assert!(is_allowed("/cluster.v1.Ca/Issue", CallerKind::Anyone));
        assert!(!is_allowed("/cluster.v1.Ca/Nothing", CallerKind::Manager));
    }

    /// Checks that the table in the documentation is up to date.
    #[test]
    fn the_security_doc_matches_the_authorization_table() {
        let columns = [
            CallerKind::Reader,
            CallerKind::Deployer,
            CallerKind::Operator,
            CallerKind::Worker,
            CallerKind::Manager,
            CallerKind::Expired,
            CallerKind::Anyone,
        ];
        let row = |path: &str| {
            let marks: String = columns.map(|kind| if is_allowed(path, kind) { " x |" } else { " |" }).concat();
            format!("| {} |{marks}\n", path.trim_start_matches("/cluster.v1."))
        };
        let table: String = TABLE.iter().map(|(path, _)| row(path)).collect();
        let document = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/security.md");
        assert!(std::fs::read_to_string(document).unwrap().ends_with(&table), "docs/security.md should end with\n{table}");
    }

    #[test]
    fn an_expired_certificate_can_only_be_renewed() {
        let open = TABLE.iter().filter(|(_, callers)| !callers.contains(&CallerKind::Anyone) && callers.contains(&CallerKind::Expired));
        assert_eq!(open.map(|(path, _)| *path).collect::<Vec<_>>(), ["/cluster.v1.Ca/Renew"]);
    }
}
