//! The settings that users can write as labels. The label is the only copy, so it reads and changes alike through every
//! client. Only this module parses it. A new setting belongs in [`super::Settings`].
//!
//! The leader rejects a spec with a label that cannot be parsed. The getters without `try` treat one as absent.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::scaling::{AUTOSCALE_LABEL, Autoscale, SLEEP_LABEL, parse_sleep_after};
use crate::{ContainerSpec, ServiceSpec};

fn set(labels: &mut BTreeMap<String, String>, key: &str, text: Option<String>) {
    labels.remove(key);
    labels.extend(text.map(|text| (key.to_owned(), text)));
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
}
