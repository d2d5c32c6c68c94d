//! `tidemark receipt`: the fate of a site's events, per bucket.

use super::BucketRange;
use crate::commands::members::{self, not_a_node};
use crate::connection::{ConnectionOptions, DEFAULT_NODE};
use crate::output;
use crate::settings::values;
use crate::show::grid::{Align, Grid};
use clap::Args;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_client::{Dialer, Link, open};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::MAX_MEMBER_MESSAGE_BYTES;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Options of `tidemark receipt`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReceiptOptions {
    /// Site, or * for all sites
    #[arg(long, value_name = "SITE")]
    site: String,

    #[command(flatten)]
    range: BucketRange,

    /// Any node of the cluster; it names the others
    #[arg(
        long = "node",
        value_name = "URL",
        value_parser = values::server,
        default_value = DEFAULT_NODE,
        env = "TIDEMARK_TO"
    )]
    node: String,

    #[command(flatten)]
    connection: ConnectionOptions,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Fate of the events of one site and bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Receipt {
    counted: u64,
    duplicate: u64,
    late: u64,
    rejected: BTreeMap<String, u64>,
}

impl Receipt {
    fn received(&self) -> u64 {
        self.counted + self.duplicate + self.rejected.values().sum::<u64>()
    }

    fn add(&mut self, other: &Self) {
        self.counted += other.counted;
        self.duplicate += other.duplicate;
        self.late += other.late;
        for (reason, events) in &other.rejected {
            *self.rejected.entry(reason.clone()).or_default() += events;
        }
    }
}

type Receipts = BTreeMap<(u32, String), Receipt>;

/// Prints the sum of the receipts of all shards.
pub(crate) async fn run(options: &ReceiptOptions) -> anyhow::Result<()> {
    let ReceiptOptions { site, node, connection, .. } = options;
    let (receipts, gaps) = collect(site, options.range.buckets()?, node, connection).await?;
    let text = if options.json {
        to_json(&receipts, &gaps)
    } else {
        table(&receipts, &gaps, options.site == "*", output::terminal_width())
    };
    output::print(&text)?;
    if gaps.is_empty() { Ok(()) } else { anyhow::bail!("the receipts are incomplete") }
}

/// Returns the number of duplicates of a site.
///
/// # Errors
/// If a node does not answer.
pub(crate) async fn duplicates(
    site: &str,
    range: (BucketStart, BucketStart),
    node: &String,
    connection: &ConnectionOptions,
) -> anyhow::Result<u64> {
    let (receipts, gaps) = collect(site, range, node, connection).await?;
    match gaps.first() {
        None => Ok(total(&receipts).duplicate),
        Some(gap) => anyhow::bail!("the receipts are incomplete: {gap}"),
    }
}

/// Queries one owner of each shard. Returns their receipts, and the parts that are missing.
async fn collect(
    site: &str,
    (from, to): (BucketStart, BucketStart),
    node: &String,
    connection: &ConnectionOptions,
) -> anyhow::Result<(Receipts, BTreeSet<String>)> {
    let dial = connection.dial([node])?;
    // Nodes that the placement names are reached with the same scheme.
    let scheme = if dial.tls.is_some() { "https://" } else { "http://" };
    let mut first = members::connect(node, &dial).await?.max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES);
    let placement = first.placement(v1::PlacementRequest {}).await;
    let placement = placement.map_err(|status| not_a_node(node, "does not report the placement", &status))?;
    let mut receipts = Receipts::new();
    let mut gaps = BTreeSet::new();
    for (node, shards) in first_owners(placement.get_ref()) {
        let request = v1::ReceiptsRequest {
            site: site.to_owned(),
            from_s: from.as_unix_seconds(),
            to_s: to.as_unix_seconds(),
            shards,
            without_bound_sites: false,
        };
        let asked = async {
            let mut client = connect(&format!("{scheme}{}", node.address), &dial).await?;
            client.receipts(request).await.map_err(|status| anyhow::anyhow!("{}", status.message()))
        };
        match asked.await {
            Ok(reply) => {
                let reply = reply.into_inner();
                gaps.extend(reply.gaps);
                for receipt in &reply.receipts {
                    add(&mut receipts, receipt);
                }
            }
            Err(error) => _ = gaps.insert(format!("{}: {error:#}", node.id)),
        }
    }
    Ok((receipts, gaps))
}

/// Returns nodes with the shards that each is asked about: the first owner of each shard, so that no shard is counted twice.
fn first_owners(placement: &v1::PlacementReply) -> Vec<(v1::Member, Vec<u32>)> {
    let mut shards: Vec<Vec<u32>> = vec![Vec::new(); placement.nodes.len()];
    for (shard, owners) in (0..).zip(&placement.owners) {
        if let Some(shards) = owners.writers.first().and_then(|&first| shards.get_mut(first as usize)) {
            shards.push(shard);
        }
    }
    placement.nodes.iter().cloned().zip(shards).filter(|(_, shards)| !shards.is_empty()).collect()
}

async fn connect(node: &str, dial: &Dialer) -> anyhow::Result<AdminClient<Link>> {
    let opened = tokio::time::timeout(TIMEOUT, open(node, dial)).await;
    let link = opened.map_err(|_| anyhow::anyhow!("no node answers at {node}"))??;
    Ok(AdminClient::new(link).max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
}

fn add(receipts: &mut Receipts, wire: &v1::Receipt) {
    let rejected = wire.rejected.iter().map(|rejected| (rejected.reason().name(), rejected.events));
    let receipt = Receipt {
        counted: wire.counted,
        duplicate: wire.duplicate,
        late: wire.late,
        rejected: rejected.collect(),
    };
    receipts.entry((wire.bucket_start_s, wire.site.clone())).or_default().add(&receipt);
}

fn total(receipts: &Receipts) -> Receipt {
    let mut total = Receipt::default();
    for receipt in receipts.values() {
        total.add(receipt);
    }
    total
}

fn time_of(seconds: u32) -> String {
    BucketStart::from_unix_seconds(seconds).map(|bucket| bucket.time().to_string()).unwrap_or_default()
}

fn to_json(receipts: &Receipts, gaps: &BTreeSet<String>) -> String {
    let one = |receipt: &Receipt| {
        json!({
            "received": receipt.received(),
            "counted": receipt.counted,
            "duplicate": receipt.duplicate,
            "late": receipt.late,
            "rejected": receipt.rejected,
        })
    };
    let rows: Vec<_> = receipts
        .iter()
        .map(|((seconds, site), receipt)| {
            let mut row = json!({"time": time_of(*seconds), "site": site});
            if let (Some(row), Some(numbers)) = (row.as_object_mut(), one(receipt).as_object()) {
                row.extend(numbers.clone());
            }
            row
        })
        .collect();
    let all = json!({"receipts": rows, "total": one(&total(receipts)), "complete": gaps.is_empty(), "missing": gaps});
    format!("{all:#}\n")
}

fn table(receipts: &Receipts, gaps: &BTreeSet<String>, with_site: bool, max_width: Option<usize>) -> String {
    let column = |name: &str, align| (name.to_owned(), align);
    let mut columns = vec![column("time", Align::Left)];
    if with_site {
        columns.push(column("site", Align::Left));
    }
    let numbers = ["received", "counted", "duplicate", "rejected", "late"];
    columns.extend(numbers.map(|name| column(name, Align::Right)));
    columns.push(column("reasons", Align::Left));
    let mut grid = Grid::new(columns);
    let mut push = |time: String, site: &str, receipt: &Receipt| {
        let mut row = vec![time];
        if with_site {
            row.push(site.to_owned());
        }
        let rejected: u64 = receipt.rejected.values().sum();
        let numbers = [receipt.received(), receipt.counted, receipt.duplicate, rejected, receipt.late];
        row.extend(numbers.map(|number| number.to_string()));
        let reasons: Vec<String> =
            receipt.rejected.iter().map(|(reason, events)| format!("{reason} {events}")).collect();
        row.push(reasons.join(", "));
        grid.push(row);
    };
    for ((seconds, site), receipt) in receipts {
        push(time_of(*seconds), site, receipt);
    }
    push("total".to_owned(), "", &total(receipts));
    let mut text = format!(
        "{}\nreceived = counted + duplicate + rejected; late events are counted\n",
        grid.draw(max_width)
    );
    for gap in gaps {
        text += &format!("INCOMPLETE: {gap}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_about_the_same_bucket_are_added_up() {
        let mut receipts = Receipts::new();
        let wire = v1::Receipt {
            site: "s.de".into(),
            bucket_start_s: 300,
            counted: 5,
            duplicate: 2,
            rejected: vec![v1::RejectedCount { reason: v1::Reason::TooLate.into(), events: 1 }],
            late: 3,
        };
        add(&mut receipts, &wire);
        add(&mut receipts, &v1::Receipt { rejected: vec![], ..wire });
        assert_eq!(total(&receipts).received(), 15);
        let expected = "
 time                  received  counted  duplicate  rejected  late  reasons
───────────────────────────────────────────────────────────────────────────────
 1970-01-01T00:05:00Z        15       10          4         1     6  too_late 1
 total                       15       10          4         1     6  too_late 1

received = counted + duplicate + rejected; late events are counted
";
        assert_eq!(table(&receipts, &BTreeSet::new(), false, None), expected[1..]);
    }
}
