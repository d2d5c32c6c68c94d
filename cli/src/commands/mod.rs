//! The commands of the program. A module has the options and the work of one command, or of a few related ones.

pub(crate) mod alerts;
pub(crate) mod certs;
pub(crate) mod check;
pub(crate) mod compare;
pub(crate) mod consume;
pub(crate) mod demo;
pub(crate) mod doctor;
pub(crate) mod edge;
pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod loadgen;
pub(crate) mod logs;
pub(crate) mod manual;
pub(crate) mod mcp;
pub(crate) mod members;
pub(crate) mod one_server;
pub(crate) mod query;
pub(crate) mod secrets;
pub(crate) mod serve;
pub(crate) mod status;
pub(crate) mod token;
pub(crate) mod watch;
