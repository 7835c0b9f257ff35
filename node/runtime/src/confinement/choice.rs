//! Chooses a container's profile and label. The rules are Docker's, except that the containers which
//! mount the same files with `Z` share a level, so that an update does not lock out the old one.

use std::collections::BTreeSet;

use cluster_types::confinement::{DEFAULT_PROFILE, UNCONFINED};
use cluster_types::{ContainerSpec, HostNamespace, MountKind, Relabel, TaskId};

use super::{Confinement, HostSupport, Label, Policy, Support, selinux};

/// The number of categories. A container's level has two of them.
const CATEGORIES: u64 = 1_024;

/// A container that is being prepared, and what it has to do with the others on its host.
pub(crate) struct Request<'a> {
    pub(crate) task: TaskId,
    pub(crate) container: &'a ContainerSpec,
    pub(crate) has_docker_socket: bool,
    /// The confinement of the container whose PID or IPC namespace it joins.
    pub(crate) parent: Option<Confinement>,
    /// The other containers that have a label and have not exited.
    pub(crate) others: Vec<(&'a ContainerSpec, &'a Label)>,
}

/// Returns the confinement of a container, or why this host cannot give it what it requires.
pub(crate) fn choose(request: &Request<'_>, host: &HostSupport) -> Result<Confinement, String> {
    Ok(Confinement { profile: profile(request.container, &host.apparmor)?, label: label(request, &host.selinux)? })
}

/// Checks with the host's policy that it has the contexts that a container names.
pub(crate) fn check_with_policy(container: &ContainerSpec, confinement: &Confinement) -> Result<(), String> {
    let label = confinement.label.as_ref().filter(|_| container.isolation.confinement.names_label());
    match label.filter(|label| !selinux::may_enter(&label.process) || !selinux::is_valid(&label.file)) {
        Some(Label { process, file, .. }) => Err(format!(
            "this node's SELinux policy does not allow a container with the label {process} and files with {file}: \
             install its policy module on every node, or remove the security option"
        )),
        None => Ok(()),
    }
}

fn profile(container: &ContainerSpec, host: &Support<Vec<String>>) -> Result<Option<String>, String> {
    let name = container.isolation.confinement.profile.as_str();
    let obstacle = match (name, host) {
        ("", Support::Ready(_)) if !container.isolation.privileged => return Ok(Some(DEFAULT_PROFILE.to_owned())),
        ("" | UNCONFINED, _) => return Ok(None),
        (_, Support::Ready(loaded)) if loaded.iter().any(|other| other == name) => return Ok(Some(name.to_owned())),
        (_, Support::Ready(_)) => "it is not loaded on this node: load it on every node with `apparmor_parser -r FILE`",
        (_, Support::Inactive) => "this node does not use AppArmor: remove the security option, or use other nodes",
        (_, Support::Unusable(reason)) => reason,
    };
    Err(format!("the container needs the AppArmor profile {name}, but {obstacle}"))
}

fn label(request: &Request<'_>, host: &Support<Policy>) -> Result<Option<Label>, String> {
    let (isolation, options) = (&request.container.isolation, &request.container.isolation.confinement);
    let obstacle = match host {
        Support::Ready(policy) if policy.is_enforcing => None,
        Support::Ready(_) => Some("SELinux is permissive on this node: enforce it, or remove the security option"),
        Support::Inactive => Some("this node does not use SELinux: remove the security option, or use other nodes"),
        Support::Unusable(reason) => Some(reason.as_str()),
    };
    if let Some(obstacle) = obstacle.filter(|_| options.requires_selinux()) {
        return Err(format!("the container needs an SELinux label, but {obstacle}"));
    }
    let Support::Ready(policy) = host else { return Ok(None) };
    let uses_host = isolation.privileged
        || [HostNamespace::Pid, HostNamespace::Ipc].iter().any(|shared| isolation.shares_namespace(*shared))
        || request.has_docker_socket;
    Ok(match &request.parent {
        _ if options.is_without_label() => None,
        _ if options.names_label() => Some(new_label(request, policy)),
        _ if uses_host => None,
        Some(parent) => parent.label.clone(),
        None => Some(new_label(request, policy)),
    })
}

fn new_label(request: &Request<'_>, policy: &Policy) -> Label {
    let options = &request.container.isolation.confinement;
    let or = |given: &str, default: &str| if given.is_empty() { default } else { given }.to_owned();
    let (user, role, file_type) = (or(&options.user, "system_u"), or(&options.role, "system_r"), or(&options.file_type, policy.file_type));
    let level = if options.level.is_empty() { level(request) } else { options.level.clone() };
    Label {
        process: format!("{user}:{role}:{}:{level}", or(&options.process_type, policy.process_type)),
        file: format!("{user}:object_r:{file_type}:{level}"),
        shared_file: format!("system_u:object_r:{}:s0", policy.file_type),
        layer: format!("system_u:object_r:{}:s0", policy.layer_type),
    }
}

/// Returns a level that no other container has, unless it mounts the same private files. It is derived
/// from those files, so that they need no new label at the next start.
fn level(request: &Request<'_>) -> String {
    let level_of = |label: &Label| label.process.splitn(4, ':').last().unwrap_or_default().to_owned();
    let own: BTreeSet<&str> = private_sources(request.container).collect();
    if let Some((_, label)) = request.others.iter().find(|(other, _)| private_sources(other).any(|source| own.contains(source))) {
        return level_of(label);
    }
    let taken: BTreeSet<String> = request.others.iter().map(|(_, label)| level_of(label)).collect();
    let seed = own.first().map_or_else(|| request.task.to_string(), |source| (*source).to_owned());
    let hash = seed.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)) >> 32;
    let pairs = (hash..hash + CATEGORIES * CATEGORIES).map(|number| (number / CATEGORIES % CATEGORIES, number % CATEGORIES));
    let mut levels = pairs.filter(|(one, other)| one != other).map(|(one, other)| format!("s0:c{},c{}", one.min(other), one.max(other)));
    levels.find(|level| !taken.contains(level)).unwrap_or_else(|| "s0".to_owned())
}

fn private_sources(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    let private = container.mounts.iter().filter(|mount| mount.sharing.relabel == Some(Relabel::Private));
    private.filter_map(|mount| match &mount.kind {
        MountKind::Bind { source } => Some(source.trim_end_matches('/')),
        MountKind::Volume(volume) => Some(volume.name.as_str()).filter(|name| !name.is_empty()),
        MountKind::Tmpfs { .. } => None,
    })
}

#[cfg(test)]
mod tests {
    use cluster_types::{Mount, MountSharing, SecurityOption};

    use super::*;

    const POLICY: Policy = Policy { process_type: "c_t", file_type: "f_t", layer_type: "l_t", is_enforcing: true };

    fn container(options: &[&str]) -> ContainerSpec {
        let mut container = ContainerSpec::default();
        options.iter().for_each(|option| SecurityOption::parse(option).unwrap().apply(&mut container));
        container
    }

    fn request(task: u128, container: &ContainerSpec) -> Request<'_> {
        Request { task: TaskId::from_bits(task), container, has_docker_socket: false, parent: None, others: Vec::new() }
    }

    fn label_of(request: &Request<'_>) -> Option<Label> {
        label(request, &Support::Ready(POLICY)).unwrap()
    }

    #[test]
    fn a_host_without_confinement_refuses_only_the_containers_that_require_it() {
        let permissive = Support::Ready(Policy { is_enforcing: false, ..POLICY });
        let hosts = [
            HostSupport { apparmor: Support::Inactive, selinux: Support::Inactive },
            HostSupport { apparmor: Support::Unusable("no parser".into()), selinux: Support::Unusable("no module".into()) },
            HostSupport { apparmor: Support::Ready(vec!["other".into()]), selinux: permissive },
        ];
        for host in &hosts {
            let is_refused = |options| choose(&request(1, &container(options)), host).is_err();
            assert_eq!([&[][..], &["apparmor=unconfined", "label=type:spc_t"]].map(is_refused), [false; 2], "{host:?}");
            assert_eq!([&["apparmor=web"][..], &["label=type:web_t"], &["label=level:s0:c1"]].map(is_refused), [true; 3], "{host:?}");
        }
    }

    #[test]
    fn a_privileged_container_gets_only_the_confinement_that_it_names() {
        let host = HostSupport { apparmor: Support::Ready(vec!["web".into()]), selinux: Support::Ready(POLICY) };
        let chosen = |options, privileged| {
            let mut container = container(options);
            container.isolation.privileged = privileged;
            let Confinement { profile, label } = choose(&request(1, &container), &host).unwrap();
            (profile, label.map(|label| label.process.split(':').nth(2).unwrap().to_owned()))
        };
        assert_eq!(chosen(&[], false), (Some(DEFAULT_PROFILE.into()), Some("c_t".into())));
        assert_eq!(chosen(&[], true), (None, None));
        assert_eq!(chosen(&["apparmor=unconfined", "label=disable"], false), (None, None));
        assert_eq!(chosen(&["apparmor=web", "label=type:web_t"], true), (Some("web".into()), Some("web_t".into())));
    }

    #[test]
    fn containers_share_a_level_only_with_their_namespaces_or_private_files() {
        let (plain, mut database) = (container(&[]), container(&[]));
        let first = label_of(&request(1, &plain)).unwrap();
        assert_ne!(label_of(&Request { others: vec![(&plain, &first)], ..request(1, &plain) }).unwrap(), first);
        let parent = Some(Confinement { profile: None, label: Some(first.clone()) });
        assert_eq!(label_of(&Request { parent, ..request(2, &plain) }).unwrap(), first);

        let sharing = MountSharing { relabel: Some(Relabel::Private), ..MountSharing::default() };
        database.mounts =
            vec![Mount { kind: MountKind::Bind { source: "/srv/db".into() }, target: "/db".into(), read_only: false, sharing }];
        assert_eq!(label_of(&request(3, &database)), label_of(&request(4, &database)));
        assert_eq!(label_of(&Request { others: vec![(&database, &first)], ..request(5, &database) }).unwrap(), first);
    }
}
