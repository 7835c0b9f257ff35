//! The invariants that no fault may violate. They use the true time and the true content of the disks.
//!
//! - `writers`: only the owner in the committed record writes.
//! - `copy`: a takeover uses a copy that the former owner has sent to this standby.
//! - `loss`: a handover loses nothing, and an automatic takeover at most `max-loss`.

use cluster_fencing::{MAX_DRIFT_PERCENT, MAX_FENCE_DELAY, Pair, Phase};
use cluster_seeds::Violation;

use crate::host::{Data, Host, index_of};
use crate::{TICKS_PER_SECOND, Tick};

pub(crate) fn check_writer(committed: &Pair, writer: usize) -> Result<(), Violation> {
    let owner = index_of(committed.owner);
    if writer == owner {
        Ok(())
    } else {
        Err(Violation { invariant: "writers", text: format!("host {writer} writes after host {owner} took over") })
    }
}

/// Checks the promotion of the standby in `before`, and returns its data and the span of the lost writes.
pub(crate) fn check_promotion(before: &Pair, hosts: &[Host], written: Data) -> Result<(Data, Tick), Violation> {
    let copy = before.standby.and_then(|standby| hosts[index_of(standby)].copy).filter(|copy| copy.snapshot.pairing == before.pairing);
    let copy =
        copy.ok_or_else(|| Violation { invariant: "copy", text: "the standby took over without a copy of this pairing".to_owned() })?;
    let lost = if copy.data == written { 0 } else { written.0 + 1 - copy.taken };
    let allowed = match before.phase {
        Phase::Serving | Phase::HandingOver | Phase::Suspended => 0,
        Phase::Revoked { is_forced: true } => Tick::MAX,
        Phase::Revoked { is_forced: false } => {
            before.max_loss.as_secs() * TICKS_PER_SECOND * 100 / u64::from(100 - MAX_DRIFT_PERCENT)
                + MAX_FENCE_DELAY.as_secs() * TICKS_PER_SECOND
                + 1
        }
    };
    if lost > allowed {
        return Err(Violation { invariant: "loss", text: format!("the takeover lost the writes of {lost} steps, and may lose {allowed}") });
    }
    Ok((copy.data, lost))
}
