//! Tests the embedded runtime with real busybox containers. Requires root, cgroups and
//! `/bin/busybox` (package busybox-static).

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod containers {
    #[cfg(target_arch = "x86_64")]
    mod abi;
    mod attach;
    mod compared;
    mod exec;
    pub(crate) mod fixture;
    mod health;
    mod isolation;
    mod life;
    mod limits;
    mod logs;
    mod memory;
    mod network;
    mod opened;
    mod survival;
    mod unified;
    mod volumes;
}
