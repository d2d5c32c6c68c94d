//! Tests of the simulator and of simulated clusters. In one program, the longest test runs beside all others.

mod common;

mod calls;
mod datagrams;
mod disk;
mod life;
mod seeds;
mod worlds;
