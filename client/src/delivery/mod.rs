//! Delivery of sealed blocks: the task, its scheduler, the streams to nodes, and the outcomes.

pub(crate) mod block;
pub(crate) mod block_stream;
pub(crate) mod copies;
pub(crate) mod delivery_task;
pub(crate) mod delivery_tracker;
pub(crate) mod scheduler;
