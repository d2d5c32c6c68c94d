//! Settings of a journal.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

/// Settings of a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalConfig {
    /// Folder of the journal. It is created if necessary, and only one journal can use it at a time.
    pub dir: PathBuf,
    /// Condition under which a block counts as kept.
    pub sync: SyncPolicy,
    /// Largest size of a file with several blocks; a larger block gets a file of its own. Smaller files free space sooner,
    /// because a file is deleted as a whole. Larger files are fewer. Opening the journal takes as much memory as its largest
    /// file.
    pub segment_bytes: u64,
    /// Limit on the size of all files without their headers of 32 bytes. Blocks are refused beyond it. `None`: the size of the
    /// disk.
    pub limit_bytes: Option<u64>,
    /// Space that stays free for other users of the disk. Blocks are refused while there is less.
    pub min_free_bytes: u64,
}

impl JournalConfig {
    /// Returns settings for a journal in `dir` that syncs always, has files of 64 MiB and no limit, and leaves 64 MiB of the disk
    /// free.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            sync: SyncPolicy::Always,
            segment_bytes: 64 << 20,
            limit_bytes: None,
            min_free_bytes: 64 << 20,
        }
    }
}

/// Condition under which a block counts as kept. Its text form is `always`, `interval` or `interval:250ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPolicy {
    /// The block is synced to disk. It survives a loss of power. Blocks that are queued together share a sync.
    Always,
    /// The operating system has the block, and it is synced after this interval at most. It survives a crash of the process. A
    /// loss of power loses the acknowledged blocks of one interval.
    Interval(Duration),
}

impl SyncPolicy {
    /// Interval of the text form `interval`.
    pub const DEFAULT_INTERVAL: Duration = Duration::from_millis(100);
}

/// Text that is not a sync policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid sync policy {0:?}: give always, interval (100 ms) or interval:250ms")]
pub struct SyncPolicyError(String);

impl FromStr for SyncPolicy {
    type Err = SyncPolicyError;

    fn from_str(text: &str) -> Result<Self, SyncPolicyError> {
        let error = || SyncPolicyError(text.to_owned());
        match text {
            "always" => return Ok(Self::Always),
            "interval" => return Ok(Self::Interval(Self::DEFAULT_INTERVAL)),
            _ => {}
        }
        let digits =
            text.strip_prefix("interval:").and_then(|rest| rest.strip_suffix("ms")).ok_or_else(error)?;
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(error());
        }
        digits.parse().map(|ms| Self::Interval(Duration::from_millis(ms))).map_err(|_| error())
    }
}

impl fmt::Display for SyncPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Always => f.write_str("always"),
            Self::Interval(interval) if *interval == Self::DEFAULT_INTERVAL => f.write_str("interval"),
            Self::Interval(interval) => write!(f, "interval:{}ms", interval.as_millis()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_policy_survives_its_text_form() {
        let fast = SyncPolicy::Interval(Duration::from_millis(7));
        for policy in [SyncPolicy::Always, SyncPolicy::Interval(SyncPolicy::DEFAULT_INTERVAL), fast] {
            assert_eq!(policy.to_string().parse(), Ok(policy));
        }
        assert_eq!("interval".parse(), Ok(SyncPolicy::Interval(Duration::from_millis(100))));
        for text in ["", "Always", "interval:", "interval:ms", "interval:+1ms", "interval:1s", "100ms"] {
            let error = text.parse::<SyncPolicy>().expect_err(text);
            assert!(error.to_string().contains("always"), "{error}");
        }
    }
}
