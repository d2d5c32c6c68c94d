//! Resources of the process: memory, threads, ports, signals, randomness and the log.

pub(crate) mod allocator;
pub(crate) mod listen;
pub(crate) mod log;
pub(crate) mod memory;
pub(crate) mod random;
pub(crate) mod runtime;
pub(crate) mod shutdown;
