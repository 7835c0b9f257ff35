//! Validates the alert policy of a service.

use cluster_types::ServiceSpec;
use cluster_types::alert::{AlertPolicy, POLICY_LABEL};

pub(crate) fn check_policy(spec: &ServiceSpec) -> Result<(), String> {
    let Some(text) = spec.labels.get(POLICY_LABEL) else { return Ok(()) };
    let policy: AlertPolicy = serde_json::from_str(text).map_err(|error| format!("{POLICY_LABEL}: {error}"))?;
    policy.check().map_err(|(key, reason)| format!("{POLICY_LABEL}: {key}: {reason}"))
}
