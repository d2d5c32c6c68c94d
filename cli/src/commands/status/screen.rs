//! Text of `tidemark status`.

use super::report::{DiskReport, Forecast, MemberReport, Report, StoreReport};
use crate::show::grid::{Align, Grid, clean};
use crate::show::number::{MeasureUnit, age, decimal, integer};

const MAX_FINDINGS: usize = 5;
const UNKNOWN: &str = "?";

pub(super) fn draw(report: &Report, max_width: Option<usize>) -> String {
    let members = members(report).draw(max_width);
    format!("{}\n{}\n{members}\n{}\n{}", report.summary, health(report), costs(report), disks(report))
}

fn health(report: &Report) -> String {
    let mut text = if report.healthy { "Healthy: no problems found.\n".to_owned() } else { String::new() };
    for finding in report.findings.iter().take(MAX_FINDINGS) {
        let mut line =
            format!("{} {}: {}", finding.severity.to_ascii_uppercase(), finding.condition, finding.what);
        if !finding.what.contains(&finding.member) {
            line += &format!(" ({})", finding.member);
        }
        clean(&mut line);
        text += &format!("{line}\n");
    }
    if report.findings.len() > MAX_FINDINGS {
        text += &format!("and {} more\n", report.findings.len() - MAX_FINDINGS);
    }
    if !report.healthy {
        text += "`tidemark doctor` has the remedies.\n";
    }
    if report.unconverted_days > 0 {
        text += &format!(
            "The nodes are converting the store to the current format. Days left: {}\n",
            report.unconverted_days
        );
    }
    text
}

fn members(report: &Report) -> Grid {
    let texts = ["member", "role", "state", "version"].map(|name| (name.to_owned(), Align::Left));
    let numbers =
        ["up", "CPU", "average", "memory", "budget", "journal"].map(|name| (name.to_owned(), Align::Right));
    let mut grid = Grid::new(texts.into_iter().chain(numbers).collect());
    for member in &report.members {
        grid.push(member_row(member));
    }
    for id in report.missing.iter().filter(|&id| report.members.iter().all(|member| member.id != *id)) {
        let mut row = vec![id.clone(), "node".to_owned(), "missing".to_owned()];
        row.resize(10, String::new());
        grid.push(row);
    }
    grid
}

fn member_row(member: &MemberReport) -> Vec<String> {
    let of_process = |text: Option<String>| match &member.shares_process_with {
        Some(first) => format!("in {first}"),
        None => text.unwrap_or_else(|| UNKNOWN.to_owned()),
    };
    let of_node = |bytes: Option<u64>| match bytes {
        Some(bytes) => size(bytes),
        None if member.role == "node" => UNKNOWN.to_owned(),
        None => String::new(),
    };
    let percent = |cores: f64| format!("{:.0} %", cores * 100.0);
    vec![
        member.id.clone(),
        member.role.clone(),
        member.state.clone(),
        member.version.clone(),
        member.uptime_seconds.map_or_else(|| UNKNOWN.to_owned(), length),
        of_process(member.cores_now.map(percent)),
        of_process(member.cores_average.map(percent)),
        of_process(member.memory_bytes.map(size)),
        of_node(member.memory_budget_bytes),
        of_node(member.journal_bytes),
    ]
}

fn costs(report: &Report) -> String {
    let rate = match report.events_per_second {
        Some(rate) => format!("{} a second", decimal(rate, MeasureUnit::Count)),
        None => "unknown: no coordinator answers".to_owned(),
    };
    let store = match &report.store {
        Some(store) => stored(store),
        None => "unknown: no node reports its size".to_owned(),
    };
    format!("Events  {rate}\nStore   {store}\n")
}

fn stored(store: &StoreReport) -> String {
    if store.bytes == 0 {
        return "empty: events are committed every five minutes".to_owned();
    }
    let mut text = size(store.bytes);
    if let Some(each) = store.bytes_per_event {
        let events = integer(store.events, MeasureUnit::Count);
        text += &format!(" for {events} events, {} bytes each", decimal(each, MeasureUnit::Count));
    }
    text += "\nGrowth  ";
    let (Some(events), Some(bytes), Some(final_bytes)) =
        (store.events_per_day, store.bytes_per_day, store.final_bytes)
    else {
        return text + "not known yet: it needs a whole day of events";
    };
    let events = integer(events, MeasureUnit::Count);
    format!(
        "{text}{} a day for {events} events; levels off at {} as old days expire",
        size(bytes),
        size(final_bytes)
    )
}

fn disks(report: &Report) -> String {
    let columns = [("disk of", Align::Left), ("free", Align::Right), ("full", Align::Left)];
    let mut grid = Grid::new(columns.map(|(name, align)| (name.to_owned(), align)).to_vec());
    let mut push = |name: &str, disk: DiskReport, period: &str, needs: &str| {
        let full = match disk.forecast {
            Forecast::Unknown => format!("not known yet: it needs {needs}"),
            Forecast::Lasts => format!("never, at the pace of {period}"),
            Forecast::Fills(0) if period == LAST_HOUR => "now".to_owned(),
            Forecast::Fills(0) => "within a day".to_owned(),
            Forecast::Fills(seconds) => format!("in about {}, at the pace of {period}", length(seconds)),
        };
        grid.push(vec![name.to_owned(), size(disk.free_bytes), full]);
    };
    if let Some(disk) = report.store.as_ref().and_then(|store| store.disk) {
        push("the store", disk, "the last days", "a whole day of events");
    }
    for member in &report.members {
        if let Some(disk) = member.disk {
            push(&member.id, disk, LAST_HOUR, "an hour since the node's start");
        }
    }
    grid.draw(None)
}

const LAST_HOUR: &str = "the last hour";

fn size(bytes: u64) -> String {
    integer(bytes, MeasureUnit::Bytes)
}

fn length(seconds: u64) -> String {
    const YEAR_S: u64 = 365 * 86_400;
    match seconds {
        0..60 => format!("{seconds} s"),
        _ if seconds < 2 * YEAR_S => age(seconds * 1000),
        _ => format!("{} years", integer(seconds / YEAR_S, MeasureUnit::Count)),
    }
}
