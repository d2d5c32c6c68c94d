//! Module paths of earlier releases in a log filter.
//!
//! Owns: adding a directive for each module in `moved.txt` that a filter selects by its old path.

use tracing::level_filters::LevelFilter;

struct Directive<'a> {
    /// Beginning of the paths that the directive selects.
    target: &'a str,
    level: LevelFilter,
}

impl<'a> Directive<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        Some(match (text.split_once('='), text.parse::<LevelFilter>()) {
            (Some((target, level)), _) => Self { target, level: level.parse().ok()? },
            (None, Ok(level)) => Self { target: "", level },
            (None, Err(_)) => Self { target: text, level: LevelFilter::TRACE },
        })
    }
}

/// Returns a filter that also selects the lines that have moved.
pub(super) fn expand(filter: &str) -> String {
    let texts = filter.split(',').map(str::trim).filter(|text| !text.is_empty());
    let directives: Vec<Directive<'_>> = texts.filter_map(Directive::parse).collect();
    let mut expanded = filter.to_owned();
    for (old, new) in moves() {
        let Some(by_old) = deciding(&directives, old).filter(|by_old| !new.starts_with(by_old.target)) else {
            continue;
        };
        if let Some(by_new) = deciding(&directives, new) {
            let names_new_path = !old.starts_with(by_new.target);
            // A filter with a path that still exists may be newer than the move, and must not lose lines.
            let still_exists = moves().any(|(_, current)| current.starts_with(by_old.target));
            if names_new_path || (still_exists && by_old.level < by_new.level) {
                continue;
            }
        }
        expanded += &format!(",{new}={}", by_old.level);
    }
    expanded
}

fn moves() -> impl Iterator<Item = (&'static str, &'static str)> {
    include_str!("moved.txt").lines().skip(1).filter_map(|line| line.split_once(' '))
}

/// Returns the directive for a module: the longest, and of equal ones the last.
fn deciding<'a>(directives: &'a [Directive<'a>], module: &str) -> Option<&'a Directive<'a>> {
    let matching = directives.iter().filter(|directive| module.starts_with(directive.target));
    matching.max_by_key(|directive| directive.target.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    #[test]
    fn an_old_path_selects_the_lines_that_it_selected() {
        let pull = "tidemark_node::replication::anti_entropy::pull";
        for (filter, module, is_logged) in [
            ("error,tidemark_node::anti_entropy=info", pull, true),
            ("error,tidemark_node::anti_entropy=info", "tidemark_node::replication::completeness", false),
            ("tidemark_node::anti", pull, true),
            ("info,tidemark_node::anti_entropy=off", pull, false),
            ("tidemark_node::anti_entropy::pull=warn,tidemark_node::anti_entropy=info", pull, false),
            ("tidemark_node=warn,tidemark_node::background=info", "tidemark_node::upkeep::maintenance", true),
            ("tidemark_node::upkeep=off,tidemark_node::background=info", "tidemark_node::upkeep", false),
            ("error,tidemark_coordinator=info", "tidemark_alerts::task", true),
            ("info,tidemark_coordinator=off", "tidemark_alerts::task", true),
            ("tidemark_coordinator=info,tidemark_alerts=off", "tidemark_alerts::task", false),
        ] {
            let targets: Targets = expand(filter).parse().unwrap();
            assert_eq!(targets.would_enable(module, &Level::INFO), is_logged, "{filter}");
        }
        assert_eq!(expand("info,tidemark_node=debug"), "info,tidemark_node=debug");
    }
}
