//! Keeps the services of an adopted stack on their hosts when the user deploys the file that Docker ran. That file
//! lacks the constraints which the adoption has added, and another host would give a bind mount an empty directory.

use std::path::Path;

use cluster_state::View;
use cluster_types::adoption::{PLACED_BY_SOCKET, PLACEMENT_LABEL};
use cluster_types::constraint::ConstraintKey;
use cluster_types::host_use::{host_dependency, host_paths, mounts_docker_socket};
use cluster_types::{Constraint, ServiceSpec, stack_of};

/// Gives a service of `stack` the constraints of an adoption, unless its file chooses the hosts. Returns a warning if it does.
pub(super) fn keep(view: &View, stack: &str, old: Option<&ServiceSpec>, new: &mut ServiceSpec) -> Option<String> {
    // A file with the label derives from the adoption's own, so a missing constraint has been removed on purpose.
    if new.labels.contains_key(PLACEMENT_LABEL) || host_constraints(new).next().is_some() {
        return None;
    }
    let is_observed = |spec: &ServiceSpec| has_mark(spec, PLACED_BY_SOCKET) && view.services().any(|it| is_observer(&it.spec));
    let source = match old {
        Some(old) => Some(old).filter(|old| is_placed(old))?,
        None => {
            let siblings = view.services().map(|it| &*it.spec).filter(|it| stack_of(&it.labels) == Some(stack) && is_placed(it));
            siblings.filter(|it| shares_path(it, new) || is_observed(it)).min_by_key(|it| (!shares_path(it, new), &it.name))?
        }
    };
    let observed = || is_observed(source).then(|| "must stay with the container that finds it through the Docker socket".to_owned());
    let reason = host_dependency(new).or_else(observed)?;
    new.task.placement.constraints.extend(host_constraints(source).cloned());
    new.labels.insert(PLACEMENT_LABEL.to_owned(), source.labels[PLACEMENT_LABEL].clone());
    let constraints = Vec::from_iter(host_constraints(source).map(ToString::to_string)).join(", ");
    Some(format!("{} keeps `{constraints}` from the adoption, because it {reason}; add that or another host's name to the file", new.name))
}

fn host_constraints(spec: &ServiceSpec) -> impl Iterator<Item = &Constraint> {
    spec.task.placement.constraints.iter().filter(|it| matches!(it.key, ConstraintKey::Hostname | ConstraintKey::Id))
}

fn is_placed(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(PLACEMENT_LABEL) && host_constraints(spec).next().is_some()
}

fn has_mark(spec: &ServiceSpec, mark: &str) -> bool {
    spec.labels.get(PLACEMENT_LABEL).is_some_and(|value| value == mark)
}

fn is_observer(spec: &ServiceSpec) -> bool {
    mounts_docker_socket(spec) && spec.labels.contains_key(PLACEMENT_LABEL)
}

fn shares_path(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    host_paths(one).map(Path::new).any(|one| host_paths(other).map(Path::new).any(|other| one.starts_with(other) || other.starts_with(one)))
}

#[cfg(test)]
mod tests {
    use cluster_types::adoption::PLACED_BY_HOST;
    use cluster_types::{Mount, MountKind, STACK_LABEL};

    use super::*;
    use crate::testbed::{Testbed, spec};

    fn service(name: &str, path: &str, mark: &str, constraint: &str) -> ServiceSpec {
        let mut spec = spec(name, 1);
        let kind = MountKind::Bind { source: path.to_owned() };
        let mount = Mount { kind, target: "/data".to_owned(), read_only: false, sharing: Default::default() };
        spec.task.container.mounts.extend((!path.is_empty()).then_some(mount));
        spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
        spec.labels.extend((!mark.is_empty()).then(|| (PLACEMENT_LABEL.to_owned(), mark.to_owned())));
        spec.task.placement.constraints.extend(constraint.parse());
        spec
    }

    fn is_kept(running: &[ServiceSpec], mut new: ServiceSpec) -> bool {
        let mut bed = Testbed::new(2);
        running.iter().zip(1..).for_each(|(spec, id)| _ = bed.create(id, spec.clone()));
        let warning = keep(&bed.view(), "shop", running.iter().find(|old| old.name == new.name), &mut new);
        assert_eq!(warning.is_some(), host_constraints(&new).any(|it| it.value == "a"));
        warning.is_some()
    }

    #[test]
    fn a_service_stays_while_it_uses_its_host_and_its_file_does_not_choose() {
        let running = [service("db", "/srv/db", PLACED_BY_HOST, "node.hostname==a")];
        for (new, expected) in [
            (service("db", "/srv/db", "", ""), true),
            (service("db", "/srv/db", "", "node.role==worker"), true),
            (service("migrate", "/srv", "", ""), true),
            (service("other", "/srv/other", "", ""), false),
            (service("db", "", "", ""), false),
            (service("db", "/srv/db", "", "node.hostname==b"), false),
            (service("db", "/srv/db", PLACED_BY_HOST, ""), false),
        ] {
            assert_eq!(is_kept(&running, new.clone()), expected, "{new:?}");
        }
        for (mark, constraint) in [("", "node.hostname==a"), (PLACED_BY_HOST, "")] {
            assert!(!is_kept(&[service("db", "/srv/db", mark, constraint)], service("db", "/srv/db", "", "")));
        }
    }

    #[test]
    fn a_site_stays_for_as_long_as_its_proxy_runs() {
        let adopted = |name, path| service(name, path, PLACED_BY_SOCKET, "node.hostname==a");
        let running = [adopted("site", ""), adopted("proxy", "/var/run/docker.sock")];
        assert!(["site", "new"].iter().all(|name| is_kept(&running, service(name, "", "", ""))));
        assert!(!is_kept(&running[..1], service("site", "", "", "")));
    }
}
