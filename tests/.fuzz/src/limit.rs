//! Limit on the size of single allocations.
//!
//! The allocator fails for sizes that no input justifies. The fuzzer then reports a crash.
//!
//! libFuzzer's own limit on allocations (`-malloc_limit_mb`) requires the hooks of a sanitizer, and the targets run without one.

use std::alloc::{GlobalAlloc, Layout, System};

/// Largest allocation.
const MAX_BYTES: usize = 256 << 20;

struct Limited;

#[global_allocator]
static ALLOCATOR: Limited = Limited;

// SAFETY: the system's allocator does all the work. A refused allocation returns null, as if there were no memory left.
unsafe impl GlobalAlloc for Limited {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.size() > MAX_BYTES {
            return std::ptr::null_mut();
        }
        // SAFETY: the caller upholds the contract of `System`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: `at` was allocated by `System`.
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if layout.size() > MAX_BYTES {
            return std::ptr::null_mut();
        }
        // SAFETY: the caller upholds the contract of `System`.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if size > MAX_BYTES {
            return std::ptr::null_mut();
        }
        // SAFETY: `at` was allocated by `System`.
        unsafe { System.realloc(at, layout, size) }
    }
}
