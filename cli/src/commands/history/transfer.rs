//! `tidemark backup`, `tidemark restore` and `tidemark move`: copies of a store.

use crate::failure::UsageError;
use crate::output;
use crate::process::random;
use crate::settings::history::StoreSettings;
use crate::settings::{ConfigFileOption, values};
use crate::show::number::{MeasureUnit, integer};
use anyhow::Context as _;
use clap::Args;
use std::time::Duration;
use tidemark_history::catalog::CatalogSettings;
use tidemark_history::day::DayStart;
use tidemark_history::settings;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_history::transfer::backup::Backups;
use tidemark_history::transfer::relocation::move_store;
use tidemark_history::transfer::{RetryingStore, Volume};
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::owner::Content;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;

const STORE_FLAGS: &str = "--data, --store or --config";

/// Options of `tidemark backup`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Nodes may keep running. Only objects that earlier backups lack are copied.

Examples:
  tidemark backup --to /mnt/backups/tidemark
  tidemark backup --config /etc/tidemark/node.toml --to s3://bucket/backups --keep-backups 14days")]
pub(crate) struct BackupOptions {
    /// Location of the backups: a folder, or s3://bucket/prefix
    #[arg(long, value_name = "LOCATION", value_parser = values::location)]
    to: StoreLocation,

    /// Age at which earlier backups are deleted
    #[arg(long, value_name = "DURATION", value_parser = values::duration, default_value = "30days")]
    keep_backups: Duration,

    #[command(flatten)]
    sources: ConfigFileOption,

    #[command(flatten)]
    store: StoreSettings,
}

/// Options of `tidemark restore`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Stop all nodes first. The location of the store must be empty.

Examples:
  tidemark restore --from /mnt/backups/tidemark --list
  tidemark restore --from /mnt/backups/tidemark --as-of yesterday --store /mnt/shared/restored")]
pub(crate) struct RestoreOptions {
    /// Location of the backups
    #[arg(long, value_name = "LOCATION", value_parser = values::location)]
    from: StoreLocation,

    /// Use the last backup up to this time, like yesterday, 2026-12-21 or -6h [default: the newest]
    ///
    /// A day includes its end, in UTC. Times in RFC 3339 work as well.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    as_of: Option<String>,

    /// Only print the times of all backups
    #[arg(long, conflicts_with_all = ["as_of", "dry_run"])]
    list: bool,

    /// Only read the backup and compare it with its checksums
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    sources: ConfigFileOption,

    #[command(flatten)]
    store: StoreSettings,
}

/// Options of `tidemark move`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Nodes may keep running. When the command has ended, restart them with the new location as --store. Until then they keep \
new events in their journals. If the command is interrupted, repeat it.

Examples:
  tidemark move --to /mnt/shared/tidemark
  tidemark move --config /etc/tidemark/node.toml --to s3://bucket/tidemark")]
pub(crate) struct MoveOptions {
    /// New location of the store: an empty folder, or s3://bucket/prefix
    #[arg(long, value_name = "LOCATION", value_parser = values::location)]
    to: StoreLocation,

    #[command(flatten)]
    sources: ConfigFileOption,

    #[command(flatten)]
    store: StoreSettings,
}

pub(crate) async fn backup(options: &BackupOptions) -> anyhow::Result<()> {
    let source = existing(&options.store.location(), STORE_FLAGS)?;
    let backups = Backups::at(retrying(Store::open(&options.to)?)?);
    let report = backups.take(&source, &SystemClock).await?;
    output::print(&format!(
        "backup {} has {}; copied {}\n",
        report.time,
        describe(report.total),
        describe(report.copied)
    ))?;
    if report.archived.objects > 0 {
        output::print(&format!(
            "warning: copied {} again that the store had archived: exclude {} from lifecycle rules\n",
            describe(report.archived),
            options.to
        ))?;
    }
    let expired = backups.expire(options.keep_backups, SystemClock.now()).await;
    let expired = expired.context("the backup is complete, but earlier ones were not deleted")?;
    if expired > 0 {
        output::print(&format!("deleted backups older than --keep-backups: {expired}\n"))?;
    }
    Ok(())
}

pub(crate) async fn restore(options: &RestoreOptions) -> anyhow::Result<()> {
    let limit = options.as_of.as_deref().map(|text| last_moment(text, SystemClock.now())).transpose()?;
    let from = &options.from;
    let backups = Backups::at(existing(from, "--from")?);
    let times = backups.times().await?;
    let Some(oldest) = times.first() else {
        return Err(UsageError::new(format!("--from: there are no backups in {from}")).into());
    };
    if options.list {
        return Ok(output::print(&times.iter().map(|time| format!("{time}\n")).collect::<String>())?);
    }
    let Some(&time) = times.iter().rfind(|&&time| limit.is_none_or(|limit| time <= limit)) else {
        return Err(UsageError::new(format!("--as-of: the oldest backup in {from} is of {oldest}")).into());
    };
    if options.dry_run {
        let volume = backups.check(time).await?;
        return Ok(output::print(&format!("backup {time} is intact: {}\n", describe(volume)))?);
    }
    let location = options.store.location();
    let store = Store::open(&location)?;
    let volume = backups.restore(time, &retrying(store.clone())?, SystemClock.now()).await?;
    output::print(&format!("restored backup {time} to {location}: {}\n", describe(volume)))?;
    let records = settings::read(&store).await?.version.records;
    for line in records.iter().filter_map(describe_restored) {
        output::print(&format!("{}\n", one_line(&line, " ")))?;
    }
    output::print("Start all nodes with this location as --store.\n")?;
    if records.iter().any(|record| record.is_suspended) {
        output::print(
            "Then sign in with a link of `tidemark owner`, and resume in Settings what should work again. Each person needs a new link.\n",
        )?;
    }
    Ok(())
}

/// Describes a record that an owner should look at.
fn describe_restored(record: &v1::OwnerRecord) -> Option<String> {
    let sites = record.sites.join(", ");
    Some(match record.content.as_ref()? {
        Content::Person(person) if person.name.is_empty() => return None,
        Content::Person(person) => format!("suspended: {}, {} of {sites}", person.name, person.role),
        Content::Token(token) => format!("suspended: the token {} of {sites}", token.name),
        Content::Mail(mail) => {
            format!("suspended: the {} mail of {sites} to {}", mail.interval, mail.to.join(", "))
        }
        Content::Removal(_) => {
            format!("stays hidden, and is not erased until an owner removes it again: {sites}")
        }
        Content::Site(_)
        | Content::Correction(_)
        | Content::Import(_)
        | Content::View(_)
        | Content::HeadlineTest(_) => return None,
    })
}

pub(crate) async fn relocate(options: &MoveOptions) -> anyhow::Result<()> {
    // The old store names the new one, for readers in any working directory.
    let to = match &options.to {
        StoreLocation::Folder(folder) => {
            StoreLocation::Folder(std::path::absolute(folder)?.components().collect())
        }
        location => location.clone(),
    };
    let from = options.store.location();
    let copied = move_store(&existing(&from, STORE_FLAGS)?, &retrying(Store::open(&to)?)?).await;
    let copied = copied.context("the move is not complete: correct the cause, and repeat the command")?;
    Ok(output::print(&format!(
        "moved {from} to {to}; copied {}\nRestart all nodes with --store {to}. Until then they keep new events in their journals.\n",
        describe(copied)
    ))?)
}

/// Opens a location without creating it. `flags` are those that set the location.
fn existing(location: &StoreLocation, flags: &str) -> anyhow::Result<RetryingStore> {
    if let StoreLocation::Folder(folder) = location
        && !folder.is_dir()
    {
        return Err(UsageError::new(format!(
            "there is no folder {location}: give the location with {flags}, or mount it"
        ))
        .into());
    }
    retrying(Store::attach(location)?)
}

pub(super) fn retrying(store: Store) -> anyhow::Result<RetryingStore> {
    Ok(RetryingStore::new(store, CatalogSettings::new(random::seed()?)))
}

/// Parses `--as-of`. A day stands for its last moment.
fn last_moment(text: &str, now: EventTime) -> Result<EventTime, UsageError> {
    let time = EventTime::parse(text, now).map_err(|error| UsageError::new(format!("--as-of: {error}")))?;
    let is_day = matches!(text, "today" | "yesterday") || DayStart::parse(text).is_some();
    Ok(if is_day { DayStart::containing(time).end().minus(Duration::from_millis(1)) } else { time })
}

fn describe(Volume { objects, bytes }: Volume) -> String {
    let noun = if objects == 1 { "object" } else { "objects" };
    format!("{} {noun} of {}", integer(objects, MeasureUnit::Count), integer(bytes, MeasureUnit::Bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_includes_its_end() {
        let now = EventTime::parse_rfc3339("2026-12-21T09:00:00Z").unwrap();
        for (text, moment) in [
            ("yesterday", "2026-12-20T23:59:59.999Z"),
            ("2026-12-01", "2026-12-01T23:59:59.999Z"),
            ("-6h", "2026-12-21T03:00:00Z"),
            ("2026-12-20T00:00:00Z", "2026-12-20T00:00:00Z"),
        ] {
            assert_eq!(last_moment(text, now).unwrap().to_string(), moment);
        }
        assert!(last_moment("lately", now).unwrap_err().to_string().starts_with("--as-of: "));
    }
}
