//! `tidemark compare --with`: two clusters, side by side.

use super::cluster::Cluster;
use super::{CompareOptions, JSON_PAGES};
use crate::failure::UsageError;
use crate::output;
use crate::show::grid::{Align, Grid, clean};
use anyhow::Context as _;
use tidemark_compare::clusters::{
    ClusterComparison, ClustersError, ClustersRequest, EVENTS_NOT_COMPARED, EventComparison, RowDifference,
    clusters_to_csv, clusters_to_json, shown_number,
};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;

pub(super) async fn run(options: &CompareOptions, other: &String) -> anyhow::Result<()> {
    let ours = Cluster::connect(&options.coordinator.at, options.connection.dial([&options.coordinator.at])?)
        .await?;
    let dial = options.connection.dial_other(other, options.with_token_file.as_deref())?;
    let theirs = Cluster::connect(other, dial).await.with_context(|| format!("--with {other}"))?;
    let text = |option: &Option<String>| option.clone().unwrap_or_default();
    let request = ClustersRequest {
        site: options.site.clone(),
        from: options.since.clone().unwrap_or_else(|| text(&options.from)),
        to: text(&options.to),
        timezone: options.timezone.clone(),
    };
    let comparison = ClusterComparison::read([&ours, &theirs], &request, SystemClock.now()).await;
    let comparison = comparison.map_err(|error| match error {
        ClustersError::Failed(error) => error,
        error => UsageError::new(error.to_string()).into(),
    })?;
    if options.json {
        output::print_json(&format!("{}\n", clusters_to_json(&comparison, JSON_PAGES)))?;
    } else if options.csv {
        output::print_csv(&clusters_to_csv(&comparison))?;
    } else {
        output::print(&tables(&comparison, options.top, output::terminal_width()))?;
    }
    for note in &notes(&comparison) {
        output::note(note);
    }
    let different = comparison.different_percent();
    match options.fail_over {
        Some(_) if !comparison.missing.is_empty() || !comparison.left_out.is_empty() => {
            anyhow::bail!("the comparison is incomplete")
        }
        Some(limit) if different > limit => {
            anyhow::bail!("{different:.3}% of the rows or events differ, which is over --fail-over {limit}%")
        }
        _ => Ok(()),
    }
}

fn tables(comparison: &ClusterComparison, top: usize, width: Option<usize>) -> String {
    let compared = thousands(comparison.compared);
    let different = thousands(comparison.different);
    let mut text = format!("rows: {compared} compared, {different} different\n");
    if !comparison.rows.is_empty() {
        text += &rows(comparison, top).draw(width);
    }
    match &comparison.events {
        Some(events) => {
            let [same, here, there] = [events.same, events.only_ours, events.only_theirs].map(thousands);
            text += &format!("events: {same} the same, {here} only here, {there} only there\n");
            if !events.listed.is_empty() {
                text += &one_sided(events, top).draw(width);
            }
        }
        None => text += &format!("events: {EVENTS_NOT_COMPARED}\n"),
    }
    text
}

fn rows(comparison: &ClusterComparison, top: usize) -> Grid {
    let columns = ["time", "by", "value", "here → there"].map(|name| (name.to_owned(), Align::Left));
    let mut grid = Grid::new(columns.to_vec());
    // The rows of events without a value repeat the difference of the total.
    let is_new = |row: &&RowDifference| row.dimension.is_empty() || !row.value.is_empty();
    for row in comparison.rows.iter().filter(is_new).take(top) {
        let by = if row.dimension.is_empty() { "total" } else { &row.dimension };
        let number =
            |number| Some(shown_number(number)).filter(|text| !text.is_empty()).unwrap_or("0".to_owned());
        let numbers = row.numbers.iter();
        let numbers =
            numbers.map(|pair| format!("{} {} → {}", pair.measure, number(&pair.ours), number(&pair.theirs)));
        let numbers = numbers.collect::<Vec<String>>().join(", ");
        grid.push(vec![row.time.clone(), by.to_owned(), row.value.clone(), numbers]);
    }
    grid
}

fn one_sided(events: &EventComparison, top: usize) -> Grid {
    let columns = ["time (UTC)", "only", "kind", "url", "id"].map(|name| (name.to_owned(), Align::Left));
    let mut grid = Grid::new(columns.to_vec());
    for event in events.listed.iter().take(top) {
        let side = if event.is_ours { "here" } else { "there" };
        let time = event.time.to_string();
        let kind = event.kind.clone();
        let url = event.url.clone();
        let id = event.id.clone();
        grid.push(vec![time, side.to_owned(), kind, url, id]);
    }
    grid
}

/// Returns the range, and remarks on what was not compared.
fn notes(comparison: &ClusterComparison) -> Vec<String> {
    let ClusterComparison { from, to, step, versions: [ours, theirs], .. } = comparison;
    let mut notes =
        vec![format!("{from} to {to} in steps of {step}, version {ours} here and {theirs} there")];
    if !comparison.one_sided.is_empty() {
        notes.push(format!("only one cluster has {}", comparison.one_sided.join(", ")));
    }
    notes.extend(comparison.left_out.iter().cloned());
    if let Some(events) = &comparison.events {
        if events.other_ids > 0 {
            notes.push(format!(
                "{} of the same events came through other producers",
                thousands(events.other_ids)
            ));
        }
        if let Some(time) = events.read_from {
            notes.push(format!("events up to {time} are not compared"));
        }
        notes.extend(events.missing.iter().cloned());
    }
    notes.extend(comparison.missing.iter().map(|reason| format!("INCOMPLETE: {reason}")));
    for text in &mut notes {
        clean(text);
    }
    notes
}
