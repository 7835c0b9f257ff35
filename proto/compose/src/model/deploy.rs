//! What a service wants of a cluster.

use super::{Names, model};
use crate::value::{Bytes, Period};

model! {
    /// What a service wants of a cluster.
    pub struct Deploy {
        mode: String,
        replicas: Option<i64>,
        /// Labels of the service; those of its containers are `Service::labels`.
        labels: Names,
        update_config: Option<UpdateConfig>,
        rollback_config: Option<UpdateConfig>,
        restart_policy: Option<RestartPolicy>,
        endpoint_mode: String,
    } always {
        resources: Resources,
        placement: Placement,
    }

    /// How new containers take the place of old ones.
    pub struct UpdateConfig {
        parallelism: Option<i64>,
        delay: Period,
        failure_action: String,
        monitor: Period,
        max_failure_ratio: f64,
        order: String,
    }

    /// What a container may use, and what is kept for it.
    pub struct Resources {
        limits: Option<Limits>,
        reservations: Option<Reservations>,
    }

    /// What a container may use.
    pub struct Limits {
        cpus: f64,
        memory: Bytes,
        pids: i64,
    }

    /// What is kept for a container.
    pub struct Reservations {
        cpus: f64,
        memory: Bytes,
        devices: Vec<DeviceRequest>,
        generic_resources: Vec<GenericResource>,
    }

    /// Devices that a driver gives, such as GPUs.
    pub struct DeviceRequest {
        capabilities: Vec<String>,
        driver: String,
        /// -1 is all.
        count: i64,
        device_ids: Vec<String>,
        options: Names,
    }

    /// Something of which nodes have a number.
    pub struct GenericResource {
        discrete_resource_spec: Option<DiscreteResource>,
    }

    /// How many of it.
    pub struct DiscreteResource {
    } always {
        kind: String,
        value: i64,
    }

    /// What to do when a container ends.
    pub struct RestartPolicy {
        condition: String,
        delay: Option<Period>,
        max_attempts: Option<i64>,
        window: Option<Period>,
    }

    /// Which nodes will do.
    pub struct Placement {
        constraints: Vec<String>,
        preferences: Vec<Preference>,
        max_replicas_per_node: i64,
    }

    /// By what the containers are spread.
    pub struct Preference {
        spread: String,
    }
}
