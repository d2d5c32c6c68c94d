//! Extensions with a whole cluster behind them.

mod alerts;
mod compare;
mod destinations;
mod duties;
pub(crate) mod mcp;
mod most_read;
