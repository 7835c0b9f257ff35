//! Removes the options of a service that older nodes ignored, so that the same files and commands
//! keep working during an upgrade.

use cluster_state::View;
use cluster_types::{ConfinementOptions, FormatVersion, ServiceSpec};

/// Removes the options that some node cannot read, and returns a warning if there were any.
/// Confinement that the container requires stays, so the change is refused instead.
pub fn remove_ignored_options(view: &View, spec: &mut ServiceSpec) -> Option<String> {
    if spec.format() < FormatVersion::CONFINEMENT {
        return None;
    }
    let node = view.nodes().find(|node| !node.supports(FormatVersion::CONFINEMENT))?;
    let container = &mut spec.task.container;
    let mut removed: Vec<String> =
        container.mounts.iter_mut().flat_map(|mount| std::mem::take(&mut mount.sharing).modes()).map(str::to_owned).collect();
    if !container.isolation.confinement.is_required() {
        removed.extend(container.isolation.confinement.texts());
        container.isolation.confinement = ConfinementOptions::default();
    }
    removed.extend(spec.routes.iter_mut().flat_map(|route| route.chain.remove_cookies()));
    removed.dedup();
    let (name, node) = (&spec.name, &node.description.hostname);
    (!removed.is_empty()).then(|| format!("{name}: {} has no effect until you upgrade node {node} and apply it again", removed.join(", ")))
}

#[cfg(test)]
mod tests {
    use cluster_types::{Mount, MountKind, MountSharing, Relabel};

    use super::*;
    use crate::testbed::{Testbed, spec};

    #[test]
    fn an_older_node_removes_everything_but_required_confinement() {
        let (view, mut web) = (Testbed::new(1).view(), spec("web", 1));
        let sharing = MountSharing { relabel: Some(Relabel::Shared), ..MountSharing::default() };
        let container = &mut web.task.container;
        container.mounts = vec![Mount { kind: MountKind::Bind { source: "/a".into() }, target: "/a".into(), read_only: false, sharing }];
        container.isolation.confinement.set_profile("unconfined");
        web.routes = vec!["http://a,forward-auth=http://login user cookie:session".parse().unwrap()];
        let warning = remove_ignored_options(&view, &mut web).unwrap();
        assert!(warning.starts_with("web: z, apparmor=unconfined, cookie:session has no effect"), "{warning}");
        assert_eq!((web.format(), web.routes[0].to_string().as_str()), (FormatVersion::ROUTES, "http://a,forward-auth=http://login/ user"));

        web.task.container.isolation.confinement.set_profile("strict");
        assert_eq!((remove_ignored_options(&view, &mut web), web.format()), (None, FormatVersion::CONFINEMENT));
    }
}
