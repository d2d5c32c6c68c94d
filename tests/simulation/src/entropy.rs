//! Makes the system's implicit randomness deterministic: the keys of hash maps.
//!
//! This does not cover the branch order of `tokio::select!`, which depends on the number of runtimes that the process has created. Use `biased` there.

use crate::random::Random;
use std::cell::Cell;
use std::thread;

thread_local! {
    /// Seed of the thread's next random bytes, if they are deterministic.
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Runs a simulation on a new thread on which the system's randomness is a function of `seed`. Hash maps are then iterated in the same
/// order each time.
///
/// # Panics
/// If `run` panics.
pub fn repeatable<T: Send>(seed: u64, run: impl FnOnce() -> T + Send) -> T {
    let simulated = move || {
        SEED.set(Some(seed));
        run()
    };
    thread::scope(|scope| match scope.spawn(simulated).join() {
        Ok(result) => result,
        Err(panic) => std::panic::resume_unwind(panic),
    })
}

/// Fills the bytes if this thread is deterministic.
fn fill_again(bytes: &mut [u8]) -> bool {
    let Ok(Some(seed)) = SEED.try_with(Cell::get) else { return false };
    let mut random = Random::new(seed);
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&random.next().to_le_bytes()[..chunk.len()]);
    }
    SEED.set(Some(random.next()));
    true
}

/// Replaces the C library's function of the same name, which the standard library calls.
///
/// # Safety
/// `buffer` must be valid for writes of `len` bytes, as for the original function.
#[allow(
    unsafe_code,
    reason = "there is no other way to give the standard library its randomness; tests only"
)]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, flags: u32) -> isize {
    if len == 0 {
        return 0;
    }
    // SAFETY: the caller guarantees a valid buffer. A slice must not refer to uninitialized bytes, so they are set first.
    let bytes = unsafe {
        std::ptr::write_bytes(buffer, 0, len);
        std::slice::from_raw_parts_mut(buffer, len)
    };
    if fill_again(bytes) {
        return len as isize;
    }
    // `rustix` calls the system directly, not the C library.
    let flags = rustix::rand::GetRandomFlags::from_bits_retain(flags);
    rustix::rand::getrandom(bytes, flags).map_or(-1, |filled| filled as isize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hash::{BuildHasher as _, RandomState};

    fn draw() -> u64 {
        RandomState::new().hash_one(1)
    }

    #[test]
    fn hash_maps_have_the_same_keys_for_the_same_seed_alone() {
        assert_eq!(repeatable(1, draw), repeatable(1, draw));
        assert_ne!(repeatable(1, draw), repeatable(2, draw));
        assert_ne!(thread::spawn(draw).join().unwrap(), thread::spawn(draw).join().unwrap());
    }
}
