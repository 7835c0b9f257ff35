//! Allocates each service's endpoint: a VIP in each of its networks, and its ingress ports.
//!
//! A service keeps the allocations that it still needs. Services that request a specific address
//! are handled first, and get a substitute while that address is unavailable. Failures are recorded
//! in the endpoint's error and do not block the other allocations. A service with a failed
//! allocation is retried in every pass.

use std::collections::BTreeMap;
use std::iter;
use std::net::Ipv4Addr;
use std::sync::Arc;

use cluster_types::{BlockOwner, Change, Endpoint, EndpointMode, NetworkId, Service, ServiceStep, TaskAddress, limits};

use super::ports::PortAllocator;
use crate::base::draft::Draft;
use crate::base::pools::{AddressError, Pools};

/// Reconciles the endpoint of each service that changed or has a pending allocation.
pub(super) fn reconcile(draft: &mut Draft<'_>, pools: &mut Pools) {
    let mut ports = PortAllocator::default();
    let mut services: Vec<Arc<Service>> = draft.endpoints_due().into_iter().filter_map(|id| draft.service(id)).collect();
    services.sort_by_key(|service| !service.spec.task.networks.iter().any(|attachment| attachment.address.is_some()));
    for service in services {
        let id = service.id;
        let mut lacks = Vec::new();
        let vips = vips(draft, pools, &service, &mut lacks);
        let ports = ports.allocate(draft, &service, &mut lacks);
        if !lacks.is_empty() {
            draft.mark_allocation_pending(id);
        }
        let endpoint = Endpoint { vips, ports, error: join_errors(&lacks) };
        if endpoint != service.endpoint {
            draft.push(Change::Service(id, ServiceStep::Endpoint(endpoint)));
        }
    }
}

fn vips(draft: &Draft<'_>, pools: &mut Pools, service: &Service, lacks: &mut Vec<String>) -> BTreeMap<NetworkId, Ipv4Addr> {
    match service.spec.endpoint.mode {
        EndpointMode::Dnsrr => return BTreeMap::new(),
        EndpointMode::Vip => {}
    }
    let mut vips = BTreeMap::new();
    for network in service.spec.task.network_ids() {
        match vip(draft, pools, service, network, lacks) {
            Ok(address) => drop(vips.insert(network, address)),
            Err(lack) => lacks.push(lack.to_string()),
        }
    }
    vips
}

fn vip(
    draft: &Draft<'_>,
    pools: &mut Pools,
    service: &Service,
    network: NetworkId,
    lacks: &mut Vec<String>,
) -> Result<Ipv4Addr, AddressError> {
    let kept = service.endpoint.vips.get(&network).filter(|_| draft.view.network(network).is_some()).copied();
    let desired =
        service.spec.task.networks.iter().find(|attachment| attachment.network == network).and_then(|attachment| attachment.address);
    if let Some(address) = desired.filter(|_| kept != desired) {
        match pools.take_exactly(draft.view, TaskAddress { network, address }) {
            Ok(given) => return Ok(given.address),
            Err(lack) => lacks.push(lack.to_string()),
        }
    }
    match kept {
        Some(address) => Ok(address),
        None => {
            let given = pools.take(draft.view, iter::once(network), BlockOwner::Services, service.id.bits())?;
            given.first().map(|has| has.address).ok_or(AddressError::NetworkGone(network))
        }
    }
}

fn join_errors(lacks: &[String]) -> Option<String> {
    let mut text = lacks.join("; ");
    text.truncate(text.floor_char_boundary(limits::MAX_ERROR_BYTES));
    (!text.is_empty()).then_some(text)
}
