//! Deploys through managers that do not know some settings of a stack, and ignore them.

use cluster_api::pb;
use cluster_compose::stack::{Stack, StackService};

use crate::Failure;

/// Returns the warning for a deploy through managers that ignore the Compose settings of containers.
///
/// # Errors
/// Fails if ignoring a setting would give a container the wrong files or skip its hooks.
pub(super) fn check(stack: &Stack) -> Result<String, Failure> {
    let needs_upgrade = |service: &&StackService| {
        let mut mounts = service.spec.compose().into_iter().flat_map(|options| options.mounts.values());
        let has_image = service.spec.task.container.uploads().any(|(_, upload)| !upload.image.is_empty());
        let has_hooks = service.spec.compose().is_some_and(|options| !options.post_start.is_empty() || !options.pre_stop.is_empty());
        has_image
            || has_hooks
            || service.spec.task.joins().is_some()
            || !service.volumes_from.is_empty()
            || mounts.any(|mount| !mount.subpath.is_empty())
    };
    if let Some(service) = stack.services.iter().find(needs_upgrade) {
        let what = format!(
            "the managers are too old for the volumes_from, subpath, hooks, shared namespaces or large local files of service {}",
            service.key
        );
        return Err(Failure::usage(what).fix("upgrade the cluster: cluster upgrade FILE"));
    }
    Ok("the managers run an older version, so links, CPU weights and tmpfs options are ignored, local files are read-only, \
        writable directories are populated only once, and names, routes, updates and \
        exit codes work as in Swarm: to get Compose's behavior, upgrade the cluster and deploy again"
        .to_owned())
}

/// Fails if the plan removes a service of an inactive profile, which the request asked to keep.
pub(super) fn check_inactive_services(stack: &Stack, plan: &pb::DeployStackResponse) -> Result<(), Failure> {
    let is_deployed = |name: &String| stack.services.iter().any(|service| service.spec.name == *name);
    let mut removed = plan.steps.iter().filter(|step| step.noun == "service" && step.deed() == pb::stack_step::Deed::Remove);
    let Some(step) = removed.find(|step| stack.inactive_services.contains(&step.name) && !is_deployed(&step.name)) else { return Ok(()) };
    let what = format!("the managers run an older version, which would remove service {} because its profile is not active", step.name);
    Err(Failure::usage(what).fix("pass --profile or --no-prune, or upgrade the cluster").note("Nothing was changed."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_that_removes_an_inactive_service_is_refused() {
        let stack = Stack { inactive_services: vec!["shop-debug".to_owned()], ..Stack::default() };
        let removing = |name: &str| {
            let action = pb::stack_step::Deed::Remove.into();
            let step = pb::StackStep { deed: action, noun: "service".to_owned(), name: name.to_owned(), fields: Vec::new() };
            pb::DeployStackResponse { steps: vec![step], ..Default::default() }
        };
        assert!(check_inactive_services(&stack, &removing("shop-debug")).is_err());
        assert!(check_inactive_services(&stack, &removing("shop-old")).is_ok());
    }
}
