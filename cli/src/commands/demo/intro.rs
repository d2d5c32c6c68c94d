//! First lines of the demo: addresses, and commands to try.
//!
//! A test in `tests/demo.rs` runs these commands.

use super::cluster::ClusterAddresses;
use super::traffic::SITE;
use crate::settings::DEFAULT_HTTP;
use std::env;
use std::path::Path;
use std::time::Duration;

/// Returns the lines. They fit into 80 columns if the program's name is short.
pub(super) fn text(addresses: &ClusterAddresses, folder: &Path, past: Duration, program: &str) -> String {
    let nodes: Vec<String> = addresses.nodes.iter().map(ToString::to_string).collect();
    let coordinator = addresses.coordinator;
    let at = if coordinator == DEFAULT_HTTP { String::new() } else { format!(" --at http://{coordinator}") };
    format!(
        "\
Tidemark demo: {past}a newspaper and a shop, on three nodes

  Dashboard   http://{coordinator}/
  Nodes       {nodes}
  History     {folder}/history

Try in another terminal:
  {program} query --site {SITE} --by url --since 1h --versus week{at}
  {program} query --site {SITE} --granularity 1d --since 14d \\
      --measure views,visitors,engaged_ms{at}
  curl -s http://{coordinator}/v1/query \\
      -d '{{\"site\": \"{SITE}\", \"groupBy\": [\"device\"]}}'

",
        nodes = nodes.join("  "),
        folder = folder.display(),
        past = match past.as_secs() / 86_400 {
            0 | 1 => String::new(),
            days => format!("{days} days of "),
        },
    )
}

/// Returns the program's path as the user typed it, relative to the current folder.
pub(super) fn program() -> String {
    let called = env::args_os().next().unwrap_or_default();
    let called = Path::new(&called);
    let here = env::current_dir().unwrap_or_default();
    called.strip_prefix(here).unwrap_or(called).display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONTH: Duration = Duration::from_secs(28 * 86_400);

    fn addresses(coordinator: &str) -> ClusterAddresses {
        let nodes = ["127.0.0.1:7100", "127.0.0.1:40001", "127.0.0.1:40002"];
        ClusterAddresses {
            nodes: nodes.iter().map(|node| node.parse().unwrap()).collect(),
            coordinator: coordinator.parse().unwrap(),
        }
    }

    #[test]
    fn the_first_lines_leave_room_on_a_small_terminal() {
        let text =
            text(&addresses("127.0.0.1:8100"), Path::new("/tmp/tidemark-demo-AbCdEf"), MONTH, "tidemark");
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
        assert!(text.lines().count() <= 14, "{text}");
    }

    #[test]
    fn commands_name_a_coordinator_that_is_not_at_its_default_address() {
        assert!(
            !text(&addresses("127.0.0.1:8100"), Path::new("/tmp/tidemark-demo-AbCdEf"), MONTH, "tidemark")
                .contains("--at")
        );
        let moved = text(&addresses("127.0.0.1:9000"), Path::new("/tmp/d"), MONTH, "tidemark");
        assert_eq!(moved.matches(" --at http://127.0.0.1:9000\n").count(), 2, "{moved}");
    }
}
