//! Tests of the simulator, in one program.

mod common;

mod calls;
mod datagrams;
mod disk;
mod worlds;
