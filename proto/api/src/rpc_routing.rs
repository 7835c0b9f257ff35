//! The table of which manager handles each RPC, used for forwarding.
//!
//! The build script generates it from `option (place)` in the `.proto` files.

/// The manager that handles an RPC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RpcTarget {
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
pub const STALE_HEADER: &str = "cluster-stale";

/// The methods that are not handled by the receiving manager.
const TABLE: &[(&str, RpcTarget)] = include!(concat!(env!("OUT_DIR"), "/places.rs"));

/// Returns which manager handles the method at `path`, such as `/cluster.v1.Control/ListNodes`.
#[must_use]
pub fn rpc_target(path: &str) -> RpcTarget {
    TABLE.iter().find(|(known, _)| *known == path).map_or(RpcTarget::Here, |(_, place)| *place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_only_methods_need_no_leader() {
        for (method, answers) in [
            ("Control/ListNetworks", RpcTarget::LeaderOrOld),
            ("Control/Explain", RpcTarget::LeaderOrOld),
            ("Control/CreateService", RpcTarget::Leader),
            ("Control/Logs", RpcTarget::Leader),
            ("Control/RemoveNode", RpcTarget::LeaderAtLength),
            ("Ca/Renew", RpcTarget::Here),
            ("Ca/Probe", RpcTarget::Here),
            ("Dispatcher/Session", RpcTarget::Here),
        ] {
            assert_eq!(rpc_target(&format!("/cluster.v1.{method}")), answers, "{method}");
        }
    }
}
