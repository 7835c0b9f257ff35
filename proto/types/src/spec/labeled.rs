//! The settings of a service that released versions keep in labels. Only this module reads and writes those
//! labels, so all other code works with typed values. A new setting belongs in [`super::Settings`].
//!
//! The leader rejects a spec with a label that cannot be parsed. The getters without `try` treat one as absent.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::alert::{self, AlertPolicy};
use crate::backup::{self, BackupPolicy};
use crate::scaling::{AUTOSCALE_LABEL, Autoscale, SLEEP_LABEL, parse_sleep_after};
use crate::{ContainerSpec, ServiceSpec};

fn set(labels: &mut BTreeMap<String, String>, key: &str, text: Option<String>) {
    labels.remove(key);
    labels.extend(text.map(|text| (key.to_owned(), text)));
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

impl ContainerSpec {
    /// Returns the idle time after which the container sleeps, or why its label is invalid.
    pub fn try_sleep_after(&self) -> Result<Option<Duration>, String> {
        self.labels.get(SLEEP_LABEL).map_or(Ok(None), |text| parse_sleep_after(text))
    }

    /// Returns the idle time after which the container sleeps.
    #[must_use]
    pub fn sleep_after(&self) -> Option<Duration> {
        self.try_sleep_after().ok()?
    }

    /// Sets that time to a duration or to `off`. The user's text is kept, because another would replace the tasks.
    pub fn set_sleep_after(&mut self, text: &str) -> Result<(), String> {
        parse_sleep_after(text).map(|time| set(&mut self.labels, SLEEP_LABEL, time.map(|_| text.to_owned())))
    }

    /// Removes that time.
    pub fn stay_awake(&mut self) {
        self.labels.remove(SLEEP_LABEL);
    }
}

/// The label by which a user says whether a service is a database.
pub const DATABASE_LABEL: &str = "cluster.database";

impl ServiceSpec {
    /// Returns whether the user has declared the service to be a database or not, or why the label is invalid.
    pub fn declared_database(&self) -> Result<Option<bool>, String> {
        self.labels.get(DATABASE_LABEL).map(|text| text.parse().map_err(|_| format!("{DATABASE_LABEL} must be true or false"))).transpose()
    }

    /// Returns the autoscaling settings, or why their label is invalid.
    pub fn try_autoscale(&self) -> Result<Option<Autoscale>, String> {
        self.labels.get(AUTOSCALE_LABEL).map(|text| text.parse()).transpose()
    }

    /// Returns the autoscaling settings.
    #[must_use]
    pub fn autoscale(&self) -> Option<Autoscale> {
        self.try_autoscale().ok()?
    }

    /// Sets or removes the autoscaling settings.
    pub fn set_autoscale(&mut self, policy: Option<Autoscale>) {
        set(&mut self.labels, AUTOSCALE_LABEL, policy.map(|policy| policy.to_string()));
    }

    /// Returns the alert settings if there are any, or why their label is invalid.
    pub fn try_alert_policy(&self) -> Result<Option<AlertPolicy>, String> {
        self.labels.get(alert::POLICY_LABEL).map(|text| serde_json::from_str(text)).transpose().map_err(|error| error.to_string())
    }

    /// Returns the alert settings.
    #[must_use]
    pub fn alert_policy(&self) -> AlertPolicy {
        self.try_alert_policy().ok().flatten().unwrap_or_default()
    }

    /// Sets or removes the alert settings.
    pub fn set_alert_policy(&mut self, policy: Option<&AlertPolicy>) {
        set(&mut self.labels, alert::POLICY_LABEL, policy.map(json));
    }

    /// Returns the backup settings by the name of a mounted volume, or why their label is invalid.
    pub fn try_backup_policies(&self) -> Result<BTreeMap<String, BackupPolicy>, String> {
        let parsed = self.labels.get(backup::POLICY_LABEL).map_or(Ok(BTreeMap::new()), |text| serde_json::from_str(text));
        parsed.map_err(|error| format!("must be a JSON object with backup settings by volume name: {error}"))
    }

    /// Sets the backup settings of the mounted volumes.
    pub fn set_backup_policies(&mut self, policies: &BTreeMap<String, BackupPolicy>) {
        set(&mut self.labels, backup::POLICY_LABEL, Some(json(policies)));
    }
}
