//! Tools of an operator: backups, deletion, diagnosis, logs, metrics and traces.

mod backup;
mod doctor;
mod forget;
mod grafana;
mod log_lines;
mod metrics;
mod segments;
mod spans;
mod verifying;
