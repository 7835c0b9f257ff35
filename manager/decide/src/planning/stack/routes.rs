//! Completes the routes of a stack's services before the stack is planned.

use std::collections::BTreeMap;

use cluster_state::View;
use cluster_types::ServiceSpec;
use cluster_types::route::{ServiceUrl, covers};

use super::{StackService, StackSpec};
use crate::base::stack_objects::belongs_to;
use crate::networking::routes::{labels, ports};
use crate::queries::routes::{is_routable, routing, unroutable_message};

impl StackSpec {
    /// Converts the services' Traefik labels to routes. Returns warnings.
    pub fn apply_labels(&mut self, view: &View) -> Vec<String> {
        let is_deployed = |name: &str| self.services.iter().any(|new| new.spec.name == name);
        let stays = view.services().filter(|old| !is_deployed(&old.spec.name) && (self.keeps(old) || !belongs_to(old, &self.name)));
        let others: Vec<&ServiceSpec> = stays.map(|old| &*old.spec).collect();
        let mut specs: Vec<&mut ServiceSpec> = self.services.iter_mut().map(|service| &mut service.spec).collect();
        let mut warnings = labels::apply_all(view, &mut specs, &others, true);
        warnings.extend(self.services.iter().filter_map(|service| self.missing_target(view, &service.spec)));
        warnings.extend(self.services.iter().filter_map(|service| maintenance_warning(view, &service.spec)));
        warnings
    }

    /// Chooses the ports of the routes that specify none. `exposed` holds the TCP ports of each image
    /// that could be inspected. Returns notes.
    pub fn choose_route_ports(&mut self, view: &View, exposed: &BTreeMap<String, Vec<u16>>) -> Vec<String> {
        let choose = |StackService { spec, .. }: &mut StackService| {
            let (old, image) = (view.service_by_name(&spec.name), exposed.get(&spec.task.container.image));
            ports::choose_in_stack(spec, old.map(|old| &*old.spec), image.map(Vec::as_slice))
        };
        self.services.iter_mut().flat_map(choose).collect()
    }

    /// Returns a warning if a middleware of the spec depends on a service that routers cannot reach.
    fn missing_target(&self, view: &View, spec: &ServiceSpec) -> Option<String> {
        let serves = |service: &StackService, target: &ServiceUrl| {
            let is_named =
                service.spec.name == target.host || service.networks.iter().any(|network| network.aliases.contains(&target.host));
            service.spec.routes.iter().any(|route| is_named || covers(&route.host, &target.host))
        };
        spec.routes.iter().find_map(|route| {
            let mut targets = routing(view).expand(&route.chain).filter_map(|middleware| middleware.target());
            let missing =
                targets.find(|target| !is_routable(view, target) && !self.services.iter().any(|service| serves(service, target)))?;
            Some(format!("{}: route {}: {}", spec.name, route.name(), unroutable_message(missing)))
        })
    }
}

/// Returns a warning if visitors will not see the service. Its page may be older than its route.
fn maintenance_warning(view: &View, spec: &ServiceSpec) -> Option<String> {
    let scope = &spec.routes.iter().filter_map(|route| routing(view).maintenance_of(route)).find(|page| page.is_on)?.scope;
    Some(format!("{}: {scope} shows its maintenance page until you run `cluster route maintenance --off '{scope}'`", spec.name))
}

#[cfg(test)]
mod tests;
