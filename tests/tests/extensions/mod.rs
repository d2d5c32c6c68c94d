//! Extensions with a whole cluster behind them.

mod alert_restarts;
mod alerts;
mod compare;
mod destinations;
mod duties;
mod mails;
pub(crate) mod mcp;
mod most_read;
