//! Networks and disks that a test can break.

pub mod gated_socket;
pub mod loop_disk;
pub mod netns;
