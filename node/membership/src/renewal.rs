//! When a certificate is renewed: at a random moment between half and four fifths of its life, so that the nodes of a cluster do not all
//! come at once; swarm does the same.

use std::sync::Arc;
use std::time::Duration;

use cluster_api::Identity;

use crate::membership::Membership;

/// After the first try that failed …
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// … and after many.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// How long to wait after so many failures and one more. The first ones are short: a role that changed twice needs two tries.
#[must_use]
pub(crate) fn pause(failures: u32) -> Duration {
    FIRST_PAUSE.saturating_mul(1 << failures.min(10)).min(LONGEST_PAUSE)
}

/// How long to wait from `now` (seconds since the epoch). `share` is random, from 0 to 1.
#[must_use]
pub(crate) fn wait(identity: &Identity, now: i64, share: f64) -> Duration {
    // Certificates are backdated: their life as a whole counts, as in swarm, but what is left of a short one counts more.
    let life = (identity.not_after - identity.not_before.max(now.min(identity.not_after))).max(0);
    #[expect(clippy::cast_precision_loss, reason = "seconds of some months are exact")]
    let life = life as f64;
    Duration::try_from_secs_f64(life * (0.5 + 0.3 * share.clamp(0.0, 1.0))).unwrap_or_default()
}

/// Renews the certificate in time, and at once when the managers say that the role changed.
pub async fn keep_certificate(membership: Arc<Membership>) {
    let mut changed = membership.changes();
    let mut failures = 0;
    loop {
        changed.borrow_and_update();
        let Some((wait, wanted)) = next_renewal(&membership).await else {
            drop(changed.changed().await);
            continue;
        };
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = wanted => {}
            _ = changed.changed() => continue,
        }
        let renewed = match membership.member.lock().await.as_mut() {
            Some(member) => member.renew(&membership.host).await,
            None => Ok(()),
        };
        match renewed {
            Ok(()) => {
                failures = 0;
                membership.notify_changed();
            }
            Err(error) => {
                tracing::warn!(%error, "the certificate could not be renewed, or its role not be taken up; trying again");
                tokio::time::sleep(pause(failures)).await;
                failures += 1;
            }
        }
    }
}

async fn next_renewal(membership: &Membership) -> Option<(Duration, impl Future<Output = ()> + use<>)> {
    let member = membership.member.lock().await;
    let member = member.as_ref()?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    Some((wait(&member.credentials.identity(), now, rand::random()), member.renewal_wanted()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_types::{ClusterId, NodeId, Role, StateVersion};

    #[test]
    fn renewal_falls_between_half_and_four_fifths_of_what_is_left() {
        let identity = Identity {
            node: NodeId::from_bits(1),
            cluster: ClusterId::from_bits(1),
            role: Role::Worker,
            edition: StateVersion::default(),
            not_before: 0,
            not_after: 1000,
            ended: false,
        };
        assert_eq!(wait(&identity, 0, 0.0), Duration::from_secs(500));
        assert_eq!(wait(&identity, 0, 1.0), Duration::from_secs(800));
        assert_eq!(wait(&identity, 500, 0.0), Duration::from_secs(250));
        assert_eq!(wait(&identity, 2000, 0.5), Duration::ZERO);
    }
}
