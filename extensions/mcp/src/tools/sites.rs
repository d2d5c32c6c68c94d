//! Tool `sites`.

use crate::coordinator::{CoordinatorClient, SiteList};
use crate::error::ToolError;
use crate::report::{Quality, Report, cut};
use rmcp::model::object;
use serde_json::json;

pub(super) async fn call(coordinator: &CoordinatorClient, part: Option<&str>) -> Result<Report, ToolError> {
    Ok(report(coordinator.sites().await?, part.unwrap_or_default()))
}

fn report(SiteList { mut names, is_complete }: SiteList, part: &str) -> Report {
    let part = part.to_lowercase();
    names.retain(|name| name.to_lowercase().contains(&part));
    let left_out = cut(&mut names);
    let mut notes = Vec::new();
    if !is_complete {
        notes.push("PARTIAL: some nodes did not answer, so sites may be missing. Retry later.".to_owned());
    }
    if left_out > 0 {
        notes.push(format!(
            "TRUNCATED: {left_out} more sites are left out. Give a part of the name in `contains`."
        ));
    }
    if notes.is_empty() {
        notes
            .push("COMPLETE: these are all matching sites that have events and that you may see.".to_owned());
    }
    let quality = Quality { complete: is_complete, truncated: left_out > 0, ..Quality::default() };
    Report { notes, quality, data: object(json!({ "sites": names })) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_cut_and_can_be_searched() {
        let list =
            || SiteList { names: (0..600).map(|at| format!("s{at}.example")).collect(), is_complete: true };
        let all = report(list(), "");
        assert!(all.quality.truncated && all.notes[0].starts_with("TRUNCATED: 100 more"), "{all:?}");
        let one = report(list(), "S599");
        assert_eq!(one.data["sites"], json!(["s599.example"]));
        assert!(one.notes[0].starts_with("COMPLETE"));
    }
}
