//! Accounts for the memory and CPU time that the evaluation of one Dockerfile uses. All stages share
//! one budget, because a limit for each stage would be multiplied by the number of stages.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::limits::{MAX_EVALUATED_BYTES, MAX_MATCH_STEPS};

/// The approximate memory that a string needs in addition to its content.
pub(crate) const STRING_OVERHEAD: usize = 48;

/// The resources used so far. Clones share the counters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Budget(Arc<Usage>);

#[derive(Debug, Default)]
struct Usage {
    bytes: AtomicUsize,
    steps: AtomicUsize,
}

/// Usage does not affect whether two Dockerfiles are equal.
impl PartialEq for Budget {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Budget {}

impl Budget {
    /// Records `bytes` as used. If that exceeds the limit, the next call of [`Self::spend`] fails.
    pub(crate) fn record(&self, bytes: usize) {
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records `bytes` as used, and fails if the total exceeds the limit.
    pub(crate) fn spend(&self, bytes: usize) -> Result<(), String> {
        self.record(bytes);
        if self.0.bytes.load(Ordering::Relaxed) <= MAX_EVALUATED_BYTES {
            return Ok(());
        }
        Err(format!("the Dockerfile expands to more than {} MiB in total: use fewer or shorter values", MAX_EVALUATED_BYTES >> 20))
    }

    /// Runs `work` with the number of remaining pattern comparisons, and fails if it uses them up.
    pub(crate) fn matching<T>(&self, work: impl FnOnce(&mut usize) -> T) -> Result<T, String> {
        let available = MAX_MATCH_STEPS.saturating_sub(self.0.steps.load(Ordering::Relaxed));
        let mut remaining = available;
        let result = work(&mut remaining);
        self.0.steps.fetch_add(available - remaining, Ordering::Relaxed);
        if remaining == 0 {
            return Err(format!("the patterns need more than {MAX_MATCH_STEPS} comparisons: use simpler patterns or shorter values"));
        }
        Ok(result)
    }
}

/// Returns the approximate memory that the strings occupy.
pub(crate) fn size_of_strings<'a>(strings: impl IntoIterator<Item = &'a String>) -> usize {
    strings.into_iter().map(|text| text.len() + STRING_OVERHEAD).sum()
}
