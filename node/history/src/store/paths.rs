//! Paths of objects in the store.
//!
//! Invariant: formatting a parsed path returns the same text.

use crate::day::{BucketText, DayStart};
use std::fmt;
use std::str::FromStr;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::time::BucketStart;

/// Folder of all commits.
pub const COMMITS: &str = "commits";
/// Folder of all replacements.
pub const REPLACEMENTS: &str = "replacements";
/// Folder of the markers of all destinations.
pub const DESTINATIONS: &str = "destinations";

/// Object of history, by its path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectPath {
    /// Facts that all members agree on: `cluster`.
    Cluster,
    /// Identity that distinguishes the store from others: `identity`.
    Identity,
    /// Object of an interrupted probe: `probe/00000000000004d2`.
    Probe {
        /// Random number.
        unique: u64,
        /// True if several writers create the object at once.
        race: bool,
    },
    /// Commit: `commits/2026-11-22/10-05/00000001`.
    Commit {
        /// Bucket of the committed segments.
        bucket: BucketStart,
        /// Number, counted from 1 in each bucket.
        number: u64,
    },
    /// Replacement: `replacements/00000001`.
    Replacement {
        /// Number, counted from 1.
        number: u64,
    },
    /// Coverage of a day that a replacement names: `coverage/2026-11-21/00000000000004d2`.
    Coverage {
        /// The day.
        day: DayStart,
        /// Random number.
        attempt: u64,
    },
    /// Rows of one bucket, as a node of format 1 or 2 flushed them: `rollup/5m/2026-11-22/10-05/<writer>-<attempt>.parquet`.
    BucketRows(BucketSegment),
    /// Events of one flush: `raw/2026-11-22/10-05/<writer>-<attempt>.parquet`.
    Raw(BucketSegment),
    /// Merged tables of a day: `raw/2026-11-21/<writer>-<attempt>-<n>.parquet`.
    DayTable(DaySegment),
    /// Five-minute rows of a day: `rollup/5m/2026-11-21/<writer>-<attempt>-<n>.parquet`.
    DayFiveMinutes(DaySegment),
    /// Rows of whole days: `rollup/1d/2026-11-21/<writer>-<attempt>-<n>.parquet`.
    DayRows(DaySegment),
    /// Cold table of a day: `days/2026-11-21/<writer>-<attempt>-<n>.cold`.
    ColdDay(DaySegment),
    /// Cold table of a month, by its last day: `months/2026-11-30/<writer>-<attempt>-<n>.cold`.
    ColdMonth(DaySegment),
    /// Marker that a destination has events of a flush:
    /// `destinations/<name>/2026-11-22/10-05/<writer>-<attempt>/all`, or the number of events instead of `all`.
    Exported {
        /// The destination.
        destination: DestinationName,
        /// Name of the flush.
        segment: BucketSegment,
        /// Number of events from the start of the segment; all if not set.
        events: Option<u64>,
    },
}

/// Name of a bucket's segment. All parts together are unique.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketSegment {
    /// The bucket.
    pub bucket: BucketStart,
    /// Member that wrote the segment.
    pub writer: NodeId,
    /// Random number.
    pub attempt: u64,
}

impl BucketSegment {
    /// Returns the path of the segment within its folder, without the extension: `2026-11-22/10-05/<writer>-<attempt>`.
    pub fn stem(&self) -> String {
        format!("{}/{}-{:016x}", BucketText(self.bucket), self.writer, self.attempt)
    }
}

/// Name of a day's segment. All parts together are unique.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DaySegment {
    /// The day.
    pub day: DayStart,
    /// Member that wrote the segment.
    pub writer: NodeId,
    /// Random number.
    pub attempt: u64,
    /// Index of the segment within its attempt.
    pub n: u32,
}

impl DaySegment {
    fn stem(&self) -> String {
        format!("{}/{}-{:016x}-{}", self.day, self.writer, self.attempt, self.n)
    }
}

/// Returns the folder of a day's commits.
pub fn commits_of(day: DayStart) -> String {
    format!("{COMMITS}/{day}")
}

/// Returns the folder of a bucket's commits.
pub(crate) fn bucket_commits(bucket: BucketStart) -> String {
    format!("{COMMITS}/{}", BucketText(bucket))
}

impl ObjectPath {
    /// Returns the day of the object, if the object belongs to one.
    pub fn day(&self) -> Option<DayStart> {
        match self {
            Self::Cluster | Self::Identity | Self::Probe { .. } | Self::Replacement { .. } => None,
            Self::Commit { bucket, .. } => Some(DayStart::of(*bucket)),
            Self::Coverage { day, .. } => Some(*day),
            Self::BucketRows(segment) | Self::Raw(segment) | Self::Exported { segment, .. } => {
                Some(DayStart::of(segment.bucket))
            }
            Self::DayTable(segment)
            | Self::DayFiveMinutes(segment)
            | Self::DayRows(segment)
            | Self::ColdDay(segment)
            | Self::ColdMonth(segment) => Some(segment.day),
        }
    }

    fn read(text: &str) -> Option<Self> {
        let parts: Vec<&str> = text.split('/').collect();
        Some(match *parts.as_slice() {
            ["cluster"] => Self::Cluster,
            ["identity"] => Self::Identity,
            ["probe", name] => match name.strip_suffix("-race") {
                Some(name) => Self::Probe { unique: hex(name)?, race: true },
                None => Self::Probe { unique: hex(name)?, race: false },
            },
            ["commits", day, time, name] => {
                Self::Commit { bucket: BucketText::parse(day, time)?, number: number(name)? }
            }
            ["replacements", name] => Self::Replacement { number: number(name)? },
            ["coverage", day, name] => Self::Coverage { day: DayStart::parse(day)?, attempt: hex(name)? },
            ["rollup", "5m", day, time, name] => Self::BucketRows(bucket_segment(day, time, name)?),
            ["raw", day, time, name] => Self::Raw(bucket_segment(day, time, name)?),
            ["raw", day, name] => Self::DayTable(day_segment(day, name)?),
            ["rollup", "5m", day, name] => Self::DayFiveMinutes(day_segment(day, name)?),
            ["rollup", "1d", day, name] => Self::DayRows(day_segment(day, name)?),
            ["days", day, name] => Self::ColdDay(day_name(day, name.strip_suffix(".cold")?)?),
            ["months", day, name] => Self::ColdMonth(day_name(day, name.strip_suffix(".cold")?)?),
            ["destinations", destination, day, time, name, events] => Self::Exported {
                destination: destination.parse().ok()?,
                segment: bucket_name(day, time, name)?,
                events: if events == "all" { None } else { Some(number(events)?) },
            },
            _ => return None,
        })
    }
}

fn bucket_segment(day: &str, time: &str, name: &str) -> Option<BucketSegment> {
    bucket_name(day, time, name.strip_suffix(".parquet")?)
}

fn bucket_name(day: &str, time: &str, name: &str) -> Option<BucketSegment> {
    let (writer, attempt) = name.rsplit_once('-')?;
    Some(BucketSegment {
        bucket: BucketText::parse(day, time)?,
        writer: NodeId::new(writer).ok()?,
        attempt: hex(attempt)?,
    })
}

fn day_segment(day: &str, name: &str) -> Option<DaySegment> {
    day_name(day, name.strip_suffix(".parquet")?)
}

fn day_name(day: &str, name: &str) -> Option<DaySegment> {
    let (name, n) = name.rsplit_once('-')?;
    let (writer, attempt) = name.rsplit_once('-')?;
    Some(DaySegment {
        day: DayStart::parse(day)?,
        writer: NodeId::new(writer).ok()?,
        attempt: hex(attempt)?,
        n: n.parse().ok()?,
    })
}

/// Parses a hexadecimal number, which paths write with 16 digits.
fn hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

/// Parses a number from 1, which paths write with 8 digits or more.
fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|&number| number > 0)
}

impl fmt::Display for ObjectPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("cluster"),
            Self::Identity => f.write_str("identity"),
            Self::Probe { unique, race: false } => write!(f, "probe/{unique:016x}"),
            Self::Probe { unique, race: true } => write!(f, "probe/{unique:016x}-race"),
            Self::Commit { bucket, number } => write!(f, "commits/{}/{number:08}", BucketText(*bucket)),
            Self::Replacement { number } => write!(f, "replacements/{number:08}"),
            Self::Coverage { day, attempt } => write!(f, "coverage/{day}/{attempt:016x}"),
            Self::BucketRows(segment) => write!(f, "rollup/5m/{segment}"),
            Self::Raw(segment) => write!(f, "raw/{segment}"),
            Self::DayTable(segment) => write!(f, "raw/{segment}"),
            Self::DayFiveMinutes(segment) => write!(f, "rollup/5m/{segment}"),
            Self::DayRows(segment) => write!(f, "rollup/1d/{segment}"),
            Self::ColdDay(segment) => write!(f, "days/{}.cold", segment.stem()),
            Self::ColdMonth(segment) => write!(f, "months/{}.cold", segment.stem()),
            Self::Exported { destination, segment, events } => {
                write!(f, "{DESTINATIONS}/{destination}/{}/", segment.stem())?;
                match events {
                    Some(events) => write!(f, "{events:08}"),
                    None => f.write_str("all"),
                }
            }
        }
    }
}

impl fmt::Display for BucketSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.parquet", self.stem())
    }
}

impl fmt::Display for DaySegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.parquet", self.stem())
    }
}

/// Path that no object of history has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a path of history: another program or a newer version of tidemark wrote it")]
pub struct PathError(String);

impl FromStr for ObjectPath {
    type Err = PathError;

    fn from_str(text: &str) -> Result<Self, PathError> {
        // Numbers and times have other spellings (`+1`, `1-5`). Members write none of them.
        Self::read(text).filter(|path| path.to_string() == text).ok_or_else(|| PathError(text.to_owned()))
    }
}

/// Name of a destination. It is a part of paths.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DestinationName(String);

/// Text that cannot be the name of a destination.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a name of a destination: use 1 to 40 letters, digits, - and _")]
pub struct DestinationNameError(String);

impl DestinationName {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for DestinationName {
    type Err = DestinationNameError;

    fn from_str(text: &str) -> Result<Self, DestinationNameError> {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if (1..=40).contains(&text.len()) && text.bytes().all(allowed) {
            Ok(Self(text.to_owned()))
        } else {
            Err(DestinationNameError(text.to_owned()))
        }
    }
}

impl fmt::Display for DestinationName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_bucket() -> impl Strategy<Value = BucketStart> {
        any::<u32>().prop_map(|seconds| BucketStart::from_unix_seconds(seconds - seconds % 300).unwrap())
    }

    fn any_writer() -> impl Strategy<Value = NodeId> {
        "[-a-zA-Z0-9_.:]{1,12}".prop_map(|name| NodeId::new(name).unwrap())
    }

    prop_compose! {
        fn any_bucket_segment()(bucket in any_bucket(), writer in any_writer(), attempt in any::<u64>()) -> BucketSegment {
            BucketSegment { bucket, writer, attempt }
        }
    }

    prop_compose! {
        fn any_day_segment()(
            day in any_bucket(), writer in any_writer(), attempt in any::<u64>(), n in any::<u32>(),
        ) -> DaySegment {
            DaySegment { day: DayStart::of(day), writer, attempt, n }
        }
    }

    fn any_path() -> impl Strategy<Value = ObjectPath> {
        let number = prop_oneof![1..20_u64, 1..=u64::MAX];
        prop_oneof![
            Just(ObjectPath::Cluster),
            Just(ObjectPath::Identity),
            (any::<u64>(), any::<bool>()).prop_map(|(unique, race)| ObjectPath::Probe { unique, race }),
            (any_bucket(), number.clone()).prop_map(|(bucket, number)| ObjectPath::Commit { bucket, number }),
            number.prop_map(|number| ObjectPath::Replacement { number }),
            (any_bucket(), any::<u64>())
                .prop_map(|(bucket, attempt)| ObjectPath::Coverage { day: DayStart::of(bucket), attempt }),
            any_bucket_segment().prop_map(ObjectPath::BucketRows),
            any_bucket_segment().prop_map(ObjectPath::Raw),
            any_day_segment().prop_map(ObjectPath::DayFiveMinutes),
            any_day_segment().prop_map(ObjectPath::DayRows),
            ("[-a-zA-Z0-9_]{1,40}", any_bucket_segment(), proptest::option::of(1..=u64::MAX)).prop_map(
                |(name, segment, events)| {
                    ObjectPath::Exported { destination: name.parse().unwrap(), segment, events }
                }
            ),
        ]
    }

    proptest! {
        #[test]
        fn a_path_is_read_back_as_it_was_written_and_stores_take_it(path in any_path()) {
            let text = path.to_string();
            prop_assert_eq!(text.parse(), Ok(path));
            let taken = object_store::path::Path::parse(&text).unwrap();
            prop_assert_eq!(taken.as_ref(), text);
        }

        #[test]
        fn what_parses_is_spelled_again_as_it_was(text in "(commits|raw|coverage|replacements)(/[-+0-9a-f.]{1,10}){1,3}") {
            if let Ok(path) = text.parse::<ObjectPath>() {
                prop_assert_eq!(path.to_string(), text);
            }
        }
    }

    #[test]
    fn paths_are_spelled_as_the_design_says() {
        let bucket = BucketText::parse("2026-11-22", "10-05").unwrap();
        let day = DayStart::parse("2026-11-21").unwrap();
        let writer = NodeId::new("n-1").unwrap();
        let segment = BucketSegment { bucket, writer: writer.clone(), attempt: 1234 };
        let of_day = DaySegment { day, writer, attempt: 1234, n: 3 };
        for (path, text) in [
            (ObjectPath::Commit { bucket, number: 1 }, "commits/2026-11-22/10-05/00000001"),
            (ObjectPath::Replacement { number: 1 }, "replacements/00000001"),
            (ObjectPath::Coverage { day, attempt: 1234 }, "coverage/2026-11-21/00000000000004d2"),
            (
                ObjectPath::BucketRows(segment.clone()),
                "rollup/5m/2026-11-22/10-05/n-1-00000000000004d2.parquet",
            ),
            (ObjectPath::Raw(segment), "raw/2026-11-22/10-05/n-1-00000000000004d2.parquet"),
            (
                ObjectPath::DayFiveMinutes(of_day.clone()),
                "rollup/5m/2026-11-21/n-1-00000000000004d2-3.parquet",
            ),
            (ObjectPath::DayRows(of_day), "rollup/1d/2026-11-21/n-1-00000000000004d2-3.parquet"),
        ] {
            assert_eq!(path.to_string(), text);
        }
    }

    #[test]
    fn paths_of_others_are_named_in_the_error() {
        for text in [
            "",
            "commits",
            "commits/2026-11-22/10-05/1",
            "commits/2026-11-22/10-05/00000000",
            "raw//x",
            "a/b",
        ] {
            let error = text.parse::<ObjectPath>().unwrap_err().to_string();
            assert!(error.contains(&format!("{text:?}")), "{error}");
        }
    }
}
