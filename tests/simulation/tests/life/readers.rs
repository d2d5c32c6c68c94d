//! Readers with known visits, through three edges behind a balancer that chooses at random. The numbers must be those of a plain count.
//!
//! Posts are repeated, edges are killed with posts on their way, and all nodes are away for hours. The sites are in six time zones, and the clocks
//! of three change. `TIDEMARK_EDGES_SEEDS` is the number of seeds.

use crate::life::calendar::{Calendar, DAY, HOUR, MINUTE, SECOND, duration, timestamp};
use crate::life::cluster::{Cluster, Machine, TICK, add_machine, link};
use crate::life::dice::Dice;
use crate::life::doors::{DESKTOP, text};
use crate::life::schedule::Shape;
use crate::life::settings::{NodeSettings, SharedSettings, ZONES_BY_SITE};
use crate::life::{Checked, members, number};
use futures::future::join_all;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;
use tidemark_simulation::{HostContext, repeatable};
use tower::ServiceExt as _;

pub(crate) const SITES: [(&str, &str); 6] = [
    ("york.example", "America/New_York"),
    ("angeles.example", "America/Los_Angeles"),
    ("havana.example", "America/Havana"),
    ("kathmandu.example", "Asia/Kathmandu"),
    ("auckland.example", "Pacific/Auckland"),
    ("utc.example", "UTC"),
];
const READERS_PER_SITE: usize = 5;
/// A visit outlasts two steps without an event, but not three.
const STEP: i64 = 12 * MINUTE;
const STEPS: usize = 220;
const SOURCES: [(&str, &str); 3] = [
    ("Google", "https://www.google.com/"),
    ("Reddit", "https://www.reddit.com/"),
    ("Bing", "https://www.bing.com/"),
];

/// Numbers of a site's local day.
#[derive(Default)]
struct PlainCount {
    views: u64,
    visits: u64,
    visitors: BTreeSet<usize>,
    voters: BTreeSet<usize>,
    saw_socks: BTreeSet<usize>,
    bought_after_socks: BTreeSet<usize>,
    /// Orders and cents by source.
    sales: BTreeMap<&'static str, [i64; 2]>,
}

#[derive(Default)]
struct Reader {
    last_event: Option<i64>,
    source: &'static str,
    /// Unanswered post, as far as the tracker knows.
    repeated: Option<Value>,
}

struct Readers {
    dice: Dice,
    readers: Vec<Reader>,
    counts: BTreeMap<(&'static str, Date), PlainCount>,
}

impl Readers {
    /// Returns the posts of one step, each with its reader, and counts them.
    fn act(&mut self, now: i64) -> Vec<(usize, Value)> {
        let mut posts = Vec::new();
        for (number, reader) in self.readers.iter_mut().enumerate() {
            posts.extend(reader.repeated.take().map(|post| (number, post)));
            if !self.dice.one_in(3) {
                continue;
            }
            let (site, zone) = SITES[number % SITES.len()];
            let count = self.counts.entry((site, Calendar::new(zone, false).date(now))).or_default();
            let page = self.dice.pick(&["/", "/socks", "/thanks"]);
            let mut view = json!({"url": format!("https://{site}{page}"), "time": now, "markup": {}});
            if reader.last_event.replace(now).is_none_or(|last| now - last > 30 * MINUTE) {
                let (source, referrer) = self.dice.pick(&SOURCES);
                reader.source = source;
                view["referrer"] = json!(referrer);
                count.visits += 1;
            }
            count.views += 1;
            count.visitors.insert(number);
            let id = format!("{number}-{now}");
            let mut action = json!({"url": view["url"], "time": now + 1, "markup": {}});
            match page {
                "/socks" => _ = count.saw_socks.insert(number),
                "/thanks" => {
                    let cents = self.dice.between(100, 9_900);
                    action["kind"] = json!("purchase");
                    action["id"] = json!(id);
                    action["values"] = json!({"revenue_cents": cents});
                    let [orders, revenue] = count.sales.entry(reader.source).or_default();
                    *orders += 1;
                    *revenue += cents;
                    count.bought_after_socks.extend(count.saw_socks.get(&number));
                }
                _ => {
                    action["kind"] = json!("poll_answer");
                    action["id"] = json!("poll-7");
                    count.voters.insert(number);
                }
            }
            let events = if page == "/socks" { vec![view] } else { vec![view, action] };
            let post = json!({"site": site, "id": id, "events": events});
            reader.repeated = self.dice.one_in(4).then(|| post.clone());
            posts.push((number, post));
        }
        posts
    }
}

async fn request(
    host: &HostContext,
    member: &str,
    path: &str,
    reader: usize,
    body: &Value,
) -> Checked<Value> {
    let request = http::Request::post(path)
        .header("user-agent", DESKTOP)
        .header("x-forwarded-for", format!("81.2.0.{reader}"))
        .body(tonic::body::Body::new(axum::body::Body::from(body.to_string())));
    let (head, body) = link(host, member).oneshot(request.unwrap()).await.map_err(text)?.into_parts();
    let body = axum::body::to_bytes(axum::body::Body::new(body), usize::MAX).await.map_err(text)?;
    let reply: Value = serde_json::from_slice(&body).unwrap_or_default();
    if head.status.is_success() { Ok(reply) } else { Err(format!("{} {reply}", head.status)) }
}

/// Sends a post to any edge, until one confirms it.
async fn deliver(host: &HostContext, edges: &[Machine], reader: usize, post: &Value, mut dice: Dice) {
    tokio::time::sleep(duration(dice.between(0, 10) * TICK)).await;
    loop {
        let edge = dice.pick(edges);
        let attempt =
            tokio::time::timeout(duration(10 * SECOND), request(host, &edge.ip, "/v1/collect", reader, post));
        if matches!(attempt.await, Ok(Ok(_))) {
            return;
        }
        tokio::time::sleep(duration(SECOND / 2)).await;
    }
}

struct Trial {
    cluster: Cluster,
    edges: Vec<Machine>,
    dice: Dice,
}

impl Trial {
    /// Starts a day before the clocks of New York change.
    fn start(seed: u64) -> Checked<Self> {
        let mut dice = Dice::new(seed);
        let mut cluster = Cluster::new(&mut dice, Shape::ThreeNodes);
        let edges = (0..3).map(|number| add_machine(&mut cluster.world, &format!("e{number}"))).collect();
        cluster.shared = SharedSettings { has_default_schema: true, zone: ZONES_BY_SITE, ..cluster.shared };
        for node in &mut cluster.nodes {
            node.settings = NodeSettings {
                accept_late_hours: 48,
                keep_raw_days: 30,
                merged_events: 4_000_000,
                zone: ZONES_BY_SITE,
                ..node.settings
            };
        }
        let zone = TimeZone::get(SITES[0].1).unwrap();
        let change =
            zone.following(timestamp(cluster.now() + 2 * DAY)).next().unwrap().timestamp().as_millisecond();
        cluster.world.skip(duration(change - DAY + MINUTE - cluster.now()));
        cluster.start_nodes()?;
        cluster.restart_coordinators();
        let mut trial = Self { cluster, edges, dice };
        for edge in 0..3 {
            trial.start_edge(edge);
        }
        Ok(trial)
    }

    fn start_edge(&mut self, edge: usize) {
        self.cluster.note(format!("start e{edge}"));
        let place = self.cluster.place(0);
        self.cluster.world.start(self.edges[edge].host, |host| {
            members::edge(host, place, SITES.map(|(site, _)| site).to_vec())
        });
    }

    /// Sends the posts of a step. Kills an edge meanwhile, if one is given.
    fn send(&mut self, posts: Vec<(usize, Value)>, killed: Option<usize>) -> Checked {
        let seeds: Vec<u64> = posts.iter().map(|_| self.dice.seed()).collect();
        let edges = self.edges.clone();
        let (done, is_done) = mpsc::channel();
        self.cluster.world.kill(self.cluster.operator);
        self.cluster.world.start(self.cluster.operator, |host| async move {
            let deliveries = posts
                .iter()
                .zip(seeds)
                .map(|((reader, post), seed)| deliver(&host, &edges, *reader, post, Dice::new(seed)));
            join_all(deliveries).await;
            done.send(()).unwrap();
            std::future::pending().await
        });
        if let Some(edge) = killed {
            self.cluster.wait(self.dice.between(1, 14) * TICK);
            self.cluster.note(format!("kill e{edge}"));
            self.cluster.world.kill(self.edges[edge].host);
        }
        let mut has_ended = false;
        self.cluster.world.run_until(duration(MINUTE), |_| {
            has_ended |= is_done.try_recv().is_ok();
            has_ended
        });
        if has_ended { Ok(()) } else { Err("the edges do not take all posts".to_owned()) }
    }

    fn run(&mut self) -> Checked<Readers> {
        let readers = (0..SITES.len() * READERS_PER_SITE).map(|_| Reader::default()).collect();
        let mut readers = Readers { dice: Dice::new(self.dice.seed()), readers, counts: BTreeMap::new() };
        let start = self.cluster.now();
        let outage = self.dice.index(STEPS - 40);
        let mut absent = None;
        self.cluster.wait(5 * SECOND);
        for step in 1..=STEPS {
            if step == outage + 1 {
                self.cluster.kill_nodes();
            } else if step == outage + 30 {
                self.cluster.start_nodes()?;
            }
            // An edge returns in one step, and the next one dies in a later step.
            let killed = (absent.is_none() && self.dice.one_in(6)).then(|| self.dice.index(3));
            if let Some(edge) = absent.take_if(|_| self.dice.one_in(2)) {
                self.start_edge(edge);
            }
            absent = absent.or(killed);
            self.cluster.wait(SECOND);
            self.cluster.pass(start + step as i64 * STEP - self.cluster.now());
            // For the processes, the skipped time is a stall, after which they find each other again.
            self.cluster.wait(3 * SECOND);
            self.send(readers.act(self.cluster.now() - SECOND), killed)?;
        }
        if let Some(edge) = absent {
            self.start_edge(edge);
        }
        self.cluster.wait(30 * SECOND);
        self.cluster.pass(HOUR);
        Ok(readers)
    }

    fn ask(&mut self, path: String, body: Value) -> Checked<Value> {
        let coordinator = self.cluster.regions[0].coordinator.ip.clone();
        self.cluster.run(|host| async move {
            loop {
                match request(&host, &coordinator, &path, 0, &body).await {
                    Ok(reply) if reply["facts"]["complete"] != false => return Ok(reply["rows"].clone()),
                    Err(error) if error.starts_with('4') => return Err(error),
                    _ => tokio::time::sleep(duration(SECOND)).await,
                }
            }
        })
    }

    fn compare(&mut self, readers: &Readers) -> Checked {
        for (site, _) in SITES {
            self.ask(
                format!("/v1/goals?site={site}"),
                json!({"name": "Orders", "kind": "purchase", "steps": [{"url": "/socks"}]}),
            )?;
        }
        for (&(site, date), count) in &readers.counts {
            let mut ask = |mut query: Value| {
                query["site"] = json!(site);
                query["from"] = json!(date.to_string());
                query["to"] = json!(date.tomorrow().unwrap().to_string());
                self.ask("/v1/query".to_owned(), query)
            };
            let totals = ask(json!({"measures": ["views", "visitors", "visits", "count(poll_answer)"]}))?;
            let by_source =
                ask(json!({"measures": ["count(purchase)", "revenue_cents"], "groupBy": ["visit_source"]}))?;
            let by_source = by_source.as_array().unwrap().iter().filter(|row| row[1] != 0);
            let sales: BTreeMap<&str, [&Value; 2]> =
                by_source.map(|row| (row[0].as_str().unwrap(), [&row[1], &row[2]])).collect();
            let funnel =
                ask(json!({"groupBy": ["goal.step"], "filters": [{"dimension": "goal", "in": ["Orders"]}]}))?;
            let found = json!([totals[0], sales, [funnel[0][1], funnel[1][1]]]);
            let expected = json!([
                [count.views, count.visitors.len(), count.visits, count.voters.len()],
                count.sales,
                [count.saw_socks.len(), count.bought_after_socks.len()]
            ]);
            if found != expected {
                return Err(format!("{site} on {date}:\n{found} instead of\n{expected}"));
            }
        }
        Ok(())
    }
}

#[test]
fn three_edges_give_the_numbers_of_one_that_never_stops() {
    for seed in 1..=number("TIDEMARK_EDGES_SEEDS", 1) {
        repeatable(seed, || {
            let mut trial = Trial::start(seed).unwrap();
            if let Err(failure) = trial.run().and_then(|readers| trial.compare(&readers)) {
                panic!("{}\nseed {seed}: {failure}", trial.cluster.diary());
            }
        });
    }
}
