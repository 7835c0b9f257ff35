//! Renews the node's certificate. As in Docker Swarm, renewal happens at a random point between 50%
//! and 80% of the lifetime, so that nodes do not all renew at once.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::Identity;
use cluster_async::compile_once;
use cluster_types::{ClockOffset, Timestamp};

use crate::membership::Membership;

/// The delay after the first failed attempt.
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
/// The maximum delay between attempts.
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// The pause between the renewals of a certificate that starts in the future, which go on while this host's clock is behind.
const POSTDATED_INTERVAL: Duration = Duration::from_secs(10 * 60);
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the retry delay, given the number of earlier failures. The first delays are short,
/// because a node whose role changed twice in a row needs a second renewal to catch up.
#[must_use]
pub(crate) fn backoff(failures: u32) -> Duration {
    INITIAL_BACKOFF.saturating_mul(1 << failures.min(10)).min(MAX_BACKOFF)
}

/// Returns the time from `now`, in Unix seconds, until the next renewal. `share` is a random number
/// from 0 to 1, and `is_new` says whether this process has obtained the certificate.
#[must_use]
pub(crate) fn renewal_delay(identity: &Identity, now: i64, share: f64, is_new: bool) -> Duration {
    // The issuer's clock may have been ahead. Clients such as Docker's refuse the certificate until it is replaced.
    if identity.not_before > now {
        return if is_new { POSTDATED_INTERVAL } else { Duration::ZERO };
    }
    // Use the remaining lifetime. Certificates are backdated, so most of a short certificate's
    // total lifetime is already over when it is issued.
    let life = (identity.not_after - now).max(0);
    #[expect(clippy::cast_precision_loss, reason = "a certificate lifetime in seconds is exact in an f64")]
    let life = life as f64;
    Duration::try_from_secs_f64(life * (0.5 + 0.3 * share.clamp(0.0, 1.0))).unwrap_or_default()
}

/// Renews the certificate before it expires, and immediately when the managers report a role
/// change.
#[compile_once]
pub async fn run(membership: Arc<Membership>) {
    let mut changed = membership.changes();
    let (mut failures, mut is_new) = (0, false);
    loop {
        changed.borrow_and_update();
        let Some((wait, wanted)) = next_renewal(&membership, is_new).await else {
            drop(changed.changed().await);
            continue;
        };
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = wanted => {}
            _ = changed.changed() => continue,
            () = clock_change() => continue,
        }
        let renewed = match membership.member.lock().await.as_mut() {
            Some(member) => member.renew(&membership.host).await,
            None => Ok(()),
        };
        match renewed {
            Ok(()) => {
                (failures, is_new) = (0, true);
                membership.notify_changed();
            }
            Err(error) => {
                tracing::warn!(%error, "failed to renew this node's certificate or to apply a role change; retrying");
                tokio::time::sleep(backoff(failures)).await;
                failures += 1;
            }
        }
    }
}

/// Waits until the host's clock has been set, which outdates a delay that was computed from it.
async fn clock_change() {
    let wall = || Timestamp::from_unix(std::time::UNIX_EPOCH.elapsed().unwrap_or_default());
    loop {
        let (before, begun) = (wall(), std::time::Instant::now());
        tokio::time::sleep(CLOCK_CHECK_INTERVAL).await;
        if ClockOffset::between(wall(), before.plus(begun.elapsed())).is_significant() {
            return;
        }
    }
}

async fn next_renewal(membership: &Membership, is_new: bool) -> Option<(Duration, impl Future<Output = ()> + use<>)> {
    let member = membership.member.lock().await;
    let member = member.as_ref()?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    Some((renewal_delay(&member.credentials.identity(), now, rand::random(), is_new), member.renewal_requested()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_types::{ClusterId, NodeId, Role, StateVersion};

    #[test]
    fn renewal_falls_between_50_and_80_percent_of_the_remaining_lifetime() {
        let identity = Identity {
            node: NodeId::from_bits(1),
            cluster: ClusterId::from_bits(1),
            role: Role::Worker,
            state_version: StateVersion::default(),
            not_before: 0,
            not_after: 1000,
            ended: false,
        };
        assert_eq!(renewal_delay(&identity, 0, 0.0, true), Duration::from_secs(500));
        assert_eq!(renewal_delay(&identity, 0, 1.0, true), Duration::from_secs(800));
        assert_eq!(renewal_delay(&identity, 500, 0.0, true), Duration::from_secs(250));
        assert_eq!(renewal_delay(&identity, 2000, 0.5, true), Duration::ZERO);
        assert_eq!([false, true].map(|is_new| renewal_delay(&identity, -1, 0.5, is_new)), [Duration::ZERO, POSTDATED_INTERVAL]);
    }
}
