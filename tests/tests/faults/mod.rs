//! Killed nodes, damaged files, and failing disks and stores.

mod crashes;
mod damage;
mod disks;
mod store_faults;
mod store_mounts;
mod two_writers;
