//! Tests the embedded runtime with real busybox containers. Requires root, cgroups and
//! `/bin/busybox` (package busybox-static).

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod containers {
    #[cfg(target_arch = "x86_64")]
    mod abi;
    mod attach;
    mod comparison;
    mod docker;
    mod exec;
    pub(crate) mod fixture;
    mod health;
    mod host_access;
    mod isolation;
    mod lifecycle;
    mod limits;
    mod logs;
    mod memory;
    mod network;
    mod recovery;
    mod unified;
    mod volumes;
}
