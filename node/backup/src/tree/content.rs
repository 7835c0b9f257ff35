//! Reads and writes the content of files in blocks. Runs of zeros become holes.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

/// The size of the blocks in which files are compared and transferred.
pub(crate) const BLOCK_BYTES: usize = 256 << 10;
const PAGE_BYTES: usize = 4096;
static ZERO_PAGE: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// Fills `buffer` from `offset`. Returns the number of bytes read, which is smaller only at the end
/// of the file.
pub(crate) fn read_block(file: &File, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], offset + filled as u64)? {
            0 => break,
            length => filled += length,
        }
    }
    Ok(filled)
}

/// Returns the first offset from `offset` on that is not in a hole, or `u64::MAX` if there is none.
pub(crate) fn next_data(file: &File, offset: u64) -> u64 {
    match rustix::fs::seek(file, rustix::fs::SeekFrom::Data(offset)) {
        Err(rustix::io::Errno::NXIO) => u64::MAX,
        found => found.unwrap_or(offset),
    }
}

/// Makes the file hold `data` at `offset`, by writing only the pages that differ. The part beyond the
/// file's end counts as zeros, so the caller must set the final length. `buffer` must be at least as
/// long as `data`.
pub(crate) fn patch(file: &File, offset: u64, data: &[u8], buffer: &mut [u8]) -> io::Result<()> {
    let old = &mut buffer[..data.len()];
    let length = read_block(file, offset, old)?;
    old[length..].fill(0);
    if old == data {
        return Ok(());
    }
    write_pages(file, offset, data, |start, page| page != &old[start..start + page.len()])
}

/// Writes `data` to a part of the file that is still a hole.
pub(crate) fn write_sparse(file: &File, offset: u64, data: &[u8]) -> io::Result<()> {
    write_pages(file, offset, data, |_, page| page != &ZERO_PAGE[..page.len()])
}

/// Writes the parts of `data` that are needed, split at the file's page boundaries.
fn write_pages(file: &File, offset: u64, data: &[u8], is_needed: impl Fn(usize, &[u8]) -> bool) -> io::Result<()> {
    let misalignment = usize::try_from(offset % PAGE_BYTES as u64).unwrap_or(0);
    let (mut run, mut start) = (0, 0);
    while start < data.len() {
        let end = (start + PAGE_BYTES - (misalignment + start) % PAGE_BYTES).min(data.len());
        if !is_needed(start, &data[start..end]) {
            file.write_all_at(&data[run..start], offset + run as u64)?;
            run = end;
        }
        start = end;
    }
    file.write_all_at(&data[run..], offset + run as u64)
}
