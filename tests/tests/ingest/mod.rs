//! Each event counts once or is refused with a reason, however it is sent.

pub(crate) mod decided_once;
mod identities;
mod imports;
mod load;
mod orders;
mod refused;
mod repeated_posts;
mod wrong_clocks;
