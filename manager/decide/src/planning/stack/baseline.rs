//! Detects changes to a stack between a plan and its deploy.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::{Service, Version};

use crate::base::stack_objects::belongs_to;

/// The state on which a plan is based.
#[derive(Debug, Clone)]
pub struct Baseline {
    /// The log index.
    pub index: Version,
    /// The revision number of each autoscaled service, by its ID. The index alone cannot tell autoscaling from
    /// other changes.
    pub revisions: BTreeMap<String, u64>,
}

impl Baseline {
    /// Returns the baseline of a plan that is made from `view`.
    #[must_use]
    pub fn of(view: &View, stack: &str) -> Self {
        let autoscaled = view.services().filter(|service| belongs_to(service, stack) && service.spec.autoscale().is_some());
        let revisions = autoscaled.map(|service| (service.id.to_string(), service.revision_of(service.spec_version))).collect();
        Self { index: view.index(), revisions }
    }

    /// Returns the names of the stack's services that have been created or changed since the plan.
    #[must_use]
    pub fn changed_services(&self, view: &View, stack: &str) -> Vec<String> {
        let changed = view.services().filter(|service| belongs_to(service, stack) && service.spec_version > self.index);
        changed.filter(|service| !self.was_only_autoscaled(service)).map(|service| service.spec.name.clone()).collect()
    }

    fn was_only_autoscaled(&self, service: &Service) -> bool {
        let revision = self.revisions.get(&service.id.to_string()).copied();
        service.spec.autoscale().is_some() && revision == Some(service.revision_of(service.spec_version))
    }
}
