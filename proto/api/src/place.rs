//! The table of which manager handles each RPC, used for forwarding.
//!
//! The build script generates it from `option (place)` in the `.proto` files.

/// The manager that handles an RPC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The manager that received the request.
    Here,
    /// The leader.
    Leader,
    /// The leader, in a call that may take a long time.
    LeaderAtLength,
    /// The leader. If there is none, the receiving manager responds from its own, possibly stale,
    /// state.
    LeaderOrOld,
}

/// The response header that marks a possibly stale result, which no quorum has confirmed.
pub const OLD: &str = "cluster-stale";

/// The methods that are not handled by the receiving manager.
const TABLE: &[(&str, Place)] = include!(concat!(env!("OUT_DIR"), "/places.rs"));

/// Returns which manager handles the method at `path`, such as `/cluster.v1.Control/ListNodes`.
#[must_use]
pub fn place(path: &str) -> Place {
    TABLE.iter().find(|(known, _)| *known == path).map_or(Place::Here, |(_, place)| *place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_changes_nothing_needs_no_leader() {
        for (method, answers) in [
            ("Control/ListNetworks", Place::LeaderOrOld),
            ("Control/Explain", Place::LeaderOrOld),
            ("Control/CreateService", Place::Leader),
            ("Control/Logs", Place::Leader),
            ("Control/RemoveNode", Place::LeaderAtLength),
            ("Ca/Renew", Place::Here),
            ("Ca/Probe", Place::Here),
            ("Dispatcher/Session", Place::Here),
        ] {
            assert_eq!(place(&format!("/cluster.v1.{method}")), answers, "{method}");
        }
    }
}
