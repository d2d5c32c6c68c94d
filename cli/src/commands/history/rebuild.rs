//! `tidemark rebuild`: recounts a site's raw events under the current schema.

use super::{BucketRange, MaintenanceOptions};
use crate::output;
use crate::settings::values;
use clap::Args;
use tidemark_history::{convert, jobs};

/// Options of `tidemark rebuild`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RebuildOptions {
    /// Site, or * for all sites
    ///
    /// With * and whole days it also replaces the damaged files of these days, if their raw events are intact.
    #[arg(long, value_name = "SITE", value_parser = values::site_or_all)]
    site: String,

    #[command(flatten)]
    pub(crate) range: BucketRange,

    #[command(flatten)]
    pub(crate) tool: MaintenanceOptions,
}

pub(crate) async fn run(options: &RebuildOptions) -> anyhow::Result<()> {
    let (from, to) = options.range.buckets()?;
    let maintenance = options.tool.open().await?;
    let context = maintenance.job_context("rebuild")?;
    let site = Some(options.site.as_str()).filter(|site| *site != "*");
    convert::for_command(&context, from.time()..to.time(), &maintenance.rules, site.is_none()).await?;
    let text = match jobs::rebuild(&context, site, from, to, &maintenance.rules.schema).await? {
        Some(rebuilt) => format!(
            "rebuilt {} buckets; {} is valid now, and nodes read it within ten seconds\n",
            rebuilt.buckets,
            rebuilt.record.path()
        ),
        None => "no committed events in that range: there is nothing to rebuild\n".to_owned(),
    };
    Ok(output::print(&text)?)
}
