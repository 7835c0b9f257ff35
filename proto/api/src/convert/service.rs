//! Conversions for services, their modes and their published ports.

use std::sync::Arc;
use std::time::Duration;

use cluster_types::spec::Settings;
use cluster_types::{Dependency, DependencyCondition, Protocol, PublishMode, PublishedPort, Service, ServiceMode, ServiceSpec, Version};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::route::{parse_routes, raw_path_positions, route_texts};
use super::{FieldError, list, optional, parsed, required, same_values, to_map, variant};
use crate::pb;

same_values!(Protocol, pb::Protocol: Tcp = Tcp, Udp = Udp);
same_values!(PublishMode, pb::PublishMode: Ingress = Ingress, Host = Host);
same_values!(DependencyCondition, pb::Condition: Started = ServiceStarted, Healthy = ServiceHealthy, Completed = ServiceCompleted);

impl From<&Dependency> for pb::Dependency {
    fn from(dependency: &Dependency) -> Self {
        Self { service: dependency.service.clone(), condition: pb::Condition::from(dependency.condition).into() }
    }
}

impl TryFrom<pb::Dependency> for Dependency {
    type Error = FieldError;

    fn try_from(dependency: pb::Dependency) -> Result<Self, FieldError> {
        Ok(Self { service: dependency.service, condition: variant::<pb::Condition, _>("condition", dependency.condition)? })
    }
}

impl From<&PublishedPort> for pb::PublishedPort {
    fn from(port: &PublishedPort) -> Self {
        Self {
            target: port.target.into(),
            published: port.published.into(),
            protocol: pb::Protocol::from(port.protocol).into(),
            mode: pb::PublishMode::from(port.mode).into(),
            address: port.address.map(|address| address.to_string()).unwrap_or_default(),
        }
    }
}

impl TryFrom<pb::PublishedPort> for PublishedPort {
    type Error = FieldError;

    fn try_from(port: pb::PublishedPort) -> Result<Self, FieldError> {
        let number = |field, number: u32| {
            u16::try_from(number).map_err(|_| FieldError::new(field, format!("{number} is not a valid port: use 0 to 65535")))
        };
        Ok(Self {
            target: number("target", port.target)?,
            published: number("published", port.published)?,
            protocol: variant::<pb::Protocol, _>("protocol", port.protocol)?,
            mode: variant::<pb::PublishMode, _>("mode", port.mode)?,
            address: Some(port.address).filter(|text| !text.is_empty()).map(|text| parsed("address", &text)).transpose()?,
        })
    }
}

impl From<ServiceMode> for pb::service_spec::Mode {
    fn from(mode: ServiceMode) -> Self {
        match mode {
            ServiceMode::Replicated { replicas } => Self::Replicas(replicas),
            ServiceMode::Global => Self::Global(true),
            ServiceMode::ReplicatedJob { max_concurrent, total } => Self::ReplicatedJob(pb::ReplicatedJob { max_concurrent, total }),
            ServiceMode::GlobalJob => Self::GlobalJob(true),
        }
    }
}

impl TryFrom<pb::service_spec::Mode> for ServiceMode {
    type Error = FieldError;

    fn try_from(mode: pb::service_spec::Mode) -> Result<Self, FieldError> {
        use pb::service_spec::Mode::{Global, GlobalJob, Replicas, ReplicatedJob};
        match mode {
            Replicas(replicas) => Ok(Self::Replicated { replicas }),
            Global(true) => Ok(Self::Global),
            ReplicatedJob(job) => Ok(Self::ReplicatedJob { max_concurrent: job.max_concurrent, total: job.total }),
            GlobalJob(true) => Ok(Self::GlobalJob),
            Global(false) | GlobalJob(false) => Err(FieldError::new("global", "must be true if it is set")),
        }
    }
}

impl From<&Settings> for pb::Settings {
    fn from(settings: &Settings) -> Self {
        let standbys = settings.standbys.iter().map(|(volume, max_loss)| (volume.clone(), super::millis(*max_loss))).collect();
        Self {
            run_timeout_ms: Some(settings.run_timeout.map_or(0, super::millis)),
            standbys: Some(pb::Standbys { max_loss_ms: standbys }),
            alerts: Some(to_json(&settings.alerts)),
            backups: Some(to_json(&settings.backups)),
            release: Some(to_json(&settings.release)),
        }
    }
}

impl TryFrom<pb::Settings> for Settings {
    type Error = FieldError;

    fn try_from(settings: pb::Settings) -> Result<Self, FieldError> {
        let standbys = settings.standbys.into_iter().flat_map(|standbys| standbys.max_loss_ms);
        Ok(Self {
            run_timeout: settings.run_timeout_ms.filter(|ms| *ms > 0).map(Duration::from_millis),
            standbys: standbys.map(|(volume, ms)| (volume, Duration::from_millis(ms))).collect(),
            alerts: from_json("alerts", settings.alerts)?,
            backups: from_json("backups", settings.backups)?,
            release: from_json("release", settings.release)?,
        })
    }
}

/// Encodes a setting. The empty text stands for its default.
fn to_json<T: Serialize + Default + PartialEq>(setting: &T) -> String {
    if *setting == T::default() { String::new() } else { serde_json::to_string(setting).unwrap_or_default() }
}

fn from_json<T: DeserializeOwned + Default>(field: &'static str, text: Option<String>) -> Result<T, FieldError> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(T::default()) };
    serde_json::from_str(&text).map_err(|error| FieldError::new(field, error.to_string()))
}

impl pb::ServiceSpec {
    /// Adds the stored settings that this spec does not mention.
    pub fn keep_settings(&mut self, stored: &Settings) {
        let (sent, stored) = (self.settings.take().unwrap_or_default(), pb::Settings::from(stored));
        self.settings = Some(pb::Settings {
            run_timeout_ms: sent.run_timeout_ms.or(stored.run_timeout_ms),
            standbys: sent.standbys.or(stored.standbys),
            alerts: sent.alerts.or(stored.alerts),
            backups: sent.backups.or(stored.backups),
            release: sent.release.or(stored.release),
        });
    }
}

impl From<&ServiceSpec> for pb::ServiceSpec {
    fn from(spec: &ServiceSpec) -> Self {
        Self {
            name: spec.name.clone(),
            labels: to_map(&spec.labels),
            task: Some((&spec.task).into()),
            mode: Some(spec.mode.into()),
            update: Some((&spec.update).into()),
            rollback: Some((&spec.rollback).into()),
            schedule: spec.schedule.as_ref().map(Into::into),
            ports: spec.ports.iter().map(Into::into).collect(),
            endpoint: Some((&spec.endpoint).into()),
            depends_on: spec.depends_on.iter().map(Into::into).collect(),
            settings: Some((&spec.settings).into()),
            routes: route_texts(&spec.routes),
            raw_path_routes: raw_path_positions(&spec.routes),
        }
    }
}

impl TryFrom<pb::ServiceSpec> for ServiceSpec {
    type Error = FieldError;

    fn try_from(spec: pb::ServiceSpec) -> Result<Self, FieldError> {
        Ok(Self {
            name: spec.name,
            labels: spec.labels.into_iter().collect(),
            task: required("task", spec.task)?,
            mode: required("mode", spec.mode)?,
            update: required("update", spec.update)?,
            rollback: required("rollback", spec.rollback)?,
            schedule: optional("schedule", spec.schedule)?,
            ports: list("ports", spec.ports)?,
            endpoint: required("endpoint", spec.endpoint)?,
            depends_on: list("depends_on", spec.depends_on)?,
            settings: optional("settings", spec.settings)?.unwrap_or_default(),
            routes: parse_routes(&spec.routes, &spec.raw_path_routes)?,
        })
    }
}

impl From<&Service> for pb::Service {
    fn from(service: &Service) -> Self {
        Self {
            meta: Some((&service.meta).into()),
            id: service.id.to_string(),
            spec: Some((&*service.spec).into()),
            spec_version: service.spec_version.0,
            history: service.history.iter().map(Into::into).collect(),
            author: Some((&service.author).into()),
            job: service.job.as_ref().map(Into::into),
            update: service.update.as_ref().map(Into::into),
            running: 0,
            wanted: 0,
            endpoint: Some((&service.endpoint).into()),
            port_conflicts: Vec::new(),
            has_failing_node: false,
            progress: None,
            updated: 0,
            state: None,
            health: None,
        }
    }
}

impl TryFrom<pb::Service> for Service {
    type Error = FieldError;

    fn try_from(service: pb::Service) -> Result<Self, FieldError> {
        Ok(Self {
            meta: required("meta", service.meta)?,
            id: parsed("id", &service.id)?,
            spec: Arc::new(required("spec", service.spec)?),
            spec_version: Version(service.spec_version),
            history: list("history", service.history)?,
            author: service.author.unwrap_or_default().into(),
            job: optional("job", service.job)?,
            update: optional("update", service.update)?,
            endpoint: required("endpoint", service.endpoint)?,
            // The service message does not carry the reasons that tasks cannot be scheduled.
            // Instead, the leader adds the reason to each task when it lists tasks.
            unplaced: Vec::new(),
            // Clients get the conclusions of the judge with the outcome of a change or a release.
            judgment: None,
        })
    }
}
