//! Narrows a stack to some of its services.

use std::collections::BTreeSet;

use cluster_compose::stack::{Stack, StackService};

/// Returns the names of the services in `names` and of all services that they depend on.
pub fn with_dependencies(stack: &Stack, names: &[String]) -> BTreeSet<String> {
    let (mut found, mut next) = (BTreeSet::new(), names.to_vec());
    while let Some(name) = next.pop() {
        if let Some(StackService { spec, .. }) = stack.services.iter().find(|service| service.spec.name == name)
            && found.insert(name)
        {
            next.extend(spec.depends_on.iter().map(|dependency| dependency.service.clone()));
            next.extend(spec.task.parent().map(str::to_owned));
        }
    }
    found
}

/// Keeps only the named services, and the networks, secrets and configs that they use.
pub fn retain_services(stack: &mut Stack, names: &BTreeSet<String>) {
    let Stack { services, networks, values, .. } = stack;
    services.retain(|service| names.contains(&service.spec.name));
    networks.retain(|network| services.iter().flat_map(|service| &service.networks).any(|used| used.network == network.name));
    let mounts = || services.iter().flat_map(|service| &service.spec.task.container.values);
    values.retain(|file| mounts().any(|mount| mount.kind == file.kind && mount.name == file.name));
}
