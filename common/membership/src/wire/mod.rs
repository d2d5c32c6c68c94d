//! Datagrams between members: their messages, their encryption, and the reasons to drop one.

pub(crate) mod drop_reason;
pub(crate) mod identity;
pub(crate) mod key;
pub(crate) mod message;
pub(crate) mod plain_text;
pub(crate) mod replay;
pub(crate) mod seal;
