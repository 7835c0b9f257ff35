//! Frees the memory that the init used during startup and no longer needs. This matters because
//! every container has an init.

use std::convert::Infallible;
use std::fs;
use std::ops::Range;

/// The stack space to keep below the current frame.
const STACK_MARGIN: usize = 16 * 1024;

/// A marker whose address locates the binary's read-only data. That mapping is safe to discard,
/// because the loader does not modify it and the kernel can reload it from the file.
static RODATA_MARKER: [u8; 1] = [1];

/// Discards the heap and the unused stack, then runs `goes_on`, which must never use the heap. Live
/// allocations are discarded too, including the container's secrets. Code pages are dropped and
/// faulted in again on demand; otherwise the OOM killer could see the init as the container's
/// largest process. Errors are ignored.
pub(super) fn discard_memory_and_run(goes_on: impl FnOnce() -> Infallible) -> ! {
    let mark = 0_u8;
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let parts = ["[stack]", "[heap]"].map(|name| disposable(&maps, name, &raw const mark as usize, crate::page::size()));
    let program = [(discard as *const ()).addr(), RODATA_MARKER.as_ptr().addr()].map(|address| read_only_mapping(&maps, address));
    drop(maps);
    parts.into_iter().chain(program).flatten().for_each(discard);
    match goes_on() {}
}

/// Returns the range of a mapping, excluding the stack space around `frame`. The end is rounded
/// down to a page, because `madvise` would round it up into the part that is in use.
fn disposable(maps: &str, name: &str, frame: usize, page: usize) -> Option<Range<usize>> {
    let whole = range(maps.lines().find(|line| line.ends_with(name))?.split_whitespace().next()?)?;
    let end = if whole.contains(&frame) { frame.saturating_sub(STACK_MARGIN) / page * page } else { whole.end };
    (end > whole.start).then_some(whole.start..end)
}

/// Returns the mapping that contains an address, if it is read-only.
fn read_only_mapping(maps: &str, address: usize) -> Option<Range<usize>> {
    let read_only = maps.lines().filter_map(|line| line.split_once(" r-"));
    read_only.filter_map(|(addresses, _)| range(addresses)).find(|mapping| mapping.contains(&address))
}

fn range(text: &str) -> Option<Range<usize>> {
    let (start, end) = text.split_once('-')?;
    Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
}

fn discard(range: Range<usize>) {
    // SAFETY: the stack below the current frame and its margin is unused, the heap is discarded
    // only by a process that never uses it again, and code and constants are reloaded from the
    // binary.
    #[expect(unsafe_code, reason = "madvise has no safe wrapper")]
    unsafe {
        libc::madvise(range.start as *mut libc::c_void, range.end - range.start, libc::MADV_DONTNEED)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disposable_ranges_exclude_the_stack_pages_in_use() {
        let maps = "1000-3000 r-xp 00000000 fe:00 1 /bin/x\n4000-6000 rw-p 00000000 00:00 0 [heap]\n7ffd00000000-7ffd00200000 rw-p 0 00:00 0 [stack]";
        assert_eq!(disposable(maps, "[heap]", 0x7ffd_0010_0000, 4096), Some(0x4000..0x6000));
        assert_eq!(disposable(maps, "[stack]", 0x7ffd_0010_0000, 4096), Some(0x7ffd_0000_0000..0x7ffd_000f_c000));
        assert_eq!(disposable(maps, "[stack]", 0x7ffd_0010_8000, 64 << 10), Some(0x7ffd_0000_0000..0x7ffd_0010_0000));
        assert_eq!(disposable(maps, "[stack]", 0x7ffd_0000_1000, 4096), None);
        assert_eq!(disposable("nonsense [heap]", "[heap]", 0, 4096), None);
        assert_eq!([0x2000, 0x5000].map(|address| read_only_mapping(maps, address)), [Some(0x1000..0x3000), None]);
    }
}
