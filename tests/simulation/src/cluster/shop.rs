//! A shop that reports each order twice: as the block of a page, and as the row of its server.
//!
//! Most copies have other URLs and buckets, and race each other through different nodes or regions. Some pages send no amount, and some senders give up
//! after one attempt, which may leave a vote without its event.

use super::load::{self, PAUSE, TIMEOUT};
use super::members::{ClusterSettings, NODE_PORT};
use super::query::{self, link};
use super::tracker::SharedTracker;
use crate::context::HostContext;
use futures::stream;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::order::mark_order;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;
use tidemark_proto::v1::event::{DimensionsEntry, ValuesEntry};
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_proto::v1::value::Kind;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;

const SHOP: &str = "shop.example";
const ORDER_EVERY: Duration = Duration::from_millis(700);
const CENTS: u64 = 990;

/// Numbers of one order.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sale {
    purchases: u64,
    cents: u64,
    /// Includes the event that adds an amount.
    pub(crate) events: u64,
}

/// Sales by the id of their order.
pub(crate) type Sales = BTreeMap<String, Sale>;

#[derive(Clone)]
struct Shop {
    context: HostContext,
    settings: Arc<ClusterSettings>,
    tracker: SharedTracker,
}

#[derive(Clone, Copy, PartialEq)]
enum Sender {
    Page,
    Server,
}

/// Sells until `stop`, and then delivers the remaining copies.
pub(crate) async fn sell(
    context: HostContext,
    settings: Arc<ClusterSettings>,
    tracker: SharedTracker,
    stop: CancellationToken,
) {
    let shop = Shop { context, settings, tracker };
    let mut copies = JoinSet::new();
    for number in 0.. {
        if stop.run_until_cancelled(sleep(ORDER_EVERY)).await.is_none() {
            break;
        }
        for sender in [Sender::Page, Sender::Server] {
            copies.spawn(shop.clone().deliver(number, sender));
        }
    }
    copies.join_all().await;
    load::finished(&shop.context, &shop.tracker).await
}

impl Shop {
    async fn deliver(self, number: usize, sender: Sender) {
        let is_page = sender == Sender::Page;
        let delays_ms = if is_page { [0, 0, 0, 2, 2_000] } else { [0, 3, 3_000, 0, 0] };
        sleep(Duration::from_millis(delays_ms[number % 5])).await;
        let cents = if is_page && number.is_multiple_of(3) { 0 } else { CENTS };
        let batch = self.batch(number, sender, cents);
        let region = (number >> (sender as usize)) % self.settings.receiving_regions;
        let nodes: Vec<&String> = self.settings.nodes_of(region).collect();
        let attempts = if number % 7 == sender as usize { 1 } else { usize::MAX };
        for node in nodes.iter().cycle().skip(number + sender as usize).take(attempts) {
            match timeout(TIMEOUT, self.send(node, sender, batch.clone())).await {
                Ok(Ok(None)) => {
                    let mut tracker = self.tracker.lock();
                    let sale = tracker.acknowledged_sales.entry(number.to_string()).or_default();
                    *sale = Sale { purchases: 1, cents: sale.cents.max(cents), events: 1 };
                    return self.context.note(format_args!("{node} has order {number} with {cents} cents"));
                }
                Ok(Ok(Some(refusal))) if refusal.retry_after_ms == 0 => {
                    return self
                        .tracker
                        .lock()
                        .add_violation(format!("order {number} was refused permanently: {refusal:?}"));
                }
                _ => sleep(3 * PAUSE).await,
            }
        }
    }

    fn batch(&self, number: usize, sender: Sender, cents: u64) -> v1::EventBatch {
        let now = self.context.clock().now();
        // A late copy is committed while faults are active.
        let age = Duration::from_secs([0, 420, 900, 0][(number + sender as usize) % 4]);
        let event = v1::Event {
            site: SHOP.into(),
            kind: "purchase".into(),
            id: format!("order-{number}").into(),
            url: if sender == Sender::Page && number % 13 > 3 {
                format!("/thanks/{number}").into()
            } else {
                "/checkout".into()
            },
            time_ms: now.minus(age).as_unix_ms(),
            dimensions: vec![DimensionsEntry { key: "campaign".into(), value: number.to_string().into() }],
            values: vec![ValuesEntry { key: "revenue_cents".into(), value: cents as i64 }],
            // A purchase is an order with and without this field.
            order: (number % 11 < 5).then_some(true),
            ..v1::Event::default()
        };
        v1::EventBatch {
            producer: self.producer().to_wire(),
            seq: number as u64,
            sealed_at_ms: now.as_unix_ms(),
            events: vec![event],
        }
    }

    fn producer(&self) -> ProducerId {
        ProducerId::from_u128(self.context.seed().into()).child(SHOP.as_bytes())
    }

    async fn send(
        &self,
        node: &str,
        sender: Sender,
        batch: v1::EventBatch,
    ) -> Result<Option<v1::Refusal>, Status> {
        if sender == Sender::Server {
            return Ok(load::send(&self.context, node, batch).await?.refused);
        }
        let keep_params = KeepParams::default();
        let rules = SplitRules {
            schema: None,
            keep_params: &keep_params,
            times: TimeRules::of_producers(),
            shards: self.settings.shards,
        };
        let mut blocks = split(&batch, &rules, EventTime::from_unix_ms(batch.sealed_at_ms)).unwrap().blocks;
        mark_order(&mut blocks[0], self.producer());
        let mut client = IngestClient::new(link(&self.context, node, NODE_PORT));
        let ack = client.send_blocks(stream::iter(blocks)).await?.into_inner().message().await?;
        Ok(ack.ok_or_else(|| Status::unavailable("no acknowledgement"))?.refused)
    }
}

/// Asks a coordinator for all sales. A partial answer is an error.
pub(crate) async fn sales(
    context: &HostContext,
    coordinator: &str,
    (from, to): (EventTime, EventTime),
) -> Result<Sales, Status> {
    let query = v1::Query {
        site: SHOP.to_owned(),
        from: from.to_string(),
        to: to.to_string(),
        measures: ["count(purchase)", "sum(revenue_cents)", "count()"].map(str::to_owned).into(),
        group_by: vec!["campaign".to_owned()],
        limit: 10_000,
        ..v1::Query::default()
    };
    let answer = query::ask(context, coordinator, query).await?;
    if !answer.facts.is_some_and(|facts| facts.complete) {
        return Err(Status::unavailable("the sales are partial"));
    }
    let mut sales = Sales::new();
    for row in answer.rows {
        let mut cells = row.values.into_iter().map(|value| value.kind);
        let Some(Some(Kind::Text(id))) = cells.next() else {
            return Err(Status::internal("a row without an id"));
        };
        let [purchases, cents, events] = [(); 3].map(|()| query::whole(cells.next()));
        sales.insert(id, Sale { purchases, cents, events });
    }
    Ok(sales)
}

/// Describes the first order that counts twice, or has less than was acknowledged.
pub(crate) fn find_wrong(sales: &Sales, acknowledged: &Sales) -> Option<String> {
    sales.keys().chain(acknowledged.keys()).find_map(|id| {
        let [sale, least] = [sales, acknowledged].map(|sales| sales.get(id).copied().unwrap_or_default());
        let is_right =
            (least.purchases..=1).contains(&sale.purchases) && (least.cents..=CENTS).contains(&sale.cents);
        (!is_right).then(|| format!("order {id} counts as {sale:?}, and was acknowledged as {least:?}"))
    })
}
