//! When an operation on a repository is attempted again after a failure.

use std::time::Duration;

use cluster_state::View;
use cluster_types::Timestamp;
use cluster_types::backup::{Operation, Repository};

/// The delay after the first failure of an operation. It doubles with each further failure.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Returns the earliest time for another attempt of an operation.
pub(super) fn retry_time(view: &View, stored: Option<&Repository>, operation: Operation) -> Timestamp {
    let Some(failure) = stored.and_then(|stored| stored.failure(operation)) else { return Timestamp::default() };
    // A service is down until a restore succeeds, whereas a restore test is expensive.
    let max_doublings = match operation {
        Operation::Restore => 2,
        Operation::Copy => 4,
        Operation::Backup => 6,
        Operation::Verify | Operation::Prune => 10,
    };
    let doublings = failure.count.saturating_sub(1).min(max_doublings);
    failure.at.or_long_ago(view.time()).plus(FIRST_RETRY_DELAY * (1 << doublings))
}
