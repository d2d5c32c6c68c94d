//! Stored files: segments and cold tables.

mod cold;
mod segment_common;
mod segment_damage;
mod segment_golden;
mod segment_round_trips;
