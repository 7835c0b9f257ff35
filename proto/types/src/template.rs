//! The one definition of "the same containers".

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{ContainerSpec, GenericRequests, Limits, NetworkId, NetworkMode, PublishedPort, Reservation, ServiceSpec};

/// The settings that no running container can change. A restart keeps them.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Template<'s> {
    container: &'s ContainerSpec,
    reservation: Reservation,
    limits: Limits,
    generic: &'s GenericRequests,
    network: &'s NetworkMode,
    networks: Vec<NetworkId>,
    host_ports: Vec<&'s PublishedPort>,
}

/// The digest of a [`Template`], for records that outlive its spec.
///
/// It is stored, so a new field of a container must not be serialized while it has its default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TemplateId(u64);

impl ServiceSpec {
    /// Returns the template of the service's containers.
    #[must_use]
    pub fn template(&self) -> Template<'_> {
        let task = &self.task;
        Template {
            container: &task.container,
            reservation: task.reservation,
            limits: task.limits,
            generic: &task.generic,
            network: &task.network,
            networks: task.network_ids().collect(),
            host_ports: self.host_ports().collect(),
        }
    }
}

impl Template<'_> {
    /// Returns the digest.
    #[must_use]
    pub fn id(&self) -> TemplateId {
        let digest = Sha256::digest(serde_json::to_vec(self).unwrap_or_default());
        TemplateId(digest.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte)))
    }
}

impl fmt::Display for TemplateId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_containers_decide_the_id() {
        let mut spec = ServiceSpec::default();
        let id = spec.template().id();
        spec.task.force_update += 1;
        spec.labels.insert("tier".to_owned(), "web".to_owned());
        assert_eq!(spec.template().id(), id);
        spec.task.container.env.push("A=1".to_owned());
        assert_ne!(spec.template().id(), id);
    }
}
