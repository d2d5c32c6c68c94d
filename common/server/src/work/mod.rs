//! Computations that would block the async runtime.

pub mod budget;
#[cfg(feature = "cache")]
pub mod cache;
pub mod lanes;

use parking_lot::Mutex;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::thread;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

/// Up to this size, data is read, merged or written in the calling task.
const FEW_BYTES: usize = 16 << 10;

/// Runs `work` on a thread of the blocking pool. On a runtime with one thread, `work` runs in the calling task: there is no other
/// core to use, and simulations need deterministic results.
///
/// # Panics
/// If the work panics.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    run_with(spawn_on_pool, Box::new(work)).await
}

/// Runs `work` whose duration grows with the size of its input. Small inputs are handled in the calling task, because another
/// thread would have to wait for a core first, which takes longer on a busy machine.
///
/// # Panics
/// If the work panics.
pub async fn run_sized<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    match bytes {
        ..=FEW_BYTES => work(),
        _ => run(work).await,
    }
}

/// Runs rare, long and memory-intensive `work` that no query waits for, on a thread of its own. On Linux the thread has a lower
/// priority. Memory that the allocator caches for a thread is freed with the thread; threads of [`run`] stay. If the system
/// cannot start a thread, `work` runs in the calling task.
///
/// # Panics
/// If the work panics.
pub async fn run_on_own_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    run_with(spawn_on_own_thread, Box::new(work)).await
}

/// Boxed, because the compiler would otherwise build the code of tasks and threads again for each closure.
type Work<T = ()> = Box<dyn FnOnce() -> T + Send>;

async fn run_with<T: Send + 'static>(spawn: fn(Work), work: Work<T>) -> T {
    if has_one_thread() {
        return work();
    }
    let (sender, receiver) = oneshot::channel();
    spawn(Box::new(move || {
        let _ = sender.send(catch_unwind(AssertUnwindSafe(work)));
    }));
    match receiver.await {
        Ok(Ok(done)) => done,
        Ok(Err(panic)) => resume_unwind(panic),
        // The runtime is going down, and this task with it.
        Err(_) => std::future::pending().await,
    }
}

fn spawn_on_pool(work: Work) {
    tokio::task::spawn_blocking(work);
}

fn spawn_on_own_thread(work: Work) {
    // The closure is dropped if the thread cannot be started. The work has to survive this.
    let work = Arc::new(Mutex::new(Some(work)));
    let shared = Arc::clone(&work);
    let spawned = thread::Builder::new().name("background".to_owned()).spawn(move || {
        lower_priority();
        if let Some(work) = taken(&shared) {
            work();
        }
    });
    if spawned.is_err()
        && let Some(work) = taken(&work)
    {
        work();
    }
}

fn taken(work: &Mutex<Option<Work>>) -> Option<Work> {
    work.lock().take()
}

/// On a busy machine, the thread gets a third of the CPU time of others. This is enough for work that is due every few minutes.
#[cfg(target_os = "linux")]
const NICENESS: i32 = 5;

/// Lowers the priority of this thread. On other systems than Linux this would affect the whole process.
#[cfg(target_os = "linux")]
fn lower_priority() {
    // Without the permission, the thread keeps its priority.
    let _ = rustix::process::nice(NICENESS);
}

#[cfg(not(target_os = "linux"))]
fn lower_priority() {}

/// Returns `true` if the current runtime has one thread, so that all work runs in the calling task.
pub fn has_one_thread() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread::current;

    #[tokio::test]
    async fn a_single_threaded_runtime_runs_work_in_the_calling_task() {
        let here = current().id();
        assert!(run(move || current().id() == here).await);
        assert!(run_on_own_thread(move || current().id() == here).await);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_multi_threaded_runtime_runs_work_on_another_thread() {
        let here = current().id();
        assert!(run(move || current().id() != here).await);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn only_small_inputs_are_handled_in_the_calling_task() {
        let here = current().id();
        assert!(run_sized(FEW_BYTES, move || current().id() == here).await);
        assert!(run_sized(FEW_BYTES + 1, move || current().id() != here).await);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_own_thread_ends_with_its_work() {
        let (ends, ended) = std::sync::mpsc::channel::<()>();
        thread_local!(static ENDS: std::cell::OnceCell<std::sync::mpsc::Sender<()>> = const { std::cell::OnceCell::new() });
        let done = run_on_own_thread(move || ENDS.with(|slot| slot.set(ends).is_ok()));
        assert!(done.await);
        // The sender is dropped when the thread ends.
        let waited = ended.recv_timeout(std::time::Duration::from_secs(10));
        assert_eq!(waited, Err(std::sync::mpsc::RecvTimeoutError::Disconnected));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn only_the_own_thread_has_a_lower_priority() {
        let niceness = || rustix::process::nice(0).unwrap();
        let here = niceness();
        // The largest value is 19.
        assert_eq!(run_on_own_thread(niceness).await, (here + NICENESS).min(19));
        assert_eq!((niceness(), run(niceness).await), (here, here));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_panic_in_the_pool_reaches_the_caller() {
        let failed = tokio::spawn(run(|| panic!("planted"))).await;
        assert!(failed.unwrap_err().is_panic());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_panic_on_the_own_thread_reaches_the_caller() {
        let failed = tokio::spawn(run_on_own_thread(|| panic!("planted"))).await;
        assert!(failed.unwrap_err().is_panic());
    }
}
