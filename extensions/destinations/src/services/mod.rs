//! The kinds of services that events are exported to.

pub(crate) mod datadog;
pub(crate) mod file;
pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod mixpanel;
pub(crate) mod webhook;
