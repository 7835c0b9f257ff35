//! The global allocator. It zeroes memory when it is freed, including memory that libraries allocate, so that secrets
//! do not linger on the heap.
//!
//! The daemon uses mimalloc, which saves a busy manager about a fifth of its CPU time. It also keeps some megabytes for
//! itself, so the other processes, of which each container has one, stay with the system's allocator.

use zeroizing_alloc::ZeroAlloc;

#[cfg(not(feature = "node"))]
#[global_allocator]
static ALLOCATOR: ZeroAlloc<std::alloc::System> = ZeroAlloc(std::alloc::System);

#[cfg(feature = "node")]
#[global_allocator]
static ALLOCATOR: ZeroAlloc<switch::Switch> = ZeroAlloc(switch::Switch);

#[cfg(feature = "node")]
pub(crate) use switch::use_mimalloc;

#[cfg(feature = "node")]
#[expect(unsafe_code, reason = "an allocator cannot be implemented in safe code")]
mod switch {
    use std::alloc::{GlobalAlloc, Layout, System};
    use std::sync::atomic::{AtomicBool, Ordering};

    use libmimalloc_sys::{mi_any_heap_contains, mi_free, mi_malloc_aligned, mi_option_allow_thp, mi_option_disable, mi_zalloc_aligned};

    /// A thread that frees a block has synchronized with the one that allocated it, so a relaxed load sees the switch.
    static USES_MIMALLOC: AtomicBool = AtomicBool::new(false);

    /// Lets mimalloc serve all later allocations of this process. Call this before spawning threads.
    pub(crate) fn use_mimalloc() {
        // Huge pages would multiply an idle daemon's memory. The crate's feature `no_thp` is no alternative, because it
        // disables them with a process flag that containers would inherit.
        // SAFETY: the call only sets an option, and no other thread reads the options yet.
        unsafe { mi_option_disable(mi_option_allow_thp) };
        USES_MIMALLOC.store(true, Ordering::Relaxed);
    }

    fn uses_mimalloc() -> bool {
        USES_MIMALLOC.load(Ordering::Relaxed)
    }

    pub(super) struct Switch;

    // SAFETY: both allocators honor the layout, and each block is returned to the one that it came from.
    unsafe impl GlobalAlloc for Switch {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            // SAFETY: the caller guarantees a valid layout.
            unsafe { if uses_mimalloc() { mi_malloc_aligned(layout.size(), layout.align()).cast() } else { System.alloc(layout) } }
        }

        unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
            // SAFETY: the caller guarantees a valid layout.
            unsafe { if uses_mimalloc() { mi_zalloc_aligned(layout.size(), layout.align()).cast() } else { System.alloc_zeroed(layout) } }
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            // SAFETY: the caller guarantees that the block is allocated, and one that mimalloc does not own is the system's.
            unsafe {
                if uses_mimalloc() && mi_any_heap_contains(block.cast()) { mi_free(block.cast()) } else { System.dealloc(block, layout) }
            }
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn blocks_from_before_and_after_the_switch_can_grow_and_be_freed() {
            let sizes = [1, 4_096, 1 << 20, 80 << 20];
            let before = sizes.map(|size| vec![1_u8; size]);
            use_mimalloc();
            let after = sizes.map(|size| vec![0_u8; size]);
            for (blocks, is_after) in [(before, false), (after, true)] {
                for mut block in blocks {
                    // SAFETY: the function accepts any address.
                    assert_eq!(unsafe { mi_any_heap_contains(block.as_ptr().cast()) }, is_after);
                    block.push(2);
                    assert_eq!(block[0], u8::from(!is_after));
                }
            }
        }
    }
}
