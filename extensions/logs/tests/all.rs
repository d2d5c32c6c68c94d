//! Tests of the log readers, in one program.

mod arbitrary_lines;
mod real_logs;
