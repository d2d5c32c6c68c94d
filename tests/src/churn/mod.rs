//! Clusters of real processes that change under load.

pub mod load;
pub mod members;
pub mod probes;

use futures::future::BoxFuture;

/// Function that spawns a task, on this runtime or in a network namespace.
pub type Spawn<'a> = &'a dyn Fn(BoxFuture<'static, ()>);

/// Spawns a task on this runtime.
pub fn here(task: BoxFuture<'static, ()>) {
    tokio::spawn(task);
}
