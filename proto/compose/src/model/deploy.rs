//! The `deploy` section of a service.

use super::{StringMap, model};
use crate::value::{Bytes, ComposeDuration};

model! {
    /// A service's deployment settings.
    pub struct Deploy {
        mode: String,
        replicas: Option<i64>,
        /// The labels of the service itself. The container labels are in `Service::labels`.
        labels: StringMap,
        update_config: Option<UpdateConfig>,
        rollback_config: Option<UpdateConfig>,
        restart_policy: Option<RestartPolicy>,
        endpoint_mode: String,
    } always {
        resources: Resources,
        placement: Placement,
    }

    /// The settings of a rolling update or rollback.
    pub struct UpdateConfig {
        parallelism: Option<i64>,
        delay: ComposeDuration,
        failure_action: String,
        monitor: ComposeDuration,
        max_failure_ratio: f64,
        order: String,
    }

    /// A container's resource limits and reservations.
    pub struct Resources {
        limits: Option<Limits>,
        reservations: Option<Reservations>,
    }

    /// A container's resource limits.
    pub struct Limits {
        cpus: f64,
        memory: Bytes,
        pids: i64,
    }

    /// A container's resource reservations.
    pub struct Reservations {
        cpus: f64,
        memory: Bytes,
        devices: Vec<DeviceRequest>,
        generic_resources: Vec<GenericResource>,
    }

    /// A request for devices from a driver, such as GPUs.
    pub struct DeviceRequest {
        capabilities: Vec<String>,
        driver: String,
        /// -1 means all devices.
        count: i64,
        device_ids: Vec<String>,
        options: StringMap,
    }

    /// A generic resource that nodes advertise.
    pub struct GenericResource {
        discrete_resource_spec: Option<DiscreteResource>,
    }

    /// An amount of a countable resource.
    pub struct DiscreteResource {
    } always {
        kind: String,
        value: i64,
    }

    /// The policy for restarting a container that exits.
    pub struct RestartPolicy {
        condition: String,
        delay: Option<ComposeDuration>,
        max_attempts: Option<i64>,
        window: Option<ComposeDuration>,
    }

    /// The rules for choosing nodes.
    pub struct Placement {
        constraints: Vec<String>,
        preferences: Vec<Preference>,
        max_replicas_per_node: i64,
    }

    /// A label to spread containers over.
    pub struct Preference {
        spread: String,
    }
}
