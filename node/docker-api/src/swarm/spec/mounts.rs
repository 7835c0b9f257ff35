//! Parses a container's mounts, secrets and configs.

use cluster_types::volume::DRIVER_OPTION;
use cluster_types::{FileKind, FileMount, Mount, MountKind, MountSharing, VolumeMount, VolumeOptions};

use crate::swarm::fields::Fields;

pub(super) fn mount(mount: &Fields<'_>) -> Mount {
    mount.allow_only("Type", &["bind", "volume", "tmpfs"], "use bind, volume or tmpfs");
    // Accept and ignore `Consistency`, which only has an effect on macOS.
    mount.get::<String>("Consistency");
    let (options, mut sharing) = (mount.at("BindOptions"), MountSharing::default());
    let kind = match mount.get::<String>("Type").as_str() {
        "volume" => MountKind::Volume(volume(mount.get("Source"), &mount.at("VolumeOptions"))),
        "tmpfs" => tmpfs(&mount.at("TmpfsOptions")),
        _ => bind(mount.get("Source"), &options, &mut sharing),
    };
    Mount { kind, target: mount.get("Target"), read_only: mount.get("ReadOnly"), sharing }
}

fn bind(source: String, options: &Fields<'_>, sharing: &mut MountSharing) -> MountKind {
    options.allow_only("Propagation", &["private", "rprivate", "slave", "rslave", "shared", "rshared"], "use rprivate, rslave or rshared");
    sharing.set(&options.get::<String>("Propagation"));
    options.allow_only("NonRecursive", &[], "bind mounts are always recursive; omit this option");
    ["CreateMountpoint", "ReadOnlyNonRecursive", "ReadOnlyForceRecursive"].iter().for_each(|key| options.ignore::<bool>(key, &[]));
    MountKind::Bind { source }
}

fn volume(name: String, options: &Fields<'_>) -> VolumeMount {
    options.allow_only("Subpath", &[], "volume subpaths are not supported; mount the whole volume");
    let driver = options.at("DriverConfig");
    let mut driver_options: VolumeOptions = driver.get("Options");
    driver_options.extend(driver.non_zero("Name").filter(|name: &String| name != "local").map(|name| (DRIVER_OPTION.to_owned(), name)));
    VolumeMount { name, no_copy: options.get("NoCopy"), options: driver_options, labels: options.get("Labels") }
}

fn tmpfs(options: &Fields<'_>) -> MountKind {
    options.ignore::<Vec<Vec<String>>>("Options", &[]);
    MountKind::Tmpfs { size: options.non_zero("SizeBytes"), mode: options.non_zero("Mode") }
}

/// Parses a secret or config reference, which selects the newest version.
pub(super) fn file_reference(kind: FileKind, reference: &Fields<'_>) -> FileMount {
    let (noun, file) = (kind.noun(), reference.at("File"));
    if reference.at("Runtime").is_present() {
        reference.unsupported("Runtime", "this option is only for Windows");
    }
    let name: String = reference.get(&format!("{noun}Name"));
    let usual = FileMount::newest(kind, &name, &file.non_zero("Name").unwrap_or_else(|| name.clone()));
    let id = format!("{noun}ID");
    let owner = |key| file.non_zero(key).and_then(|number: String| file.ok_or_invalid(key, number.parse())).unwrap_or_default();
    let mode: u32 = file.given("Mode").unwrap_or(usual.mode);
    if mode > 0o777 {
        file.warn("Mode", format!("{mode} gives the permissions {:04o}; an octal mode needs a leading zero", mode & 0o777));
    }
    FileMount {
        object: reference.non_zero(&id).and_then(|text: String| reference.ok_or_invalid(&id, text.parse())).unwrap_or(usual.object),
        uid: owner("UID"),
        gid: owner("GID"),
        mode: mode & 0o777,
        ..usual
    }
}
