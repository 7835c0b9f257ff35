//! Computes a container's mounts: Docker's defaults, the generated files in `/etc`, and the mounts
//! in the spec.

use std::path::{Path, PathBuf};

use cluster_types::{self as types, Cause, HostNamespace, Isolation, MountKind, Propagation, Protection, VolumeMount};
use rustix::mount::MountAttrFlags as Flags;

use super::SpecError;
use crate::cgroup::Layout;
use crate::devices::BindMount;
use crate::docker_socket;
use crate::process_id::ProcessId;
use crate::record::{ContainerDir, Record};

/// A mount in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) target: String,
    pub(crate) source: MountSource,
    /// The mount flags, which also apply to submounts of the source.
    pub(crate) flags: Flags,
    /// Whether the target may be in `/proc` or `/sys`, or `/dev` itself.
    pub(crate) may_cover_kernel_path: bool,
}

/// The source of a mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MountSource {
    /// A new file system of this type, with options. They may include a propagation type.
    New(&'static str, Vec<String>),
    /// A bind mount of a host path.
    Path(PathBuf),
    /// A recursive bind mount of a host path.
    Tree(PathBuf),
    /// A recursive bind mount of a host path that sees the host's later mounts.
    Slave(PathBuf),
    /// The same, whose own later mounts the host sees too.
    Shared(PathBuf),
    /// A bind mount of a symlink itself.
    Link(PathBuf),
    /// A bind mount of the same target in the container of this process.
    Parent(ProcessId),
}

const WRITABLE: Flags = Flags::empty();
const READ_ONLY: Flags = Flags::MOUNT_ATTR_RDONLY;
const NO_DEVICES: Flags = Flags::MOUNT_ATTR_NODEV;
const NO_SETUID: Flags = Flags::MOUNT_ATTR_NOSUID;
const NO_EXEC: Flags = Flags::MOUNT_ATTR_NOEXEC;
/// `nodev`, `nosuid` and `noexec`.
const DATA_ONLY: Flags = NO_DEVICES.union(NO_SETUID).union(NO_EXEC);

/// The option names of the flags, as used by `mount` and OCI runtimes.
pub(super) const FLAGS: [(&str, Flags); 7] = [
    ("ro", READ_ONLY),
    ("nodev", NO_DEVICES),
    ("nosuid", NO_SETUID),
    ("noexec", NO_EXEC),
    ("noatime", Flags::MOUNT_ATTR_NOATIME),
    ("nodiratime", Flags::MOUNT_ATTR_NODIRATIME),
    ("strictatime", Flags::MOUNT_ATTR_STRICTATIME),
];

impl Mount {
    fn of(target: &str, source: MountSource, flags: Flags) -> Self {
        Self { target: target.to_owned(), source, flags, may_cover_kernel_path: false }
    }

    fn new(target: &str, kind: &'static str, options: &[&str], flags: Flags) -> Self {
        Self::of(target, MountSource::New(kind, options.iter().map(|option| (*option).to_owned()).collect()), flags)
    }
}

fn access(is_read_only: bool) -> Flags {
    if is_read_only { READ_ONLY } else { WRITABLE }
}

/// The paths that are masked with an empty file or directory.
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

/// The paths that are made read-only after mounting. The cgroup root is in this list, rather than
/// mounted read-only, because it must stay writable until its submounts exist.
const READ_ONLY_PATHS: [&str; 6] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger", CGROUP_ROOT];

/// The mount point of the cgroup hierarchies.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Returns the masked paths and the read-only paths.
pub(super) fn protected_paths(isolation: &Isolation) -> (&'static [&'static str], &'static [&'static str]) {
    match (isolation.privileged, isolation.is_enabled(Protection::Paths)) {
        (true, _) => (&[], &[]),
        (false, true) => (&MASKED_PATHS, &READ_ONLY_PATHS),
        (false, false) => (&[], &[CGROUP_ROOT]),
    }
}

/// Docker's default size of `/dev/shm`.
const SHM_SIZE: &str = "size=65536k";

pub(super) fn dev() -> Mount {
    Mount::new("/dev", "tmpfs", &["mode=755", "size=65536k"], NO_SETUID | Flags::MOUNT_ATTR_STRICTATIME)
}

/// Returns the kernel file systems in mount order.
pub(super) fn system(record: &Record) -> Vec<Mount> {
    let isolation = &record.config.spec.container.isolation;
    let shm_size = record.config.standalone.as_ref().map(|more| more.shm_size).filter(|size| *size > 0);
    let shm_size = shm_size.map_or(SHM_SIZE.to_owned(), |size| format!("size={size}"));
    let shm = match record.ipc_parent() {
        Some(parent) => Mount::of("/dev/shm", MountSource::Parent(parent), DATA_ONLY),
        None if isolation.shares_namespace(HostNamespace::Ipc) => host_shm(record),
        None => Mount::new("/dev/shm", "tmpfs", &["mode=1777", &shm_size], DATA_ONLY),
    };
    let mut all = vec![
        Mount::new("/proc", "proc", &[], DATA_ONLY),
        Mount::new("/dev/pts", "devpts", &["newinstance", "ptmxmode=0666", "mode=0620", "gid=5"], NO_SETUID | NO_EXEC),
        Mount::new("/sys", "sysfs", &[], DATA_ONLY | access(!isolation.privileged)),
        Mount::new("/dev/mqueue", "mqueue", &[], DATA_ONLY),
        shm,
    ];
    if record.config.spec.container.mounts.iter().any(is_dev) {
        // The requested mount brings its own submounts, and would only hide these.
        all.retain(|mount| !mount.target.starts_with("/dev/"));
    }
    all.extend(cgroup_mounts(record));
    all
}

fn is_dev(mount: &types::Mount) -> bool {
    Path::new(&mount.target) == Path::new("/dev")
}

/// Returns the host's `/dev/shm`, for a container that shares its IPC namespace.
fn host_shm(record: &Record) -> Mount {
    Mount::of("/dev/shm", MountSource::Tree("/dev/shm".into()), if record.config.follows_docker() { WRITABLE } else { DATA_ONLY })
}

/// Returns a symlink for each v1 controller that shares a hierarchy, such as `cpu` to `cpu,cpuacct`.
pub(super) fn cgroup_links(layout: &Layout) -> Vec<(String, String)> {
    let Layout::Split { controllers } = layout else { return Vec::new() };
    let shared = controllers.iter().filter(|hierarchy| hierarchy.contains(','));
    shared.flat_map(|hierarchy| hierarchy.split(',').map(move |name| (name.to_owned(), hierarchy.clone()))).collect()
}

/// Returns the mounts for the container's own cgroup, or for the whole hierarchy if the container
/// shares the host's cgroup namespace. The mounts are read-only unless the container is privileged,
/// so that it cannot raise its own limits.
fn cgroup_mounts(record: &Record) -> Vec<Mount> {
    let isolation = &record.config.spec.container.isolation;
    let group = if isolation.shares_namespace(HostNamespace::Cgroup) { "" } else { &record.cgroup };
    let shown =
        |target: &str| Mount::of(target, MountSource::Path(format!("{target}{group}").into()), DATA_ONLY | access(!isolation.privileged));
    let Layout::Split { controllers } = &record.layout else { return vec![shown(CGROUP_ROOT)] };
    let root = Mount::new(CGROUP_ROOT, "tmpfs", &["mode=755", "size=64k"], DATA_ONLY);
    std::iter::once(root).chain(controllers.iter().map(|controller| shown(&format!("{CGROUP_ROOT}/{controller}")))).collect()
}

/// Returns the generated files in `/etc` and the requested mounts, in mount order.
pub(super) fn container_mounts(record: &Record, directory: &ContainerDir) -> Result<Vec<Mount>, SpecError> {
    let spec = &record.config.spec.container;
    let mut all = Vec::new();
    for (target, source) in [
        ("/etc/resolv.conf", directory.resolv_conf()),
        ("/etc/hostname", directory.mounted_hostname(record)),
        ("/etc/hosts", directory.hosts()),
    ] {
        // A user's mount at the same target replaces the generated file.
        if !spec.mounts.iter().any(|mount| mount.target == target) {
            all.push(Mount::of(target, MountSource::Path(source), access(spec.read_only)));
        }
    }
    let mut volumes = (0..).map(|place| directory.volume(place));
    for mount in &requested_mounts(record) {
        let options = record.config.tmpfs_options(&mount.target);
        let wanted = with_tmpfs_options(user_mount(record, mount, &mut volumes)?, options);
        all.push(match isolated_bind(record, directory, mount) {
            Some(staged) => Mount { source: MountSource::Path(staged), ..wanted },
            None => wanted,
        });
        if is_dev(mount) && spec.isolation.shares_namespace(HostNamespace::Ipc) {
            all.push(host_shm(record));
        }
    }
    // Secrets and configs come later, because their targets may be inside a user's mount.
    for (place, value) in spec.values.iter().enumerate().filter(|(_, value)| !value.fills) {
        all.push(Mount::of(
            &value.target,
            MountSource::Path(directory.staged_files().join(place.to_string())),
            READ_ONLY | NO_SETUID | NO_DEVICES,
        ));
    }
    all.extend(record.edits.mounts.iter().map(granted));
    // Bind-mount the symlink to the Docker socket instead of creating it at the target, because the
    // target may be read-only or in a shared volume.
    let sockets = docker_socket::targets(spec).filter(|_| record.docker_socket.is_some());
    all.extend(sockets.map(|target| Mount::of(target, MountSource::Link(directory.socket_link()), READ_ONLY)));
    Ok(all)
}

/// Returns where the launcher stages a bind mount if the container is that of a restore test.
pub(crate) fn isolated_bind(record: &Record, directory: &ContainerDir, mount: &types::Mount) -> Option<PathBuf> {
    let container = &record.config.spec.container;
    let is_isolated = matches!(mount.kind, MountKind::Bind { .. }) && container.labels.contains_key(types::backup::SCRATCH_LABEL);
    let place = container.mounts.iter().position(|other| is_isolated && other == mount)?;
    Some(directory.staging().join("binds").join(place.to_string()))
}

fn granted(mount: &BindMount) -> Mount {
    let has = |word: &str| mount.options.iter().any(|option| option == word || option.strip_prefix('r') == Some(word));
    let source = if has("rbind") { MountSource::Tree } else { MountSource::Path };
    Mount::of(
        &mount.target,
        source(mount.source.clone().into()),
        FLAGS.iter().filter(|(word, _)| has(word)).map(|(_, flag)| *flag).collect(),
    )
}

/// Returns the spec's mounts and the image's volumes, with parent targets before nested ones.
pub(crate) fn requested_mounts(record: &Record) -> Vec<types::Mount> {
    let mut all = docker_socket::mounts(&record.config.spec.container, record.docker_socket.as_deref());
    for target in &record.image.volumes {
        let place = components(target);
        // Some images declare volumes that are not valid mount targets. Like Docker, ignore them.
        let is_path = target.starts_with('/') && !place.is_empty() && !place.contains(&"..") && !target.contains('\0');
        if is_path && all.iter().all(|mount| components(&mount.target) != place) {
            all.push(types::Mount {
                kind: MountKind::Volume(VolumeMount::default()),
                target: target.clone(),
                read_only: false,
                sharing: Default::default(),
            });
        }
    }
    all.sort_by_key(|mount| components(&mount.target).len());
    all
}

fn components(path: &str) -> Vec<&str> {
    path.split('/').filter(|part| !part.is_empty() && *part != ".").collect()
}

/// Returns whether a volume name is valid, which makes it safe as a directory name.
pub(crate) fn is_volume_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn user_mount(record: &Record, mount: &types::Mount, volumes: &mut impl Iterator<Item = PathBuf>) -> Result<Mount, SpecError> {
    let target = &mount.target;
    let is_executable = record.config.standalone.as_ref().is_some_and(|more| more.executable.contains(target));
    if !target.starts_with('/') || target == "/" || target.contains('\0') || target.split('/').any(|part| part == "..") {
        return Err(SpecError(
            Cause::Mount,
            format!("invalid mount target `{target}`: must be an absolute path other than /, without `..`"),
        ));
    }
    let (source, flags) = match &mount.kind {
        MountKind::Bind { source } if !source.starts_with('/') => {
            return Err(SpecError(Cause::Mount, format!("the mount source `{source}` is not an absolute path")));
        }
        MountKind::Bind { source } => match mount.sharing.propagation {
            Propagation::Private => (MountSource::Tree(source.into()), WRITABLE),
            Propagation::Slave | Propagation::Rslave => (MountSource::Slave(source.into()), WRITABLE),
            Propagation::Shared | Propagation::Rshared => (MountSource::Shared(source.into()), WRITABLE),
        },
        // Docker allows device nodes in volumes, which chroots and nested containers need. The
        // device rules still decide which of them can be opened.
        MountKind::Volume(_) => {
            (MountSource::Tree(volumes.next().unwrap_or_default()), if record.config.follows_docker() { WRITABLE } else { NO_DEVICES })
        }
        MountKind::Tmpfs { size, mode } => {
            let options = [Some(format!("mode={:o}", mode.unwrap_or(0o1777) & 0o7777)), size.map(|bytes| format!("size={bytes}"))];
            (
                MountSource::New("tmpfs", options.into_iter().flatten().collect()),
                if is_executable { DATA_ONLY - NO_EXEC } else { DATA_ONLY },
            )
        }
    };
    Ok(Mount { may_cover_kernel_path: mount.may_cover_kernel_path(), ..Mount::of(target, source, flags | access(mount.read_only)) })
}

fn with_tmpfs_options(mut mount: Mount, options: &[String]) -> Mount {
    let MountSource::New(_, settings) = &mut mount.source else { return mount };
    for option in options {
        match option.as_str() {
            "exec" => mount.flags -= NO_EXEC,
            "suid" => mount.flags -= NO_SETUID,
            "dev" => mount.flags -= NO_DEVICES,
            // As in `mount(2)`, `strictatime` takes precedence.
            "noatime" if options.iter().any(|other| other == "strictatime") => {}
            "noatime" => mount.flags |= Flags::MOUNT_ATTR_NOATIME,
            "nodiratime" => mount.flags |= Flags::MOUNT_ATTR_NODIRATIME,
            "strictatime" => mount.flags |= Flags::MOUNT_ATTR_STRICTATIME,
            _ => settings.push(option.clone()),
        }
    }
    mount
}
