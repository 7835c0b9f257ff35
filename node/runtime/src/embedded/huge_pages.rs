//! Moves the in-memory copy of the shim binary into huge pages, which speeds up the shim's
//! processes. Each forked process faults in the shim's code again, and one fault can map a whole
//! range of a huge page in the time that it takes to map one small page. Called by the agent's
//! spawner client.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};

use libc::{MAP_ANONYMOUS, MAP_FAILED, MAP_FIXED, MAP_PRIVATE, PROT_NONE, PROT_READ};

/// Available since Linux 6.1.
const MADV_COLLAPSE: libc::c_int = 25;

/// Collapses the file into huge pages. Its contents are unchanged, even on failure.
pub(super) fn collapse(file: &OwnedFd) -> io::Result<()> {
    let length = usize::try_from(rustix::fs::fstat(file)?.st_size).map_err(io::Error::other)?;
    // Do nothing if the binary is smaller than one huge page. That happens on kernels with 64 KiB
    // pages, where a huge page is 512 MiB.
    let Some(huge_page) = crate::page::huge_size().filter(|size| *size <= length) else { return Ok(()) };
    // SAFETY: the file is mapped inside a range that was just reserved, nothing reads the mapping,
    // and the range is unmapped afterwards.
    #[expect(unsafe_code, reason = "mmap has no safe wrapper")]
    unsafe {
        let room = libc::mmap(std::ptr::null_mut(), length + huge_page, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if room == MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let at = room.map_addr(|address| address.next_multiple_of(huge_page));
        let is_mapped = libc::mmap(at, length, PROT_READ, MAP_PRIVATE | MAP_FIXED, file.as_raw_fd(), 0) == at;
        let result = if is_mapped && libc::madvise(at, length, MADV_COLLAPSE) == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
        libc::munmap(room, length + huge_page);
        result
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::FileExt as _;

    use rustix::fs::{MemfdFlags, memfd_create};

    use super::*;

    /// The result is ignored, because the kernel may have no huge pages available.
    #[test]
    fn collapsing_a_file_into_huge_pages_preserves_its_content() {
        let content: Vec<u8> = (0..251).cycle().take((4 << 20) + 5).collect();
        let file = File::from(memfd_create("program", MemfdFlags::CLOEXEC).unwrap());
        file.write_all_at(&content, 0).unwrap();
        drop(collapse(&file.try_clone().unwrap().into()));
        assert!(std::fs::read(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap() == content);
    }
}
