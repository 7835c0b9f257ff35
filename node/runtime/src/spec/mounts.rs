//! The mounts of a container: Docker's defaults, its three written files, and what the spec asks for.

use std::path::PathBuf;

use cluster_types::{Guard, Isolation, Mount, MountKind, Shared, VolumeMount};
use serde_json::{Value, json};

use super::{HostPaths, SpecError};
use crate::cgroup::Layout;
use crate::docker_socket;
use crate::record::Record;

/// Paths that show nothing.
const MASKED_PATHS: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];

/// Paths that cannot be written. The folder of the control groups is one, because the mounts in it have to be made first.
const READ_ONLY_PATHS: [&str; 6] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger", GROUPS];

/// Where control groups are seen.
const GROUPS: &str = "/sys/fs/cgroup";

/// Which paths show nothing, and which cannot be written.
pub(super) fn guarded(isolation: &Isolation) -> (&'static [&'static str], &'static [&'static str]) {
    match (isolation.privileged, isolation.keeps(Guard::Paths)) {
        (true, _) => (&[], &[]),
        (false, true) => (&MASKED_PATHS, &READ_ONLY_PATHS),
        (false, false) => (&[], &[GROUPS]),
    }
}

/// Size of `/dev/shm`: Docker's default.
const SHM_SIZE: &str = "size=65536k";

/// All mounts, in the order in which they are made.
pub(super) fn mounts(record: &Record, paths: HostPaths<'_>) -> Result<Value, SpecError> {
    let spec = &record.config.spec.container;
    let more = record.config.standalone.clone().unwrap_or_default();
    let mut all = system_mounts(&spec.isolation, more.shm_size);
    all.extend(cgroup_mounts(record));
    let access = if spec.read_only { "ro" } else { "rw" };
    for (target, source) in [("/etc/resolv.conf", paths.resolv_conf), ("/etc/hostname", paths.hostname), ("/etc/hosts", paths.hosts)] {
        // A mount of the user's own on one of these files replaces it.
        if !spec.mounts.iter().any(|mount| mount.target == target) {
            all.push(json!({ "destination": target, "type": "bind", "source": source, "options": ["bind", "private", access] }));
        }
    }
    let mut volumes = (0..).map(|place: usize| paths.volumes.join(place.to_string()));
    for mount in &wanted(record) {
        all.push(user_mount(mount, &mut volumes, more.executable.contains(&mount.target))?);
    }
    // Last: a file system of the user's own may be where they go.
    for (place, value) in spec.values.iter().enumerate().filter(|(_, value)| !value.fills) {
        let source = paths.values.join(place.to_string());
        all.push(json!({ "destination": value.target, "type": "bind", "source": source, "options": ["bind", "private", "ro", "nosuid", "nodev"] }));
    }
    for mount in &record.edits.mounts {
        all.push(json!({ "destination": mount.target, "type": "bind", "source": mount.source, "options": mount.options }));
    }
    Ok(Value::Array(all))
}

fn system_mounts(isolation: &Isolation, shm_size: u64) -> Vec<Value> {
    let shm_size = if shm_size == 0 { SHM_SIZE.to_owned() } else { format!("size={shm_size}") };
    let mount =
        |target: &str, kind: &str, options: &[&str]| json!({ "destination": target, "type": kind, "source": kind, "options": options });
    let shm = match isolation.has(Shared::Ipc) {
        true => {
            json!({ "destination": "/dev/shm", "type": "bind", "source": "/dev/shm", "options": ["rbind", "rprivate", "nosuid", "noexec", "nodev"] })
        }
        false => mount("/dev/shm", "tmpfs", &["nosuid", "noexec", "nodev", "mode=1777", &shm_size]),
    };
    vec![
        mount("/proc", "proc", &["nosuid", "noexec", "nodev"]),
        mount("/dev", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        mount("/dev/pts", "devpts", &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
        mount("/sys", "sysfs", &["nosuid", "noexec", "nodev", access(isolation)]),
        mount("/dev/mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
        shm,
    ]
}

/// What may be done with what the kernel shows.
fn access(isolation: &Isolation) -> &'static str {
    if isolation.privileged { "rw" } else { "ro" }
}

/// The container sees its own group, or where it shares them all groups; read-only: it could raise its limits otherwise.
fn cgroup_mounts(record: &Record) -> Vec<Value> {
    let isolation = &record.config.spec.container.isolation;
    let (access, common) = (access(isolation), ["nosuid", "noexec", "nodev"]);
    let mount = |target: &str, kind: &str, source: &str, options: &[&str]| {
        let options = [options, &common].concat();
        json!({ "destination": target, "type": kind, "source": source, "options": options })
    };
    let Layout::Split { controllers } = &record.layout else { return vec![mount(GROUPS, "cgroup", "cgroup", &[access])] };
    let group = if isolation.has(Shared::Cgroup) { "" } else { record.cgroup.trim_start_matches('/') };
    let folder = |controller: &String| {
        let target = format!("{GROUPS}/{controller}");
        mount(&target, "bind", format!("{target}/{group}").trim_end_matches('/'), &["bind", access])
    };
    let root = mount(GROUPS, "tmpfs", "tmpfs", &["mode=755", "size=64k"]);
    std::iter::once(root).chain(controllers.iter().map(folder)).collect()
}

/// What the user asked for, and the volumes that the image wants beside; what lies within another comes after it.
pub(crate) fn wanted(record: &Record) -> Vec<Mount> {
    let mut all = docker_socket::mounts(&record.config.spec.container, record.docker_socket.as_deref());
    for target in &record.image.volumes {
        let place = components(target);
        // Some authors write what no mount can be, and docker takes it for nothing.
        let is_path = target.starts_with('/') && !place.is_empty() && !place.contains(&"..") && !target.contains('\0');
        if is_path && all.iter().all(|mount| components(&mount.target) != place) {
            all.push(Mount { kind: MountKind::Volume(VolumeMount::default()), target: target.clone(), read_only: false });
        }
    }
    all.sort_by_key(|mount| components(&mount.target).len());
    all
}

fn components(path: &str) -> Vec<&str> {
    path.split('/').filter(|part| !part.is_empty() && *part != ".").collect()
}

/// Whether a volume's name is that of one folder.
pub(crate) fn is_volume_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn user_mount(mount: &Mount, volumes: &mut impl Iterator<Item = PathBuf>, is_executable: bool) -> Result<Value, SpecError> {
    let target = &mount.target;
    if !target.starts_with('/') || target == "/" || target.contains('\0') || target.split('/').any(|part| part == "..") {
        return Err(SpecError(format!("the mount target `{target}` is not an absolute path below the root")));
    }
    let access = if mount.read_only { "ro" } else { "rw" };
    match &mount.kind {
        MountKind::Bind { source } if !source.starts_with('/') => {
            Err(SpecError(format!("the mount source `{source}` is not an absolute path")))
        }
        MountKind::Bind { source } => {
            // Also what is mounted below the source is shown, and read-only where asked.
            let access = if mount.read_only { "rro" } else { "rw" };
            Ok(json!({ "destination": target, "type": "bind", "source": source, "options": ["rbind", "rprivate", access] }))
        }
        MountKind::Volume(_) => {
            // Devices in it would be of use in every container that has it.
            let (source, access) = (volumes.next(), if mount.read_only { "rro" } else { "rw" });
            Ok(json!({ "destination": target, "type": "bind", "source": source, "options": ["rbind", "rprivate", "nodev", access] }))
        }
        MountKind::Tmpfs { size, mode } => {
            let mut options = vec!["nosuid".to_owned(), "nodev".to_owned(), "noexec".to_owned(), access.to_owned()];
            options.retain(|option| option != "noexec" || !is_executable);
            options.push(format!("mode={:o}", mode.unwrap_or(0o1777) & 0o7777));
            options.extend(size.map(|bytes| format!("size={bytes}")));
            Ok(json!({ "destination": target, "type": "tmpfs", "source": "tmpfs", "options": options }))
        }
    }
}
