//! Invariant: the state machine's derived data (indexes, node usage, addresses and revisions)
//! equals the result of rebuilding it from the objects.

use cluster_state::State;

use super::CheckResult;

pub(super) fn check(state: &State) -> CheckResult {
    state.check().into_iter().next().map_or(Ok(()), Err)
}
