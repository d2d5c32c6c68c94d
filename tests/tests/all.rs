//! All tests that can run side by side, in one program: linking one program per file takes long.

mod access;
mod answers;
mod clients;
mod cluster;
mod docs;
mod edge;
mod extensions;
mod faults;
mod forms;
mod ingest;
mod operations;
mod repository;
mod upgrade;
