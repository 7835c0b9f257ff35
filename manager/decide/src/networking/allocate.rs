//! The allocator: assigns node numbers, service VIPs, ingress ports and address blocks.
//!
//! The scheduler allocates task addresses from the same pools when it assigns a node.
//! Allocations are stable for as long as their holder needs them. Specs were already checked by
//! `validate`; allocation failures are reported in the service's endpoint.

mod blocks;
mod endpoints;
mod numbers;
pub(crate) mod ports;

use crate::base::draft::Draft;

/// Processes nodes without a number, blocks of removed nodes, and services that changed or have a
/// pending allocation.
pub(crate) fn step(draft: &mut Draft<'_>) {
    numbers::assign(draft);
    draft.with_pools(|draft, pools| {
        blocks::release(draft, pools);
        endpoints::reconcile(draft, pools);
    });
}

#[cfg(test)]
mod tests;
