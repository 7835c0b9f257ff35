//! Validates the alert policy of a service.

use cluster_types::ServiceSpec;
use cluster_types::alert::POLICY_LABEL;

pub(crate) fn check_policy(spec: &ServiceSpec) -> Result<(), String> {
    let Some(policy) = spec.try_alert_policy().map_err(|error| format!("{POLICY_LABEL}: {error}"))? else { return Ok(()) };
    policy.check().map_err(|(key, reason)| format!("{POLICY_LABEL}: {key}: {reason}"))
}
