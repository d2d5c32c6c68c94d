//! Members that start, join, leave and change, in one region or two.

mod live_answers;
mod one_process;
mod orders;
mod real_processes;
mod regions;
mod replication;
mod s3_cluster;
mod upgrade;
