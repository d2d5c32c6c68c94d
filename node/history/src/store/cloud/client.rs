//! Settings and errors that the clients of all clouds share.

use super::settings::BadSetting;
use crate::store::transport::READ_TIMEOUT;
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use std::time::Duration;

#[derive(Debug)]
pub(super) enum CloudError {
    Setting(BadSetting),
    Client(object_store::Error),
}

impl From<BadSetting> for CloudError {
    fn from(error: BadSetting) -> Self {
        Self::Setting(error)
    }
}

impl From<object_store::Error> for CloudError {
    fn from(error: object_store::Error) -> Self {
        Self::Client(error)
    }
}

/// Returns the timeouts of a client. `Store` limits the duration of whole calls; these timeouts detect a dead connection
/// earlier.
pub(super) fn client() -> ClientOptions {
    ClientOptions::new()
        .with_timeout_disabled()
        .with_connect_timeout(Duration::from_secs(5))
        .with_read_timeout(READ_TIMEOUT)
}

/// Returns the retries within a call. The callers retry whole calls, with longer delays and a log line.
pub(super) fn retry() -> RetryConfig {
    let backoff = BackoffConfig {
        init_backoff: Duration::from_millis(50),
        max_backoff: Duration::from_secs(1),
        ..BackoffConfig::default()
    };
    RetryConfig { backoff, max_retries: 2, retry_timeout: Duration::from_secs(10) }
}
