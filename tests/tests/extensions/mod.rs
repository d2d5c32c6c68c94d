//! Extensions with a whole cluster behind them.

mod alerts;
mod compare;
mod destinations;
mod duties;
mod mails;
pub(crate) mod mcp;
mod most_read;
