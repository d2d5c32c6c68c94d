//! Failures of a command.
//!
//! An error in the caller's input has the exit code 2. All other failures have the exit code 1.

use std::fmt;

/// Error in a setting or query, which the caller can correct.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UsageError(String);

impl UsageError {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

impl fmt::Display for UsageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UsageError {}

/// Returns the exit code of a failed command: 2 for errors in the caller's input, otherwise 1.
pub(crate) fn exit_code(error: &anyhow::Error) -> u8 {
    if error.is::<UsageError>() { 2 } else { 1 }
}

/// Returns the message of a failed command with its causes.
pub(crate) fn message(error: &anyhow::Error) -> String {
    let mut message = format!("{error:#}");
    // Under `ProtectSystem=strict` this can come from any file, and many errors have their cause only as text.
    if message.contains("Read-only file system") && !message.contains("ReadWritePaths") {
        message.push_str(": mount the folder writable; under systemd, add it to ReadWritePaths= of the unit");
    }
    message
}

/// Fails a command after it has printed an answer that lacks data, so that scripts do not take it for a complete one.
///
/// # Errors
/// If the answer is not complete.
pub(crate) fn check_complete(is_complete: bool) -> anyhow::Result<()> {
    anyhow::ensure!(is_complete, "the answer is partial");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_only_folder_names_the_setting_of_systemd() {
        const EROFS: i32 = 30;
        let error = anyhow::Error::new(std::io::Error::from_raw_os_error(EROFS)).context("cannot store");
        assert!(message(&error).contains("ReadWritePaths="));
        assert_eq!(message(&anyhow::anyhow!("no node answers")), "no node answers");
    }

    #[test]
    fn errors_in_the_input_exit_with_2_and_others_with_1() {
        assert_eq!(exit_code(&UsageError::new("no such measure").into()), 2);
        assert_eq!(exit_code(&anyhow::anyhow!("no node answers")), 1);
    }
}
