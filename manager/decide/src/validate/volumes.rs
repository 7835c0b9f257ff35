//! Validates volumes: their names, which become directory names on nodes, and the options of
//! Docker's `local` driver.

use std::collections::BTreeMap;

use cluster_types::backup::POLICY_LABEL;
use cluster_types::standby::MIN_MAX_LOSS;
use cluster_types::volume::{is_node_local, plugin};
use cluster_types::{MountKind, ServiceSpec, VolumeMount, VolumeOptions};

use super::syntax::{self, Quoted};
use super::{Problems, labels, mounts};
use crate::base::template;
use crate::queries::backup_policy::check_volume_label;

const MAX_MAX_LOSS: std::time::Duration = std::time::Duration::from_secs(24 * 60 * 60);
/// The supported mount types. `none` binds a directory of the host.
const MOUNT_TYPES: [&str; 6] = ["none", "tmpfs", "nfs", "nfs4", "cifs", "smb3"];

pub(super) fn name(problems: &mut Problems, name: &str) {
    if !syntax::is_file_name(&template::sample(name)) {
        let rule = "use letters, digits, `-`, `_` and `.`, starting and ending with a \
         letter or digit; to mount a host directory, use type=bind";
        problems.add("name", format!("{} is not a valid volume name: {rule}", Quoted(name)));
    }
}

pub(super) fn mount(problems: &mut Problems, volume: &VolumeMount) {
    match template::problem(&volume.name) {
        Some(problem) => problems.add("name", problem),
        None if volume.name.is_empty() && plugin(&volume.options).is_none() => {}
        None => name(problems, &volume.name),
    }
    labels(problems, &volume.labels);
    backup_policy(problems, &volume.labels);
    options(problems, &volume.options);
}

/// A setting for a volume that is no longer mounted has no effect, and is allowed so that any client can remove a mount.
pub(super) fn standbys(problems: &mut Problems, spec: &ServiceSpec) {
    for mount in spec.task.container.volumes() {
        let reason = match spec.settings.standbys.get(&mount.name) {
            None => continue,
            Some(limit) if !(MIN_MAX_LOSS..=MAX_MAX_LOSS).contains(limit) => "max-loss must be between 20s and 24h",
            Some(_) if spec.mode.is_global() => "a global service has a separate volume on each node",
            Some(_) if !mount.options.is_empty() => "it has driver options, so the cluster does not manage its data",
            Some(_) if spec.task.container.volumes().any(|other| !other.options.is_empty() && is_node_local(&other.options)) => {
                "the service also mounts a volume with a `device` on its host, which could not follow"
            }
            Some(_) => continue,
        };
        problems.add("settings.standbys", format!("volume {} cannot have a standby: {reason}", Quoted(&mount.name)));
    }
}

pub(super) fn backup_policy(problems: &mut Problems, labels: &BTreeMap<String, String>) {
    check_volume_label(labels).unwrap_or_else(|why| problems.add("labels", format!("{POLICY_LABEL}: {why}")));
}

pub(super) fn options(problems: &mut Problems, options: &VolumeOptions) {
    let option = |key: &str| options.get(key).map(String::as_str);
    if options.values().any(|value| syntax::has_nul(value)) {
        problems.add("options", "must not contain a NUL character");
    }
    if let Some(plugin) = plugin(options) {
        if !plugin.split(['/', ':']).all(syntax::is_file_name) {
            problems.add("options", format!("{} is not a valid name of a volume plugin", Quoted(plugin)));
        }
        return;
    }
    if let Some(other) = options.keys().find(|key| !["type", "device", "o"].contains(&key.as_str())) {
        problems.add("options", format!("{} is not an option of the local driver: use type, device and o", Quoted(other)));
    }
    match (option("type"), option("device")) {
        (None, None) if option("o").is_none() => {}
        (None, _) => problems.add("options", format!("a type is required: use one of {}", MOUNT_TYPES.join(", "))),
        (Some(kind), _) if !MOUNT_TYPES.contains(&kind) => {
            problems.add("options", format!("type {} is not supported: use one of {}", Quoted(kind), MOUNT_TYPES.join(", ")));
        }
        (Some("tmpfs"), _) => {}
        (Some(kind), None) => problems.add("options", format!("type {kind} requires a device")),
        (Some("none"), Some(device)) => {
            if let Err(reason) = mounts::check_path(device) {
                problems.add("options", format!("device {} {reason}", Quoted(device)));
            }
        }
        (Some(_), Some(_)) => {}
    }
}

/// Checks that a replica's volume names do not use node template fields. The volume determines the
/// replica's node, so its name must be known before the node is chosen.
pub(super) fn names(problems: &mut Problems, spec: &ServiceSpec) {
    for (place, mount) in spec.task.container.mounts.iter().enumerate().filter(|_| !spec.mode.is_global()) {
        let MountKind::Volume(volume) = &mount.kind else { continue };
        if template::references_node(&volume.name) {
            let reason = format!(
                "{} must not depend on the node, because the volume determines the replica's node: use {{{{.Task.Slot}}}}",
                Quoted(&volume.name)
            );
            problems.add(&format!("task.container.mounts[{place}].name"), reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed::spec;
    use cluster_types::Mount;

    fn with(name: &str, options: &[(&str, &str)]) -> ServiceSpec {
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let volume = VolumeMount { name: name.to_owned(), options, ..VolumeMount::default() };
        let mut spec = spec("web", 1);
        spec.task.container.mounts =
            vec![Mount { kind: MountKind::Volume(volume), target: "/data".to_owned(), read_only: false, sharing: Default::default() }];
        spec
    }

    #[test]
    fn volume_names_must_be_valid_directory_names_and_options_mountable() {
        let why = |name: &str, options: &[(&str, &str)]| {
            super::super::service(&with(name, options)).first().map(|problem| problem.reason.clone()).unwrap_or_default()
        };
        for name in ["", "data", "data-{{.Task.Slot}}", "{{.Service.Name}}.db"] {
            assert_eq!(why(name, &[]), "", "{name}");
        }
        for name in ["../etc", "/data", "a b", "a@b", ".x"] {
            assert!(why(name, &[]).contains("is not a valid volume name"), "{name}");
        }
        assert!(why("data-{{.Node.Hostname}}", &[]).contains("must not depend on the node"));
        assert_eq!(why("a", &[("type", "nfs"), ("device", ":/a"), ("o", "addr=10.0.0.1")]), "");
        assert!(why("a", &[("device", "/a")]).contains("a type is required"));
        assert!(why("a", &[("type", "none"), ("device", "a")]).contains("is not an absolute path"));
        assert!(why("a", &[("type", "proc"), ("device", "a")]).contains("is not supported"));
        assert!(why("a", &[("size", "1")]).contains("is not an option"));
        assert_eq!(why("a", &[("cluster.driver", "rexray/dobs:0.11"), ("size", "1")]), "");
        assert!(why("a", &[("cluster.driver", "../docker")]).contains("is not a valid name of a volume plugin"));
    }
}
