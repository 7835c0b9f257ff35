//! Tunes the glibc allocator so that it does not retain much unused memory. Used by the daemon and
//! the router, which run for months.

/// Returns the allocator's free memory to the kernel. Otherwise glibc retains most of it
/// indefinitely.
pub fn trim() {
    // SAFETY: `malloc_trim` only releases memory that is already free.
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "malloc_trim has no safe wrapper")]
    unsafe {
        libc::malloc_trim(0)
    };
}

/// Limits the allocator to one arena per CPU instead of the default eight. Otherwise each blocking
/// thread fills another arena, and [`trim`] does not shrink the tops of those arenas. Call this
/// before spawning threads.
pub fn limit_arenas() {
    // SAFETY: `mallopt` only sets an allocator parameter.
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "mallopt has no safe wrapper")]
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, std::thread::available_parallelism().map_or(1, |count| count.get().try_into().unwrap_or(1)))
    };
}
