//! `tidemark forget`: removes one visitor from the stored events.

use super::MaintenanceOptions;
use crate::output;
use crate::process::random;
use crate::settings::values;
use anyhow::Context as _;
use clap::Args;
use tidemark_history::erasures;
use tidemark_history::jobs;
use tidemark_history::jobs::forget::{ForgetReport, ForgetRequest, UNCOMMITTED};
use tidemark_history::store::Store;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;

/// Options of `tidemark forget`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ForgetOptions {
    /// Site of the events
    #[arg(long, value_name = "SITE", value_parser = values::site_spelling)]
    site: String,

    /// Visitor, as in the field `visitor` of the events
    #[arg(long, value_name = "TEXT", required_unless_present = "visitor_hash", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    visitor: Option<String>,

    /// Hash of the visitor instead: 16 hexadecimal digits
    #[arg(long, value_name = "HASH", value_parser = hash, conflicts_with = "visitor")]
    visitor_hash: Option<u64>,

    /// Only count the events, and change nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    pub(crate) tool: MaintenanceOptions,
}

/// Parses the hash of a visitor. 0 stands for events without a visitor.
fn hash(text: &str) -> Result<u64, String> {
    let is_hash = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let hash = u64::from_str_radix(text, 16).ok().filter(|&hash| is_hash && hash != 0);
    hash.ok_or_else(|| "give 16 hexadecimal digits, like 00c2a4d8e1f09b37".to_owned())
}

/// Removes the visitor from the events, and prints the number of these events.
pub(crate) async fn run(options: &ForgetOptions) -> anyhow::Result<()> {
    let maintenance = options.tool.open().await?;
    let of_text = options.visitor.as_ref().map(|visitor| visitor_hash(visitor.as_bytes()));
    let request = ForgetRequest {
        site: options.site.clone(),
        visitor: options.visitor_hash.or(of_text).unwrap_or_default(),
        dry_run: options.dry_run,
    };
    let context = maintenance.job_context("forget")?;
    let started = SystemClock.now();
    // This comes first: a damaged day here must not keep the request from the other regions.
    let has_regions = !options.dry_run && request_elsewhere(&maintenance.store, &request, started).await?;
    if !options.dry_run {
        maintenance.convert_old_files(&context).await?;
    }
    let report = jobs::forget(&context, &request).await?;
    output::print(&to_text(report, options.dry_run, started))?;
    if has_regions {
        output::print(
            "Other regions get the request from the nodes, unless the site is bound to this one\n",
        )?;
    }
    Ok(())
}

/// Leaves the request in the store if its nodes have other regions. Returns true if they have.
async fn request_elsewhere(store: &Store, request: &ForgetRequest, now: EventTime) -> anyhow::Result<bool> {
    const FAILED: &str = "cannot leave the request for other regions: repeat the command";
    let is_connected = erasures::list(store).await.context(FAILED)?.is_connected;
    if is_connected {
        let site = request.site.clone();
        let erasure = v1::Erasure {
            id: random::seed()?,
            site,
            visitor_hash: request.visitor,
            time_ms: now.as_unix_ms(),
        };
        erasures::write(store, &erasure).await.context(FAILED)?;
    }
    Ok(is_connected)
}

fn to_text(report: ForgetReport, is_dry_run: bool, started: EventTime) -> String {
    let ForgetReport { days, segments, events } = report;
    if is_dry_run {
        return format!(
            "events of the visitor: {events} (files: {segments}, days: {days}); a dry run changes nothing\n"
        );
    }
    let again = EventTime::from_unix_ms(started.plus(UNCOMMITTED).as_unix_ms() / 1000 * 1000);
    format!(
        "visitor removed from events: {events} (files: {segments}, days: {days}); nodes remove the old files after a day\n\
         The events lose their id, exact time, properties and your own dimensions, too\n\
         They still count in views, goals and revenue. To leave events out, see docs/corrections.md\n\
         The latest events are not in the store yet: repeat the command after {again}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_has_all_of_its_digits_and_names_a_visitor() {
        assert_eq!(hash("00c2a4d8e1f09b37"), Ok(0x00c2_a4d8_e1f0_9b37));
        for text in ["", "c2a4", "0000000000000000", "+0c2a4d8e1f09b37", "00c2a4d8e1f09b3g"] {
            assert!(hash(text).unwrap_err().contains("16 hexadecimal digits"), "{text}");
        }
    }

    #[test]
    fn the_result_says_when_to_repeat_the_command() {
        let report = ForgetReport { days: 2, segments: 3, events: 17 };
        let text = to_text(report, false, EventTime::from_unix_ms(1_797_820_200_900));
        assert!(text.starts_with("visitor removed from events: 17 (files: 3, days: 2)"), "{text}");
        assert!(text.contains("They still count in views, goals and revenue"), "{text}");
        assert!(text.ends_with("after 2026-12-21T02:36:00Z\n"), "{text}");
        assert!(to_text(report, true, EventTime::EPOCH).starts_with("events of the visitor: 17"));
    }
}
