//! A node borrows blocks of networks for itself, says the names there, and gives them back. Each may be asked twice: a loan has the number that the node gave it.

use cluster_api::convert::FieldError;
use cluster_api::pb;
use cluster_api::status::{ApiError, Kind, code};
use cluster_decide::loans::{self, Refusal};
use cluster_types::NodeId;

use crate::core::Core;
use crate::request::Key;

/// Times that a block is chosen when others take it first.
const TRIES: u32 = 8;
/// Loans that one request may name.
const AT_ONCE: usize = 4_096;

/// Lends the calling node a block.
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

/// Takes blocks of the calling node back.
pub(super) async fn take_back(core: &Core, node: NodeId, named: &[u64]) -> Result<(), ApiError> {
    if named.len() > AT_ONCE {
        return Err(ApiError::invalid(vec![FieldError::new("loans", format!("are more than {AT_ONCE}"))]));
    }
    let changes = loans::take_back(&*core.read_current().await?, node, named);
    if changes.is_empty() { Ok(()) } else { core.propose(Key::random(), changes).await.map(drop) }
}

/// Takes in the names in the calling node's blocks of a network.
pub(super) async fn take_names(core: &Core, node: NodeId, request: pb::TellNamesRequest) -> Result<(), ApiError> {
    let invalid = |error| ApiError::invalid(vec![error]);
    let network = request.network.parse().map_err(|_| invalid(FieldError::new("network", "is no id")))?;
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
