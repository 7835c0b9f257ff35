//! Parses a container's mounts, secrets and configs.

use cluster_types::{Mount, MountKind, ValueKind, ValueMount, VolumeMount};

use crate::swarm::fields::Fields;

pub(super) fn mount(mount: &Fields<'_>) -> Mount {
    mount.only("Type", &["bind", "volume", "tmpfs"], "use bind, volume or tmpfs");
    // This field only has an effect on macOS.
    mount.get::<String>("Consistency");
    let kind = match mount.get::<String>("Type").as_str() {
        "volume" => MountKind::Volume(volume(mount.get("Source"), &mount.at("VolumeOptions"))),
        "tmpfs" => tmpfs(&mount.at("TmpfsOptions")),
        _ => bind(mount.get("Source"), &mount.at("BindOptions")),
    };
    Mount { kind, target: mount.get("Target"), read_only: mount.get("ReadOnly") }
}

fn bind(source: String, options: &Fields<'_>) -> MountKind {
    options.idle::<String>("Propagation", &["rprivate"]);
    options.only("NonRecursive", &[], "bind mounts are always recursive; omit it");
    ["CreateMountpoint", "ReadOnlyNonRecursive", "ReadOnlyForceRecursive"].iter().for_each(|key| options.idle::<bool>(key, &[]));
    MountKind::Bind { source }
}

fn volume(name: String, options: &Fields<'_>) -> VolumeMount {
    options.only("Subpath", &[], "mount the whole volume");
    let driver = options.at("DriverConfig");
    driver.only("Name", &["local"], "the only volume driver is local, which can also mount NFS and CIFS");
    VolumeMount { name, no_copy: options.get("NoCopy"), options: driver.get("Options"), labels: options.get("Labels") }
}

fn tmpfs(options: &Fields<'_>) -> MountKind {
    options.idle::<Vec<Vec<String>>>("Options", &[]);
    MountKind::Tmpfs { size: options.said("SizeBytes"), mode: options.said("Mode") }
}

/// Parses a secret or config reference, which selects the newest version.
pub(super) fn value(kind: ValueKind, reference: &Fields<'_>) -> ValueMount {
    let (noun, file) = (kind.noun(), reference.at("File"));
    if reference.at("Runtime").is_there() {
        reference.refuse("Runtime", "this option is only for Windows");
    }
    let name: String = reference.get(&format!("{noun}Name"));
    let usual = ValueMount::newest(kind, &name, &file.said("Name").unwrap_or_else(|| name.clone()));
    let id = format!("{noun}ID");
    let owner = |key| file.said(key).and_then(|number: String| file.sound(key, number.parse())).unwrap_or_default();
    ValueMount {
        object: reference.said(&id).and_then(|text: String| reference.sound(&id, text.parse())).unwrap_or(usual.object),
        uid: owner("UID"),
        gid: owner("GID"),
        mode: file.given("Mode").unwrap_or(usual.mode),
        ..usual
    }
}
