//! The swarm settings that have no effect on a cluster. They are accepted so that setup scripts
//! keep working, stored with the cluster so that clients can read them back, and listed in the
//! warnings of `docker info`, because the responses that set them cannot contain warnings.

use std::collections::BTreeMap;

use cluster_api::pb;
use cluster_client::{Client, call_with_timeout, request_id};
use cluster_types::limits;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::fields::Fields;
use crate::wire::ApiError;

/// The numeric settings of a swarm spec, as sections and keys.
const NUMBERS: [(&str, &str); 9] = [
    HISTORY,
    ("Raft", "SnapshotInterval"),
    ("Raft", "KeepOldSnapshots"),
    ("Raft", "LogEntriesForSlowFollowers"),
    ("Raft", "ElectionTick"),
    ("Raft", "HeartbeatTick"),
    ("Dispatcher", "HeartbeatPeriod"),
    ("CAConfig", "NodeCertExpiry"),
    ROTATION,
];
const HISTORY: (&str, &str) = ("Orchestration", "TaskHistoryRetentionLimit");
const ROTATION: (&str, &str) = ("CAConfig", "ForceRotate");

/// The stored settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Settings {
    /// The numeric settings, by `SECTION.KEY`.
    numbers: BTreeMap<String, i64>,
    labels: BTreeMap<String, String>,
    /// Whether the cluster got its name through this API. Any other swarm is called `default`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_named: bool,
    /// The requested address pools after the first, which is the only one that is used.
    pub(super) unused_pools: Vec<String>,
    /// The requested address for container traffic, if it differs from the advertised one.
    pub(super) data_path_address: Option<String>,
    /// Whether a client has removed the built-in ingress network.
    pub(super) is_ingress_removed: bool,
}

fn path((section, key): (&str, &str)) -> String {
    format!("{section}.{key}")
}

impl Settings {
    pub(super) fn of(cluster: &pb::GetClusterResponse) -> Self {
        serde_json::from_str(cluster.docker_settings()).unwrap_or_default()
    }

    /// Returns the settings with those of a swarm spec applied. Settings that would leave the
    /// cluster less protected than requested are recorded as errors.
    pub(super) fn merged(mut self, spec: &Fields<'_>) -> Self {
        let authority = spec.at("CAConfig");
        for key in ["ExternalCAs", "SigningCACert", "SigningCAKey"] {
            authority.allow_only(key, &[], "the cluster always uses its own CA; omit this field");
        }
        // Docker ignores this obsolete field too.
        spec.given::<Value>("AcceptancePolicy");
        spec.allow_only("TaskDefaults", &[], "set the log driver on each service");
        for setting @ (section, key) in NUMBERS {
            let can_be_zero = setting == HISTORY || key == "KeepOldSnapshots";
            let given = spec.at(section).given::<i64>(key).filter(|number| can_be_zero || *number != 0);
            self.numbers.extend(given.map(|number| (path(setting), number)));
        }
        self.numbers.retain(|key, number| *key != path(HISTORY) || json!(*number) != json!(limits::TASK_HISTORY));
        self.labels = spec.given("Labels").unwrap_or(self.labels);
        self
    }

    /// Returns the counter that a client increments in order to rotate the CA.
    pub(super) fn rotations(&self) -> Option<i64> {
        self.numbers.get(&path(ROTATION)).copied()
    }

    /// Writes the settings into a swarm object.
    pub(super) fn show(&self, swarm: &mut Value) {
        for setting @ (section, key) in NUMBERS {
            if let Some(number) = self.numbers.get(&path(setting)) {
                swarm["Spec"][section][key] = json!(number);
            }
        }
        swarm["Spec"]["Labels"] = json!(self.labels);
        if let Some(pools) = swarm["DefaultAddrPool"].as_array_mut() {
            pools.extend(self.unused_pools.iter().map(|pool| json!(pool)));
        }
    }

    /// Returns a warning that lists the settings without effect, if there are any.
    pub(super) fn warning(&self) -> Option<String> {
        let pools = self.unused_pools.iter().map(|pool| format!("DefaultAddrPool {pool}"));
        let address = self.data_path_address.iter().map(|address| format!("DataPathAddr {address}"));
        let names: Vec<String> = self.numbers.keys().filter(|key| **key != path(ROTATION)).cloned().chain(pools).chain(address).collect();
        (!names.is_empty()).then(|| format!("WARNING: These swarm settings have no effect: {}", names.join(", ")))
    }

    /// Stores the settings, unless the cluster already has them.
    pub(super) async fn store(&self, client: &Client, cluster: &pb::GetClusterResponse) -> Result<(), ApiError> {
        if *self == Self::of(cluster) {
            return Ok(());
        }
        if cluster.docker_settings.is_none() {
            return Err(ApiError::not_implemented("the leader runs a version that cannot store this setting; upgrade all nodes first"));
        }
        let text = if *self == Self::default() { String::new() } else { serde_json::to_string(self).map_err(ApiError::internal)? };
        let request = pb::UpdateClusterRequest { docker_settings: Some(text), request_id: request_id(), ..Default::default() };
        call_with_timeout(client.control().update_cluster(request)).await?;
        if let Some(warning) = self.warning() {
            tracing::warn!("{warning}");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fields::read_strict;
    use super::*;

    #[test]
    fn harmless_settings_are_returned_with_a_warning_and_another_ca_is_rejected() {
        let merge = |old: &Settings, spec: Value| read_strict(&spec, |spec| old.clone().merged(spec));
        let usual = json!({ "Orchestration": { "TaskHistoryRetentionLimit": limits::TASK_HISTORY }, "Raft": { "ElectionTick": 0 } });
        assert_eq!(merge(&Settings::default(), usual), Ok(Settings::default()));
        let settings = merge(&Settings::default(), json!({ "Raft": { "SnapshotInterval": 7 } })).unwrap();
        let mut swarm = json!({});
        merge(&settings, json!({})).unwrap().show(&mut swarm);
        assert_eq!(swarm["Spec"]["Raft"]["SnapshotInterval"], 7);
        assert!(settings.warning().unwrap().ends_with("no effect: Raft.SnapshotInterval"));
        assert_eq!(merge(&settings, json!({ "CAConfig": { "SigningCAKey": "key" } })).unwrap_err().status, 501);
    }
}
