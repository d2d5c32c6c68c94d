//! `tidemark members`, `tidemark placement` and `tidemark drain`: a node's view of its cluster.

use crate::connection::{DEFAULT_NODE, NodeOptions};
use crate::output;
use crate::show::grid::{Align, Grid};
use clap::Args;
use std::time::Duration;
use tidemark_client::{ClientError, Dialer, Link, open};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Flags of `tidemark members`.
#[derive(Clone, Debug, Args)]
pub(crate) struct MembersOptions {
    #[command(flatten)]
    pub(crate) node: NodeOptions,

    /// Give up a lost node, and the events that only it has, so that answers are complete again
    ///
    /// Also for the lost events of a damaged journal, and for a region that is unreachable, by the name that answers give.
    #[arg(long, value_name = "NAME")]
    pub(crate) forget: Option<String>,
}

impl NodeOptions {
    async fn connect(&self) -> anyhow::Result<AdminClient<Link>> {
        connect(&self.address, &self.connection.dial([&self.address])?).await
    }

    fn refused(&self, what: &str, status: &tonic::Status) -> anyhow::Error {
        not_a_node(&self.address, what, status)
    }
}

/// Connects to a node.
///
/// # Errors
/// If no node answers at the address. The error names the flag for another one.
pub(crate) async fn connect(address: &str, dial: &Dialer) -> anyhow::Result<AdminClient<Link>> {
    let why = match tokio::time::timeout(TIMEOUT, open(address, dial)).await {
        Ok(Ok(link)) => return Ok(AdminClient::new(link)),
        Ok(Err(ClientError::Unreachable { message, .. })) => message,
        Ok(Err(error)) => return Err(error.into()),
        Err(_) => format!("no connection within {TIMEOUT:?}"),
    };
    anyhow::bail!(
        "no node answers at {address} ({why}): start one with `tidemark node`, or give its address with --node"
    )
}

/// Returns the error of a request that only nodes answer.
pub(crate) fn not_a_node(address: &str, what: &str, status: &tonic::Status) -> anyhow::Error {
    let message = status.message();
    match status.code() {
        tonic::Code::Unimplemented => anyhow::anyhow!(
            "{address} {what}: a coordinator is not a node; give the address of a node, like {DEFAULT_NODE}"
        ),
        _ => anyhow::anyhow!("{address} {what}: {message}"),
    }
}

/// Prints the members, after giving up the failed node `forget`, if there is one.
pub(crate) async fn members(options: &NodeOptions, forget: Option<&str>) -> anyhow::Result<()> {
    if let Some(node) = forget {
        self::forget(options, node).await?;
    }
    let request = v1::MembersRequest { with_status: true };
    let reply = options.connect().await?.members(request).await;
    let reply = reply.map_err(|status| options.refused("does not list members", &status))?.into_inner();
    Ok(output::print(&members_table(&reply, SystemClock.now(), output::terminal_width()))?)
}

/// Gives up a failed node on all nodes.
async fn forget(options: &NodeOptions, node: &str) -> anyhow::Result<()> {
    let request = v1::ForgetRequest { node: node.to_owned() };
    let reply = options.connect().await?.forget(request).await;
    let reply = reply.map_err(|status| options.refused("cannot forget the node", &status))?.into_inner();
    if !reply.not_told.is_empty() {
        anyhow::bail!("{} did not answer and still misses {node}: run this again", reply.not_told.join(", "));
    }
    Ok(output::print(&format!(
        "{node} is given up: answers no longer wait for its events. They count if it comes back.\n\n"
    ))?)
}

pub(crate) async fn placement(options: &NodeOptions) -> anyhow::Result<()> {
    let reply = options.connect().await?.placement(v1::PlacementRequest {}).await;
    let reply =
        reply.map_err(|status| options.refused("does not report the placement", &status))?.into_inner();
    Ok(output::print(&placement_table(&reply, output::terminal_width()))?)
}

pub(crate) async fn drain(options: &NodeOptions) -> anyhow::Result<()> {
    let reply = options.connect().await?.drain(v1::DrainRequest {}).await;
    reply.map_err(|status| options.refused("cannot be drained", &status))?;
    Ok(output::print(&format!(
        "{} hands over its uncommitted events, leaves the cluster and stops. `tidemark members` at another node shows the progress.\n",
        options.address
    ))?)
}

fn column(name: &str, align: Align) -> (String, Align) {
    (name.to_owned(), align)
}

fn members_table(reply: &v1::MembersReply, now: EventTime, max_width: Option<usize>) -> String {
    let has_zones = reply.members.iter().any(|member| !member.zone.is_empty());
    let mut columns =
        vec![column("member", Align::Left), column("role", Align::Left), column("state", Align::Left)];
    if has_zones {
        columns.push(column("zone", Align::Left));
    }
    columns.extend([
        column("address", Align::Left),
        column("shards", Align::Right),
        column("ready", Align::Right),
        column("behind", Align::Right),
        column("uncommitted", Align::Right),
        column("version", Align::Left),
    ]);
    let mut grid = Grid::new(columns);
    for member in &reply.members {
        let state =
            if member.doubtful { format!("{}, does not answer", member.state) } else { member.state.clone() };
        let mut row = vec![member.id.clone(), member.role.clone(), state];
        if has_zones {
            row.push(member.zone.clone());
        }
        row.push(member.address.clone());
        row.extend(match &member.status {
            Some(status) => status_cells(status, now),
            None => ["", "", "", ""].map(str::to_owned),
        });
        row.push(member.version.clone());
        grid.push(row);
    }
    let counted =
        |count: usize, one: &str| if count == 1 { format!("1 {one}") } else { format!("{count} {one}s") };
    let missing = match &reply.missing[..] {
        [] => String::new(),
        missing => format!(
            "Missing, left without draining: {}. Start them, or give one up with --forget NAME. `tidemark status` says if they may hold the only copy of some events.\n",
            missing.join(", ")
        ),
    };
    format!("{}\n{}\n{missing}", grid.draw(max_width), counted(reply.members.len(), "member"))
}

/// Returns the cells for owned shards, shards that the node answers for, missing blocks, and the age of its oldest uncommitted bucket.
fn status_cells(status: &v1::StatusReply, now: EventTime) -> [String; 4] {
    let age = now.as_unix_ms() / 1000 - i64::from(status.oldest_uncommitted_s);
    let uncommitted = match status.oldest_uncommitted_s {
        0 => "nothing".to_owned(),
        _ => {
            let age = Duration::from_secs(u64::try_from(age).unwrap_or(0));
            let age = humantime::format_duration(age);
            let blocks = if status.journal_blocks == 1 { "block" } else { "blocks" };
            format!("{} {blocks}, {age}", status.journal_blocks)
        }
    };
    let behind = match status.blocks_behind {
        0 => "nothing".to_owned(),
        1 => "1 block".to_owned(),
        blocks => format!("{blocks} blocks"),
    };
    [status.shards_owned.to_string(), status.shards_ready.to_string(), behind, uncommitted]
}

fn placement_table(placement: &v1::PlacementReply, max_width: Option<usize>) -> String {
    let mut grid = Grid::new(vec![
        column("shard", Align::Right),
        column("owners, in order of queries", Align::Left),
        column("joining owners", Align::Left),
    ]);
    let names = |positions: &[u32]| {
        let name = |&at: &u32| placement.nodes.get(at as usize).map(|node| node.id.as_str());
        positions.iter().filter_map(name).collect::<Vec<_>>().join(", ")
    };
    for (shard, owners) in placement.owners.iter().enumerate() {
        let settled = (owners.settled as usize).min(owners.writers.len());
        let (asked, joining) = owners.writers.split_at(settled);
        grid.push(vec![shard.to_string(), names(asked), names(joining)]);
    }
    let mut text = format!("{}\n", grid.draw(max_width));
    for (at, node) in placement.nodes.iter().enumerate() {
        let at = at as u32;
        let owned = placement.owners.iter().filter(|owners| owners.writers.contains(&at)).count();
        let first = placement.owners.iter().filter(|owners| owners.writers.first() == Some(&at)).count();
        text.push_str(&format!("{} owns {owned} shards, {first} of them as the first owner\n", node.id));
    }
    text.push_str(&format!(
        "{} shards, {} {} each\n",
        placement.shard_count,
        placement.replication,
        if placement.replication == 1 { "owner" } else { "owners" }
    ));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, state: &str, status: Option<v1::StatusReply>) -> v1::Member {
        v1::Member {
            id: id.into(),
            role: "node".into(),
            state: state.into(),
            address: format!("10.0.0.1:{id}"),
            version: "1.0.0".into(),
            status,
            ..v1::Member::default()
        }
    }

    #[test]
    fn each_member_is_listed_with_its_state_and_its_lag() {
        let status = v1::StatusReply {
            shards_owned: 3,
            shards_ready: 2,
            blocks_behind: 1,
            journal_blocks: 12,
            oldest_uncommitted_s: 600,
            ..v1::StatusReply::default()
        };
        let silent = v1::Member { doubtful: true, ..member("2", "active", None) };
        let reply = v1::MembersReply {
            members: vec![member("1", "joining", Some(status)), silent],
            missing: vec!["n9".into()],
        };
        let expected = "
 member  role  state                    address     shards  ready   behind       uncommitted  version
─────────────────────────────────────────────────────────────────────────────────────────────────────
 1       node  joining                  10.0.0.1:1       3      2  1 block  12 blocks, 5m 1s  1.0.0
 2       node  active, does not answer  10.0.0.1:2                                            1.0.0

2 members
Missing, left without draining: n9. Start them, or give one up with --forget NAME. `tidemark status` says if they may hold the only copy of some events.
";
        let table = members_table(&reply, EventTime::from_unix_ms(901_000), None);
        assert_eq!(table, expected[1..]);
    }

    #[test]
    fn a_placement_lists_settled_and_joining_owners() {
        let placement = v1::PlacementReply {
            shard_count: 2,
            replication: 1,
            nodes: vec![member("a", "active", None), member("b", "joining", None)],
            owners: vec![
                v1::Owners { writers: vec![0, 1], settled: 1 },
                v1::Owners { writers: vec![0], settled: 1 },
            ],
            ..v1::PlacementReply::default()
        };
        let expected = "
 shard  owners, in order of queries  joining owners
───────────────────────────────────────────────────
     0  a                            b
     1  a

a owns 2 shards, 2 of them as the first owner
b owns 1 shards, 0 of them as the first owner
2 shards, 1 owner each
";
        assert_eq!(placement_table(&placement, None), expected[1..]);
    }
}
