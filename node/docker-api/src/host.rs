//! Facts about this host that several resource types report.

/// The Go name of this host's CPU architecture.
pub(crate) const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

/// This host's CPU count and memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostResources {
    pub(crate) cpus: u64,
    /// The total memory in bytes.
    pub(crate) memory: u64,
}

impl HostResources {
    pub(crate) fn read() -> Self {
        let kilobytes = read_value("/proc/meminfo", "MemTotal:").split_whitespace().next().and_then(|number| number.parse::<u64>().ok());
        Self { cpus: std::thread::available_parallelism().map_or(1, |cpus| cpus.get() as u64), memory: kilobytes.unwrap_or_default() << 10 }
    }
}

/// Returns the rest of the first line in `file` that starts with `key`.
pub(crate) fn read_value(file: &str, key: &str) -> String {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default().trim_matches('"').to_owned()
}
