//! The mounts of a container: Docker's defaults, its three written files, and what the spec asks for.

use std::path::PathBuf;

use cluster_types::{self as types, Guard, Isolation, MountKind, Shared, VolumeMount};
use rustix::mount::MountAttrFlags as Flags;

use super::SpecError;
use crate::cgroup::Layout;
use crate::docker_socket;
use crate::grant::BindMount;
use crate::record::{Folder, Record};

/// One mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) target: String,
    pub(crate) source: Source,
    /// They hold for all that is mounted below its source too.
    pub(crate) flags: Flags,
}

/// What a mount shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// A new file system of a kind, with its options.
    New(&'static str, Vec<String>),
    /// A path of the host.
    Path(PathBuf),
    /// The same with what is mounted below it.
    Tree(PathBuf),
    /// A link itself.
    Link(PathBuf),
}

const WRITABLE: Flags = Flags::empty();
const READ_ONLY: Flags = Flags::MOUNT_ATTR_RDONLY;
const NO_DEVICES: Flags = Flags::MOUNT_ATTR_NODEV;
const NO_SETUID: Flags = Flags::MOUNT_ATTR_NOSUID;
const NO_PROGRAMS: Flags = Flags::MOUNT_ATTR_NOEXEC;
/// Nothing there is more than data.
const INERT: Flags = NO_DEVICES.union(NO_SETUID).union(NO_PROGRAMS);

/// The flags by the words that `mount` and other runtimes have for them.
pub(super) const FLAGS: [(&str, Flags); 5] = [
    ("ro", READ_ONLY),
    ("nodev", NO_DEVICES),
    ("nosuid", NO_SETUID),
    ("noexec", NO_PROGRAMS),
    ("strictatime", Flags::MOUNT_ATTR_STRICTATIME),
];

impl Mount {
    fn of(target: &str, source: Source, flags: Flags) -> Self {
        Self { target: target.to_owned(), source, flags }
    }

    fn new(target: &str, kind: &'static str, options: &[&str], flags: Flags) -> Self {
        Self::of(target, Source::New(kind, options.iter().map(|option| (*option).to_owned()).collect()), flags)
    }
}

fn access(is_read_only: bool) -> Flags {
    if is_read_only { READ_ONLY } else { WRITABLE }
}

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

pub(super) fn dev() -> Mount {
    Mount::new("/dev", "tmpfs", &["mode=755", "size=65536k"], NO_SETUID | Flags::MOUNT_ATTR_STRICTATIME)
}

/// What the kernel shows, in the order in which it is mounted.
pub(super) fn system(record: &Record) -> Vec<Mount> {
    let isolation = &record.config.spec.container.isolation;
    let shm_size = record.config.standalone.as_ref().map(|more| more.shm_size).filter(|size| *size > 0);
    let shm_size = shm_size.map_or(SHM_SIZE.to_owned(), |size| format!("size={size}"));
    let shm = match isolation.has(Shared::Ipc) {
        true => Mount::of("/dev/shm", Source::Tree("/dev/shm".into()), INERT),
        false => Mount::new("/dev/shm", "tmpfs", &["mode=1777", &shm_size], INERT),
    };
    let mut all = vec![
        Mount::new("/proc", "proc", &[], INERT),
        Mount::new("/dev/pts", "devpts", &["newinstance", "ptmxmode=0666", "mode=0620", "gid=5"], NO_SETUID | NO_PROGRAMS),
        Mount::new("/sys", "sysfs", &[], INERT | access(!isolation.privileged)),
        Mount::new("/dev/mqueue", "mqueue", &[], INERT),
        shm,
    ];
    all.extend(cgroup_mounts(record));
    all
}

/// The container sees its own group, or where it shares them all groups; read-only: it could raise its limits otherwise.
fn cgroup_mounts(record: &Record) -> Vec<Mount> {
    let isolation = &record.config.spec.container.isolation;
    let group = if isolation.has(Shared::Cgroup) { "" } else { &record.cgroup };
    let shown = |target: &str| Mount::of(target, Source::Path(format!("{target}{group}").into()), INERT | access(!isolation.privileged));
    let Layout::Split { controllers } = &record.layout else { return vec![shown(GROUPS)] };
    let root = Mount::new(GROUPS, "tmpfs", &["mode=755", "size=64k"], INERT);
    std::iter::once(root).chain(controllers.iter().map(|controller| shown(&format!("{GROUPS}/{controller}")))).collect()
}

/// Its three written files and what was asked for, in the order in which they are mounted.
pub(super) fn asked(record: &Record, folder: &Folder) -> Result<Vec<Mount>, SpecError> {
    let spec = &record.config.spec.container;
    let executable = record.config.standalone.as_ref().map_or(&[][..], |more| &more.executable);
    let mut all = Vec::new();
    for (target, source) in
        [("/etc/resolv.conf", folder.resolv_conf()), ("/etc/hostname", folder.hostname()), ("/etc/hosts", folder.hosts())]
    {
        // A mount of the user's own on one of these files replaces it.
        if !spec.mounts.iter().any(|mount| mount.target == target) {
            all.push(Mount::of(target, Source::Path(source), access(spec.read_only)));
        }
    }
    let mut volumes = (0..).map(|place| folder.volume(place));
    for mount in &wanted(record) {
        all.push(user_mount(mount, &mut volumes, executable.contains(&mount.target))?);
    }
    // Last: a file system of the user's own may be where they go.
    for (place, value) in spec.values.iter().enumerate().filter(|(_, value)| !value.fills) {
        all.push(Mount::of(&value.target, Source::Path(folder.values().join(place.to_string())), READ_ONLY | NO_SETUID | NO_DEVICES));
    }
    all.extend(record.edits.mounts.iter().map(granted));
    // The link is mounted, not written: its place may be read-only, or in a volume that others see.
    let sockets = docker_socket::targets(spec).filter(|_| record.docker_socket.is_some());
    all.extend(sockets.map(|target| Mount::of(target, Source::Link(folder.socket_link()), READ_ONLY)));
    Ok(all)
}

fn granted(mount: &BindMount) -> Mount {
    let has = |word: &str| mount.options.iter().any(|option| option == word || option.strip_prefix('r') == Some(word));
    let source = if has("rbind") { Source::Tree } else { Source::Path };
    Mount::of(
        &mount.target,
        source(mount.source.clone().into()),
        FLAGS.iter().filter(|(word, _)| has(word)).map(|(_, flag)| *flag).collect(),
    )
}

/// What the user asked for, and the volumes that the image wants beside; what lies within another comes after it.
pub(crate) fn wanted(record: &Record) -> Vec<types::Mount> {
    let mut all = docker_socket::mounts(&record.config.spec.container, record.docker_socket.as_deref());
    for target in &record.image.volumes {
        let place = components(target);
        // Some authors write what no mount can be, and docker takes it for nothing.
        let is_path = target.starts_with('/') && !place.is_empty() && !place.contains(&"..") && !target.contains('\0');
        if is_path && all.iter().all(|mount| components(&mount.target) != place) {
            all.push(types::Mount { kind: MountKind::Volume(VolumeMount::default()), target: target.clone(), read_only: false });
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

fn user_mount(mount: &types::Mount, volumes: &mut impl Iterator<Item = PathBuf>, is_executable: bool) -> Result<Mount, SpecError> {
    let target = &mount.target;
    if !target.starts_with('/') || target == "/" || target.contains('\0') || target.split('/').any(|part| part == "..") {
        return Err(SpecError(format!("the mount target `{target}` is not an absolute path below the root")));
    }
    let (source, flags) = match &mount.kind {
        MountKind::Bind { source } if !source.starts_with('/') => {
            return Err(SpecError(format!("the mount source `{source}` is not an absolute path")));
        }
        MountKind::Bind { source } => (Source::Tree(source.into()), WRITABLE),
        // Devices in it would be of use in every container that has it.
        MountKind::Volume(_) => (Source::Tree(volumes.next().unwrap_or_default()), NO_DEVICES),
        MountKind::Tmpfs { size, mode } => {
            let options = [Some(format!("mode={:o}", mode.unwrap_or(0o1777) & 0o7777)), size.map(|bytes| format!("size={bytes}"))];
            (Source::New("tmpfs", options.into_iter().flatten().collect()), if is_executable { INERT - NO_PROGRAMS } else { INERT })
        }
    };
    Ok(Mount::of(target, source, flags | access(mount.read_only)))
}
