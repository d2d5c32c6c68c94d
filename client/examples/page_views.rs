//! Sends a thousand page views, waits until all of them are on the disks of their owners, runs a query, and subscribes until the
//! answer has all views.
//!
//! ```sh
//! tidemark node --single
//! cargo run -p tidemark-client --example page_views -- http://127.0.0.1:7100 http://127.0.0.1:8100
//! ```
//!
//! An optional third argument is a spool folder for undelivered blocks. The next run with the same folder sends them first.

use std::error::Error;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tidemark_client::{Producer, ProducerConfig, QueryClient, SpoolConfig, Subscription, SubscriptionEvent};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;

const SITE: &str = "example.com";
const VIEWS: u64 = 1_000;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (node, coordinator, spool) = match &arguments[..] {
        [node, coordinator] => (node, coordinator, None),
        [node, coordinator, folder] => (node, coordinator, Some(SpoolConfig::new(folder))),
        _ => {
            return Err(
                "give the addresses of a node and of a coordinator, and optionally a spool folder".into()
            );
        }
    };
    send(node, spool).await?;
    query(coordinator).await?;
    watch(coordinator).await
}

/// Sends the views as one batch. The producer splits it into blocks, and retries each one until its owners have it.
async fn send(node: &str, spool: Option<SpoolConfig>) -> Result<(), Box<dyn Error>> {
    let mut config = ProducerConfig::new(node);
    config.spool = spool;
    // The id identifies blocks. Each producer needs a new random one; a spool that was used before has its own.
    let mut id = [0; 16];
    getrandom::fill(&mut id)?;
    let mut producer = Producer::connect(config, ProducerId::from_u128(u128::from_le_bytes(id))).await?;
    if producer.found().events > 0 {
        println!("sending {} events of an earlier run too", producer.found().events);
    }

    let views = (0..VIEWS).map(|number| v1::Event {
        site: SITE.into(),
        url: format!("/articles/{}", number % 3).into(),
        visitor: format!("visitor {}", number % 50).into(),
        ..v1::Event::default()
    });
    let ticket = producer.send_within(views.collect(), now()?, Duration::from_secs(10)).await?;
    let outcome = ticket.await;
    println!(
        "{} of {} events counted, {} rejected",
        outcome.accepted,
        outcome.events,
        outcome.rejected_events()
    );
    for undelivered in &outcome.undelivered {
        println!("{} events not delivered: {}", undelivered.events, undelivered.why);
    }
    // Dropping a producer loses the blocks in memory. Closing it waits for them, and spools the rest.
    producer.close(Duration::from_secs(10)).await;
    Ok(())
}

async fn query(coordinator: &str) -> Result<(), Box<dyn Error>> {
    let answer = QueryClient::connect(coordinator).await?.query(views_by_url()).await?;
    show(&answer);
    Ok(())
}

/// Prints each new answer until it has all views of one run.
async fn watch(coordinator: &str) -> Result<(), Box<dyn Error>> {
    let at = vec![coordinator.to_owned()];
    let mut subscription = Subscription::new(at, vec![views_by_url()], Duration::from_secs(1), 7)?;
    loop {
        match subscription.next().await? {
            SubscriptionEvent::Connected { at } => println!("subscribed at {at}"),
            SubscriptionEvent::Lost { at, because, retry_in } => {
                println!("lost {at} ({because}), reconnecting in {retry_in:?}")
            }
            SubscriptionEvent::Answer { question, .. } => {
                let Some(answer) = subscription.answer(question) else { continue };
                show(answer);
                let views: u64 = answer.rows.iter().filter_map(|row| integer(row.values.get(1)?)).sum();
                if views >= VIEWS {
                    return Ok(());
                }
            }
        }
    }
}

fn views_by_url() -> v1::Query {
    v1::Query {
        site: SITE.to_owned(),
        group_by: vec!["url".to_owned()],
        measures: vec!["views".to_owned(), "visitors".to_owned()],
        ..v1::Query::default()
    }
}

fn show(answer: &v1::Answer) {
    for row in &answer.rows {
        let texts: Vec<String> = row.values.iter().map(text).collect();
        println!("{}", texts.join("  "));
    }
    let facts = answer.facts.clone().unwrap_or_default();
    if facts.complete {
        println!("complete")
    } else {
        println!("PARTIAL: {} of {} shards answered", facts.shards_answered, facts.shards_asked)
    }
}

fn text(value: &v1::Value) -> String {
    match &value.kind {
        Some(Kind::Text(text)) => text.clone(),
        Some(Kind::Integer(integer)) => integer.to_string(),
        Some(Kind::Number(number)) => number.to_string(),
        None => "-".to_owned(),
    }
}

fn integer(value: &v1::Value) -> Option<u64> {
    match value.kind {
        Some(Kind::Integer(integer)) => Some(integer),
        _ => None,
    }
}

#[allow(clippy::disallowed_methods, reason = "a program reads the system clock")]
fn now() -> Result<EventTime, Box<dyn Error>> {
    Ok(EventTime::from_unix_ms(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?))
}
