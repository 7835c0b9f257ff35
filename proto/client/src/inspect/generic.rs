//! Renders generic resources in Docker's JSON format.

use cluster_types::{GenericGrant, GenericPool, GenericPools, GenericRequests};
use serde_json::{Value, json};

fn discrete(kind: &str, count: u64) -> Value {
    json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": count } })
}

fn named(kind: &str, name: &str) -> Value {
    json!({ "NamedResourceSpec": { "Kind": kind, "Value": name } })
}

/// Renders the resources that a node offers.
pub(super) fn pools(pools: &GenericPools) -> Value {
    let each = |(kind, pool): (&String, &GenericPool)| match pool {
        GenericPool::Count(count) => vec![discrete(kind, *count)],
        GenericPool::Named(names) => names.iter().map(|name| named(kind, name)).collect(),
    };
    pools.iter().flat_map(each).collect()
}

/// Renders the resources that a task requests.
pub(super) fn needs(needs: &GenericRequests) -> Value {
    needs.iter().map(|(kind, count)| discrete(kind, *count)).collect()
}

/// Renders the resources assigned to a task.
pub(super) fn grant(grant: &GenericGrant) -> Value {
    grant.iter().flat_map(|(kind, names)| names.iter().map(|name| named(kind, name))).collect()
}
