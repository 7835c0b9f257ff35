//! The names of Linux capabilities, resource limits and tmpfs flags. They are used to validate specs
//! and to start containers.

/// All capabilities by number (`linux/capability.h`), without `CAP_`.
pub const CAPABILITIES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// The resource limits of a process (getrlimit(2)), lower case, without `RLIMIT_`; `as` is the
/// address space.
pub const ULIMITS: [&str; 16] = [
    "as",
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// The flags that Docker accepts for a tmpfs, grouped by the property that they set. Each group has
/// the flags that select the default, and then those that change it.
const TMPFS_FLAGS: [(&[&str], &[&str]); 11] = [
    (&["rw"], &["ro"]),
    (&["noexec"], &["exec"]),
    (&["nosuid"], &["suid"]),
    (&["nodev"], &["dev"]),
    (&["async"], &["sync"]),
    (&["nomand"], &["mand"]),
    (&["atime"], &["noatime"]),
    (&["diratime"], &["nodiratime"]),
    (&["nostrictatime"], &["strictatime"]),
    // A new file system has no master from which it could receive mounts, so a slave is private.
    (&["private", "rprivate", "slave", "rslave"], &["shared", "rshared", "unbindable", "runbindable"]),
    // The kernel uses `relatime` unless `noatime` or `strictatime` is set, even with `norelatime`.
    (&["", "defaults", "relatime", "norelatime"], &[]),
];

/// Returns whether an option is a flag that changes a default of a tmpfs.
#[must_use]
pub fn is_tmpfs_flag(option: &str) -> bool {
    option == "dirsync" || TMPFS_FLAGS.iter().any(|(_, changes)| changes.contains(&option))
}

/// Splits the options of a tmpfs, such as `exec,size=1m`. The result omits the options that a later
/// one overrides, and the flags that select a default.
#[must_use]
pub fn effective_tmpfs_options(text: &str) -> Vec<&str> {
    fn property(option: &str) -> &str {
        let group = TMPFS_FLAGS.iter().find(|(defaults, changes)| defaults.contains(&option) || changes.contains(&option));
        group.map_or_else(|| option.split_inclusive('=').next().unwrap_or_default(), |(defaults, _)| defaults[0])
    }
    let mut seen = std::collections::BTreeSet::new();
    let last = text.rsplit(',').filter(|option| seen.insert(property(option)));
    let mut options: Vec<&str> = last.filter(|option| TMPFS_FLAGS.iter().all(|(defaults, _)| !defaults.contains(option))).collect();
    options.reverse();
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_tmpfs_option_for_each_property_wins_and_defaults_are_omitted() {
        for (text, expected) in [
            ("", ""),
            ("rw,noexec,nosuid,relatime,defaults,rprivate", ""),
            ("exec,ro,noexec,rw,shared,slave", ""),
            ("noexec,size=1m,exec,noatime,size=2m,unknown", "exec,noatime,size=2m,unknown"),
        ] {
            assert_eq!(effective_tmpfs_options(text).join(","), expected, "{text}");
        }
    }
}
