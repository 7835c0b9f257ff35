//! Decides by how much the pool's file grows.

const MIB: u64 = 1 << 20;

pub(super) const INITIAL_BYTES: u64 = 1_024 * MIB;
/// The pool leaves this much of the host's disk to the daemon and to other volumes.
pub(super) const HOST_RESERVE_BYTES: u64 = 1_024 * MIB;
/// btrfs assigns space to either data or metadata. If all is assigned, it can be full although it reports free space.
const MIN_UNALLOCATED_BYTES: u64 = 512 * MIB;
const STEP_BYTES: u64 = 256 * MIB;

#[derive(Debug, Clone, Copy)]
pub(super) struct Space {
    /// The bytes that files in the pool can use.
    pub(super) free: u64,
    /// The part of the pool that is assigned to neither data nor metadata.
    pub(super) unallocated: u64,
    /// The free space of the disk that has the pool's file.
    pub(super) host_free: u64,
}

impl Space {
    /// Returns the bytes to add so that `wanted` are free, as far as the host can spare them.
    pub(super) fn growth(self, wanted: u64) -> u64 {
        let missing = wanted.saturating_sub(self.free).max(MIN_UNALLOCATED_BYTES.saturating_sub(self.unallocated));
        let spare_steps = self.host_free.saturating_sub(HOST_RESERVE_BYTES) / STEP_BYTES;
        missing.div_ceil(STEP_BYTES).min(spare_steps) * STEP_BYTES
    }
}

/// Returns a figure from the output of `btrfs filesystem usage --raw`.
pub(super) fn figure(usage: &str, label: &str) -> Option<u64> {
    usage.lines().find_map(|line| line.trim().strip_prefix(label)?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_grows_in_steps_and_leaves_the_host_its_reserve() {
        let growth = |free: u64, unallocated: u64, host_free: u64, wanted: u64| {
            Space { free: free * MIB, unallocated: unallocated * MIB, host_free: host_free * MIB }.growth(wanted.saturating_mul(MIB)) / MIB
        };
        assert_eq!(growth(900, 600, 9_000, 900), 0);
        assert_eq!(growth(900, 600, 9_000, 901), 256);
        assert_eq!(growth(900, 0, 9_000, 0), 512, "metadata needs unallocated space");
        assert_eq!(growth(0, 0, 1_400, u64::MAX), 256);
        assert_eq!(growth(0, 0, 500, 1), 0);
    }
}
