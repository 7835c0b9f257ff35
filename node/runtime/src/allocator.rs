//! Keeps the C library's allocator from holding much more than is used. Called by the daemon and the router, which run for months.

/// Gives the kernel what the allocator has free. It would keep most of that for ever.
pub fn trim() {
    // SAFETY: it only releases memory that the allocator has free.
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "malloc_trim has no safe form")]
    unsafe {
        libc::malloc_trim(0)
    };
}

/// One arena for each processor, where the library allows eight. Each thread that waits for the kernel would else fill another, and [`trim`] leaves their ends.
/// To be called before there are threads.
pub fn limit_arenas() {
    // SAFETY: it only sets a number of the allocator.
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "mallopt has no safe form")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, std::thread::available_parallelism().map_or(1, |count| count.get().try_into().unwrap_or(1)))
    };
}
