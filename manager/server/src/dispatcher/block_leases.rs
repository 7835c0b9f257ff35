//! Address block leases. A node leases blocks of a network, reports the DNS names in them, and
//! releases them. The requests are idempotent, because the node chooses each lease's number.

use cluster_api::convert::FieldError;
use cluster_api::pb;
use cluster_api::status::{ApiError, ApiErrorKind, code};
use cluster_decide::networking::leases::{self, LeaseError};
use cluster_types::NodeId;

use crate::core::Core;
use crate::request::IdempotencyKey;

/// The maximum number of attempts to allocate a block. An attempt fails if a concurrent request
/// takes the chosen block first.
const MAX_ATTEMPTS: u32 = 8;
/// The maximum number of leases in one release request.
const MAX_LEASES_PER_REQUEST: usize = 4_096;

/// Leases an address block to the calling node.
pub(super) async fn acquire(core: &Core, node: NodeId, request: &pb::LeaseBlockRequest) -> Result<(), ApiError> {
    if request.loan == 0 {
        return Err(ApiError::invalid(vec![FieldError::new("loan", "is missing")]));
    }
    let mut tries = 1;
    loop {
        let changes =
            leases::grant(&*core.read_current().await?, node, &request.network, request.loan).map_err(|refusal| api_error(&refusal))?;
        if changes.is_empty() {
            return Ok(());
        }
        match core.propose(IdempotencyKey::random(), changes).await {
            Err(error) if error.code == code::PRECONDITION && tries < MAX_ATTEMPTS => tries += 1,
            outcome => return outcome.map(drop),
        }
    }
}

/// Releases leases of the calling node.
pub(super) async fn release(core: &Core, node: NodeId, named: &[u64]) -> Result<(), ApiError> {
    if named.len() > MAX_LEASES_PER_REQUEST {
        return Err(ApiError::invalid(vec![FieldError::new("loans", format!("has more than {MAX_LEASES_PER_REQUEST} items"))]));
    }
    let changes = leases::release(&*core.read_current().await?, node, named);
    if changes.is_empty() { Ok(()) } else { core.propose(IdempotencyKey::random(), changes).await.map(drop) }
}

/// Records the DNS names in the blocks that the calling node has leased in a network.
pub(super) async fn set_names(core: &Core, node: NodeId, request: pb::SetLeasedNamesRequest) -> Result<(), ApiError> {
    let invalid = |error| ApiError::invalid(vec![error]);
    let network = request.network.parse().map_err(|_| invalid(FieldError::new("network", "is not a valid id")))?;
    let names = request.names.into_iter().map(pb::LentAddress::read).collect::<Result<_, _>>().map_err(invalid)?;
    let change = leases::update_names(&*core.read_current().await?, node, network, &names).map_err(|refusal| api_error(&refusal))?;
    let Some(change) = change else { return Ok(()) };
    core.propose(IdempotencyKey::random(), vec![change]).await.map(drop)
}

fn api_error(refusal: &LeaseError) -> ApiError {
    match refusal {
        LeaseError::Unknown(_) => ApiError::new(ApiErrorKind::NotFound, code::NOT_FOUND, refusal.to_string()),
        LeaseError::NotAttachable(_) | LeaseError::Exhausted(_) => ApiError::precondition(refusal.to_string()),
    }
}
