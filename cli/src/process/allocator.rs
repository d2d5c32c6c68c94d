//! Memory allocator of the program, and its settings.

use std::alloc::{GlobalAlloc, Layout};
use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Size up to which zeros are written. Larger buffers may be sparse, and their untouched pages take no memory.
const MAX_WRITTEN_ZEROS: usize = 4 << 20;

/// Size up to which each thread keeps free buffers: `tcache_max` below.
const MAX_CACHED_BYTES: usize = 128 << 10;

/// jemalloc, with cheaper buffers of zeros. jemalloc clears a used buffer by returning its pages to the system, so each `vec![0; n]` of a scan or
/// a flush would interrupt the other cores, and then take a fault for each page.
struct Allocator;

// SAFETY: Each method passes its arguments to jemalloc, which has the same contract.
#[allow(unsafe_code, reason = "an allocator has no safe form")]
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { Jemalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if layout.size() > MAX_WRITTEN_ZEROS {
            return unsafe { Jemalloc.alloc_zeroed(layout) };
        }
        let buffer = unsafe { Jemalloc.alloc(layout) };
        if !buffer.is_null() {
            // SAFETY: The buffer was just allocated with this size.
            unsafe { buffer.write_bytes(0, layout.size()) };
        }
        buffer
    }

    unsafe fn realloc(&self, buffer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        if new_size > MAX_CACHED_BYTES || new_size <= layout.size() + layout.size() / 4 {
            return unsafe { Jemalloc.realloc(buffer, layout, new_size) };
        }
        // The buffer leaves its size class. jemalloc would look up its metadata to learn that, and try to grow it under a lock.
        // SAFETY: The caller guarantees a valid new size. The new buffer is another one, and larger.
        unsafe {
            let grown = Jemalloc.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !grown.is_null() {
                grown.copy_from_nonoverlapping(buffer, layout.size());
                Jemalloc.dealloc(buffer, layout);
            }
            grown
        }
    }

    unsafe fn dealloc(&self, buffer: *mut u8, layout: Layout) {
        unsafe { Jemalloc.dealloc(buffer, layout) }
    }
}

/// jemalloc settings, which jemalloc reads under this name at the start (docs/decisions.md, decision 35):
/// * Memory that was free for a second goes back to the system. A background thread returns it, because idle threads do not, and the memory
///   of the process would look like a leak.
/// * No huge pages, even if they are the system's default: the kernel would clear 2 MiB for each small use.
/// * Each thread keeps a few buffers of the size of a batch, which are still in the CPU caches for the next one.
/// * One arena for each core, not four. A buffer that was freed in one arena is of no use to the others, which take new pages.
/// * Large buffers have size classes, too. With exact sizes, a flooded node exceeded a budget of 256 MiB by up to 15 MiB.
///
/// The environment variable `_RJEM_MALLOC_CONF` overrides these settings. On platforms without jemalloc's background thread, the defaults
/// stay.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "jemalloc defines the name, and nothing else uses it")]
#[used]
#[unsafe(export_name = "_rjem_malloc_conf")]
static SET_UP: &[u8; 171] =
    b"background_thread:true,dirty_decay_ms:1000,muzzy_decay_ms:0,thp:never,tcache_max:131072,tcache_ncached_max:16384-131072:8,narenas_ratio:1,\
      disable_large_size_classes:false\0";

#[cfg(test)]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod tests {
    use std::time::{Duration, Instant};

    fn resident_bytes() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim().strip_suffix(" kB").unwrap().parse::<usize>().unwrap() << 10
    }

    #[test]
    fn a_used_buffer_comes_back_with_zeros() {
        for size in [1, 100_000, super::MAX_WRITTEN_ZEROS, super::MAX_WRITTEN_ZEROS + 1] {
            drop(std::hint::black_box(vec![7_u8; size]));
            assert!(std::hint::black_box(vec![0_u8; size]).iter().all(|&byte| byte == 0));
        }
    }

    #[test]
    fn a_buffer_keeps_its_bytes_when_it_grows() {
        let bytes: Vec<u8> = (0..100).collect();
        for size in [125, 126, super::MAX_CACHED_BYTES, super::MAX_CACHED_BYTES + 1] {
            let mut grown = std::hint::black_box(bytes.clone());
            grown.reserve_exact(size - bytes.len());
            assert_eq!(grown, bytes);
        }
    }

    #[test]
    fn unused_memory_goes_back_to_the_system() {
        const BLOCKS: usize = 64 << 10;
        const BLOCK_BYTES: usize = 4 << 10;
        const HALF: usize = BLOCKS * BLOCK_BYTES / 2;
        let before = resident_bytes();
        let blocks: Vec<Box<[u8]>> = (0..BLOCKS).map(|_| vec![7; BLOCK_BYTES].into_boxed_slice()).collect();
        let with_blocks = resident_bytes();
        assert!(with_blocks > before + HALF);
        drop(blocks);
        // Other tests use memory in the meantime, so only half of the blocks is expected back.
        // Memory goes back only after it was free for a second.
        let deadline = Instant::now() + Duration::from_secs(60);
        while resident_bytes() > with_blocks - HALF {
            assert!(Instant::now() < deadline, "{} bytes, with the blocks {with_blocks}", resident_bytes());
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}
