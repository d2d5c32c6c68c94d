//! The async runtime of the program.

use tokio::runtime::{Builder, Runtime};

/// Threads per core for blocking work. Each thread keeps megabytes that no other thread reuses, and ends only after ten idle seconds,
/// which never come under load. Without a limit, their number would grow and grow. The queries of a node and a coordinator together
/// can keep about five per core busy, and writes must still find one.
const BLOCKING_THREADS_PER_CORE: usize = 8;
/// Minimum for machines with few cores: some threads may wait for a slow disk, and others for a name server.
const MIN_BLOCKING_THREADS: usize = 16;

/// Starts a runtime with one thread per core, and more for work that would block these: files, and scans of closed buckets.
pub(crate) fn start() -> std::io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let blocking_threads = (BLOCKING_THREADS_PER_CORE * cores).max(MIN_BLOCKING_THREADS);
    Builder::new_multi_thread().enable_all().max_blocking_threads(blocking_threads).build()
}
