//! The process's limit on open files, and the connections that fit in it.
//!
//! The process raises its soft limit to the hard one, and lowers each limit on connections that does not fit.

use crate::net::listener::Limits;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::num::NonZeroUsize;

/// Files that are not connections of clients: journal, segments, other members, the object store. A quarter of a low limit.
const OTHER_FILES: usize = 1_024;
/// macOS reports an unlimited hard limit, and refuses a soft one above this.
const MACOS_OPEN_MAX: u64 = 10_240;

/// Raises the soft limit on open files to the hard limit. Returns the `max_connections` of each port of the process, reduced if they do
/// not fit. To be called before ports are opened.
pub fn fit<const PORTS: usize>(configured: [NonZeroUsize; PORTS]) -> [NonZeroUsize; PORTS] {
    let open_files = raise_limit();
    let fitting = fitting(open_files, configured);
    if fitting != configured {
        tracing::warn!(
            open_files,
            ?configured,
            effective = ?fitting,
            remedy = "raise the hard limit on open files (LimitNOFILE=, ulimits, ulimit -Hn) or lower max_connections",
            "max_connections exceeds the limit on open files"
        );
    }
    fitting
}

/// Returns the limit in force.
fn raise_limit() -> usize {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    for current in [maximum, Some(MACOS_OPEN_MAX)] {
        if setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok() {
            break;
        }
    }
    let limit = getrlimit(Resource::Nofile).current;
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// The configured numbers of connections, each reduced by the same factor if their sum does not fit.
fn fitting<const PORTS: usize>(
    open_files: usize,
    configured: [NonZeroUsize; PORTS],
) -> [NonZeroUsize; PORTS] {
    let available = open_files - OTHER_FILES.min(open_files / 4);
    let wanted = configured.iter().map(|&max| Limits::total_connections(max)).fold(0, usize::saturating_add);
    if wanted <= available {
        return configured;
    }
    let factor = available as f64 / wanted as f64;
    configured.map(|max| NonZeroUsize::new((max.get() as f64 * factor) as usize).unwrap_or(NonZeroUsize::MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(numbers: [usize; 2]) -> [NonZeroUsize; 2] {
        numbers.map(|number| NonZeroUsize::new(number).unwrap())
    }

    #[test]
    fn connections_that_exceed_the_limit_on_open_files_are_reduced_alike() {
        assert_eq!(fitting(20_000, of([1_000, 10_000])), of([1_000, 10_000]));
        assert_eq!(fitting(usize::MAX, of([1_000, 10_000])), of([1_000, 10_000]));
        let fitting = fitting(1_024, of([1_000, 10_000]));
        let total: usize = fitting.iter().map(|&max| Limits::total_connections(max)).sum();
        assert!((700..=768).contains(&total), "{fitting:?}");
        assert_eq!(fitting[1].get() / fitting[0], 10);
    }

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        let before = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: Some(256), ..before }).unwrap();
        assert_eq!(fit([NonZeroUsize::MIN]), [NonZeroUsize::MIN]);
        let after = getrlimit(Resource::Nofile);
        assert!(after.current == after.maximum || after.current == Some(MACOS_OPEN_MAX), "{after:?}");
    }
}
