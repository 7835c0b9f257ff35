//! Deploys through managers that do not know the Compose settings of a container, and ignore them.

use cluster_compose::stack::{Stack, StackService};

use crate::Failure;

/// Returns the warning for such a deploy.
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
