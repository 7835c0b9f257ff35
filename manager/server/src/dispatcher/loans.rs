//! Address block leases. A node leases blocks of a network, reports the DNS names in them, and
//! releases them. The requests are idempotent, because the node chooses each lease's number.

use cluster_api::convert::FieldError;
use cluster_api::pb;
use cluster_api::status::{ApiError, Kind, code};
use cluster_decide::loans::{self, Refusal};
use cluster_types::NodeId;

use crate::core::Core;
use crate::request::Key;

/// The maximum number of attempts to allocate a block when concurrent requests take the chosen one.
const TRIES: u32 = 8;
/// The maximum number of leases in one release request.
const MAX_LEASES_PER_REQUEST: usize = 4_096;

/// Leases an address block to the calling node.
pub(super) async fn lend(core: &Core, node: NodeId, request: &pb::BorrowRequest) -> Result<(), ApiError> {
    if request.loan == 0 {
        return Err(ApiError::invalid(vec![FieldError::new("loan", "is missing")]));
    }
    let mut tries = 1;
    loop {
        let changes =
            loans::lend(&*core.read_current().await?, node, &request.network, request.loan).map_err(|refusal| refused(&refusal))?;
        if changes.is_empty() {
            return Ok(());
        }
        match core.propose(Key::random(), changes).await {
            Err(error) if error.code == code::PRECONDITION && tries < TRIES => tries += 1,
            outcome => return outcome.map(drop),
        }
    }
}

/// Releases leases of the calling node.
pub(super) async fn take_back(core: &Core, node: NodeId, named: &[u64]) -> Result<(), ApiError> {
    if named.len() > MAX_LEASES_PER_REQUEST {
        return Err(ApiError::invalid(vec![FieldError::new("loans", format!("has more than {MAX_LEASES_PER_REQUEST} items"))]));
    }
    let changes = loans::take_back(&*core.read_current().await?, node, named);
    if changes.is_empty() { Ok(()) } else { core.propose(Key::random(), changes).await.map(drop) }
}

/// Records the DNS names in the blocks that the calling node has leased in a network.
pub(super) async fn take_names(core: &Core, node: NodeId, request: pb::TellNamesRequest) -> Result<(), ApiError> {
    let invalid = |error| ApiError::invalid(vec![error]);
    let network = request.network.parse().map_err(|_| invalid(FieldError::new("network", "is not a valid id")))?;
    let names = request.names.into_iter().map(pb::LentAddress::read).collect::<Result<_, _>>().map_err(invalid)?;
    let change = loans::take_names(&*core.read_current().await?, node, network, &names).map_err(|refusal| refused(&refusal))?;
    let Some(change) = change else { return Ok(()) };
    core.propose(Key::random(), vec![change]).await.map(drop)
}

fn refused(refusal: &Refusal) -> ApiError {
    match refusal {
        Refusal::Unknown(_) => ApiError::new(Kind::NotFound, code::NOT_FOUND, refusal.to_string()),
        Refusal::Closed(_) | Refusal::Spent(_) => ApiError::precondition(refusal.to_string()),
    }
}
