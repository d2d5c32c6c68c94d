use super::*;
use crate::data::blocks::block::DecodedBlock;
use crate::data::blocks::coverage::Coverage;
use crate::data::blocks::sharding::{ShardCount, ShardId};
use crate::data::blocks::split::{SplitRules, split};
use crate::data::events::event::TimeRules;
use crate::data::web::canonical::KeepParams;
use std::collections::BTreeMap;
use tidemark_proto::v1::OrderSender::{
    self, Page, PageWithVisitor, Server, ServerForReader, ServerWithVisitor,
};

const SHARDS: ShardCount = ShardCount::DEFAULT;
const NOW: EventTime = EventTime::from_unix_ms(1_773_144_000_000);

fn event(kind: &'static str, url: &'static str, cents: i64) -> v1::Event {
    v1::Event {
        site: "shop.example".into(),
        id: "1017".into(),
        kind: kind.into(),
        url: url.into(),
        values: vec![ValuesEntry { key: REVENUE.into(), value: cents }],
        ..v1::Event::default()
    }
}

fn block(event: v1::Event) -> v1::Block {
    let batch = v1::EventBatch {
        producer: vec![7; 16].into(),
        seq: 0,
        sealed_at_ms: NOW.as_unix_ms(),
        events: vec![event],
    };
    let keep_params = KeepParams::default();
    let rules = SplitRules {
        schema: None,
        keep_params: &keep_params,
        times: TimeRules::of_producers(),
        shards: SHARDS,
    };
    split(&batch, &rules, NOW).unwrap().blocks.remove(0)
}

fn at_edge(sender: OrderSender, event: v1::Event) -> OrderCopy {
    let mut block = block(v1::Event { order_sender: sender.into(), ..event });
    mark_order(&mut block, ProducerId::from_u128(7));
    OrderCopy::from_block(&block, SHARDS, true).unwrap()
}

fn row_with_token(event: v1::Event) -> OrderCopy {
    OrderCopy::from_row(&block(event), SHARDS, true).unwrap()
}

/// Model of a cluster, whose shards count each identity once.
#[derive(Default)]
struct Cluster {
    known: BTreeMap<ShardId, Coverage>,
    /// Kind, URL and amount of each event.
    counted: Vec<String>,
}

impl Cluster {
    fn write(&mut self, block: &v1::Block) {
        let id = BlockId::of(block, SHARDS).unwrap();
        let mut decoded = DecodedBlock::default();
        decoded.read(block, SHARDS).unwrap();
        if self.known.entry(id.shard).or_default().insert(id.producer, id.seq) {
            for v1::Event { kind, url, values, .. } in decoded.to_events() {
                self.counted.push(format!(
                    "{} {} {}",
                    kind.escape_ascii(),
                    url.escape_ascii(),
                    values[0].value
                ));
            }
        }
    }

    /// Casts the votes of a copy, and returns the step after them.
    fn vote(&mut self, copy: &OrderCopy, is_overdue: bool) -> Step {
        let mut copy = copy.clone();
        loop {
            let is_known = |id: &BlockId| {
                self.known.get(&id.shard).is_some_and(|known| known.contains(id.producer, id.seq))
            };
            let stored: Vec<BlockId> = copy.possible_ids().filter(is_known).collect();
            match copy.next(self.known.entry(copy.ballot_box().shard).or_default(), &stored, is_overdue, NOW)
            {
                Step::Write(vote) => {
                    self.write(&vote);
                    copy.note_written(&vote);
                }
                Step::Read => {}
                step => return step,
            }
        }
    }

    fn finish(&mut self, step: Step) {
        let Step::Store { blocks, then } = step else { return assert_eq!(step, Step::Duplicate) };
        for block in blocks.iter().chain(&then) {
            self.write(block);
        }
    }

    fn accept(&mut self, copy: &OrderCopy, is_overdue: bool) {
        let step = self.vote(copy, is_overdue);
        self.finish(step);
    }
}

/// Sends the copies in this order, and then retries each of them. Returns the events that have counted.
fn counted(copies: &[&OrderCopy]) -> Vec<String> {
    let mut cluster = Cluster::default();
    for copy in copies.iter().chain(copies) {
        cluster.accept(copy, false);
    }
    cluster.counted
}

#[test]
fn an_amount_counts_once_whichever_copy_comes_first() {
    for (kind, added) in [
        ("purchase", "purchase"),
        ("subscribe", "subscribe"),
        ("Order Refunded", "refund"),
        ("REFUND:gift", "refund:gift"),
    ] {
        let page = at_edge(Page, event(kind, "/thanks", 0));
        let hook = at_edge(Server, event(kind, "/hook", 990));
        let row = row_with_token(event(kind, "/row", 990));
        assert_eq!(counted(&[&hook, &page, &row]), [format!("{kind} /hook 990")]);
        assert_eq!(counted(&[&row, &page, &hook]), [format!("{kind} /row 990")]);
        assert_eq!(
            counted(&[&page, &row, &hook]),
            [format!("{kind} /thanks 0"), format!("amount:{added} /row 990")]
        );
    }
    let [without, with] = [0, 990].map(|cents| row_with_token(event("purchase", "/row", cents)));
    assert_eq!(counted(&[&without, &with]), ["purchase /row 0", "amount:purchase /row 990"]);
}

#[test]
fn a_copy_with_a_token_corrects_one_without_or_counts_beside_it() {
    let sale = |url, cents, currency: &'static str, minutes: i64| v1::Event {
        dimensions: vec![DimensionsEntry { key: CURRENCY.into(), value: currency.into() }],
        time_ms: NOW.as_unix_ms() - minutes * 60_000,
        ..event("purchase", url, cents)
    };
    let real = sale("/real", 990, "EUR", 0);
    for real in [row_with_token(real.clone()), at_edge(OrderSender::Client, real)] {
        let beside = ["purchase /real 990"];
        let corrected = ["amount:purchase /real 990", "amount:refund:purchase /real 1"];
        for (cents, currency, minutes, added) in [
            (990, "eur", 30, &[][..]),
            (1, "EUR", 0, &corrected),
            (990, "", 0, &["amount:purchase /real 990", "amount:refund:purchase /real 990"]),
            (990, "JPY", 0, &beside),
            (claim::HASHED_CENTS.into(), "EUR", 0, &beside),
            (990, "EUR", 31, &[]),
            (1, "EUR", 31, &beside),
            (0, "", 1_440, &beside),
        ] {
            let stranger = at_edge(Page, sale("/", cents, currency, minutes));
            assert_eq!(counted(&[&stranger, &real])[1..], *added, "{cents} {currency} {minutes}");
            assert_eq!(counted(&[&real, &stranger]), beside);
        }
        let [id, cent] = [0, 1].map(|cents| at_edge(Page, sale("/", cents, "", 0)));
        assert_eq!(counted(&[&id, &cent, &real])[2..], corrected);
    }
    let stranger = at_edge(Page, sale("/", 0, "", 1_440));
    let [without, with] = [0, 990].map(|cents| at_edge(OrderSender::Client, sale("/real", cents, "", 0)));
    assert_eq!(
        counted(&[&stranger, &without, &with])[1..],
        ["purchase /real 0", "amount:purchase /real 990"]
    );
}

#[test]
fn rows_with_other_urls_add_neither_a_second_amount_nor_a_second_order_to_a_page() {
    let page = at_edge(Page, event("purchase", "/thanks", 990));
    let [first, second, paid] =
        [("/a", 0), ("/b", 0), ("/b", 990)].map(|(url, cents)| row_with_token(event("purchase", url, cents)));
    assert_eq!(counted(&[&first, &paid, &page]), ["purchase /a 0", "amount:purchase /b 990"]);
    assert_eq!(counted(&[&page, &first, &second]), ["purchase /thanks 990"]);
}

#[test]
fn a_conversion_counts_once_for_each_reader_and_not_for_the_copies_of_a_server() {
    let signup = |sender, reader: &'static str| {
        at_edge(sender, v1::Event { visitor: reader.into(), ..event("signup", "/", 0) })
    };
    let [ann, bo, cy] = ["ann", "bo", "cy"].map(|reader| signup(Page, reader));
    let [for_ann, for_bo, for_user] = ["ann", "bo", "user-7"].map(|reader| signup(ServerForReader, reader));
    let server = signup(Server, "");
    let row = row_with_token(event("signup", "/row", 0));
    for copy in [&server, &for_ann, &for_user, &row] {
        assert_eq!([counted(&[&ann, copy]).len(), counted(&[copy, &ann]).len()], [1, 1]);
        assert_eq!([counted(&[&ann, &bo, &cy, copy]).len(), counted(&[copy, &ann, &bo, &cy]).len()], [3, 3]);
    }
    for (reader, expected) in [("ann", 1), ("bo", 2)] {
        assert_eq!(
            counted(&[&signup(PageWithVisitor, "ann"), &signup(ServerWithVisitor, reader)]).len(),
            expected
        );
    }
    assert_eq!(counted(&[&ann, &bo, &for_bo, &for_ann]).len(), 2);
    assert_eq!(counted(&[&for_ann, &for_bo]).len(), 2);
    assert_eq!(counted(&[&ann, &for_ann, &for_bo, &bo]).len(), 2);
}

#[test]
fn rows_with_other_urls_are_one_order_unless_they_are_conversions() {
    for (kind, order, expected) in [("purchase", None, 1), ("signup", Some(true), 1), ("signup", None, 2)] {
        let [one, other] = ["/a", "/b"].map(|url| row_with_token(v1::Event { order, ..event(kind, url, 0) }));
        assert_eq!(counted(&[&one, &other]).len(), expected, "{kind} {order:?}");
    }
}

#[test]
fn refunds_with_one_id_count_once_for_each_amount_in_any_order() {
    let huge = i64::from(claim::HASHED_CENTS) + 1;
    let mut copies = vec![at_edge(Page, event("refund", "/page", 0))];
    for cents in [100, huge] {
        copies.push(at_edge(Server, event("refund", "/hook", cents)));
        copies.push(row_with_token(event("refund", "/row", -cents)));
    }
    for permutation in 0..120 {
        let mut rest: Vec<&OrderCopy> = copies.iter().collect();
        let events = counted(&[24, 6, 2, 1, 1].map(|step| rest.remove(permutation / step % rest.len())));
        let cents: i64 =
            events.iter().map(|event| event.rsplit(' ').next().unwrap().parse::<i64>().unwrap()).sum();
        let refunds = events.iter().filter(|event| event.starts_with("refund ")).count();
        assert_eq!((refunds, cents), (2, 100 + huge), "{events:?}");
    }
}

#[test]
fn the_outcome_of_a_contest_takes_sixteen_bytes_and_stands_for_its_votes() {
    let page = at_edge(Page, event("purchase", "/thanks", 0));
    let hook = at_edge(Server, event("purchase", "/hook", 990));
    for has_last_vote in [true, false] {
        let mut cluster = Cluster::default();
        let Step::Store { blocks, then } = cluster.vote(&page, false) else { panic!("the only copy wins") };
        cluster.finish(Step::Store { blocks, then: then.filter(|_| has_last_vote) });
        let mut outcomes = Outcomes::default();
        outcomes.extend(cluster.known.clone());
        outcomes.extend(cluster.known);
        assert_eq!(outcomes.heap_bytes(), 16);

        let mut known = Coverage::default();
        outcomes.add_votes(hook.ballot_box(), &mut known);
        let unvoted = outcomes.find_unvoted(hook.ballot_box(), &Vec::from_iter(hook.possible_ids()));
        assert_eq!(hook.ballot_box().is_closed(&known), has_last_vote);
        assert_eq!(unvoted, Vec::from_iter((!has_last_vote).then_some(page.id())));
    }
}

#[test]
fn a_copy_waits_for_the_winner_and_then_stands_in_for_it() {
    for (of_page, of_hook) in [(990, 990), (990, 0), (0, 990)] {
        let page = at_edge(Page, event("purchase", "/thanks", of_page));
        let hook = at_edge(Server, event("purchase", "/hook", of_hook));
        let mut cluster = Cluster::default();
        let slow_write = cluster.vote(&page, false);
        assert_eq!(cluster.vote(&hook, false), Step::Wait);
        cluster.accept(&hook, true);
        cluster.finish(slow_write);
        cluster.accept(&page, false);
        let orders = cluster.counted.iter().filter(|event| event.starts_with("purchase"));
        let amounts = cluster.counted.iter().filter(|event| event.ends_with(" 990"));
        assert_eq!((orders.count(), amounts.count()), (1, 1), "{:?}", cluster.counted);
        assert!(cluster.counted[0].starts_with("purchase /hook?copy="));
    }
}

#[test]
fn a_winner_without_its_last_vote_and_an_order_without_any_are_found_in_their_shards() {
    let first = event("purchase", "/thanks", 990);
    for first in [at_edge(Page, first.clone()), row_with_token(first)] {
        let mut with_votes = Cluster::default();
        let Step::Store { blocks, .. } = with_votes.vote(&first, false) else { panic!("the only copy wins") };
        for (mut cluster, is_overdue) in [(with_votes, true), (Cluster::default(), false)] {
            cluster.finish(Step::Store { blocks: blocks.clone(), then: None });
            cluster.accept(&at_edge(Server, event("purchase", "/hook", 990)), is_overdue);
            cluster.accept(&first, false);
            assert_eq!(cluster.counted, ["purchase /thanks 990"]);
        }
    }
}

#[test]
fn racing_copies_in_one_shard_are_stored_in_the_bucket_of_the_winner() {
    let hours_ago = |hours: i64| NOW.as_unix_ms() - hours * 3_600_000;
    for times in [[0, 1], [1, 0], [47, 0], [0, 47], [200, 230]].map(|hours| hours.map(hours_ago)) {
        let mut cluster = Cluster::default();
        let stored_at = times.map(|time_ms| {
            let copy = at_edge(Server, v1::Event { time_ms, ..event("purchase", "/", 990) });
            let Step::Store { blocks, .. } = cluster.vote(&copy, false) else {
                panic!("a like copy need not wait")
            };
            let mut decoded = DecodedBlock::default();
            decoded.read(&blocks[0], SHARDS).unwrap();
            decoded.time(0).as_unix_ms()
        });
        assert_eq!(stored_at, [times[0]; 2]);
    }
}

#[test]
fn a_slow_row_does_not_count_beside_its_stand_in() {
    let earlier_ms = NOW.as_unix_ms() - 600_000;
    for (kind, cents, time_ms) in
        [("purchase", 990, 0), ("purchase", 990, earlier_ms), ("signup", 0, 0), ("signup", 0, earlier_ms)]
    {
        let row = row_with_token(v1::Event { time_ms, ..event(kind, "/row", cents) });
        let page = at_edge(Page, event(kind, "/thanks", cents));
        let mut cluster = Cluster::default();
        let slow_write = cluster.vote(&row, false);
        cluster.accept(&page, true);
        cluster.finish(slow_write);
        cluster.accept(&row, false);
        assert_eq!(cluster.counted.len(), 1, "{:?}", cluster.counted);
    }
}

#[test]
fn rows_that_name_their_readers_join_the_conversions_of_these_in_any_order() {
    let mut copies = Vec::new();
    for (reader, url) in [("ann", "/a"), ("bo", "/b"), ("cy", "/c")] {
        let signup = v1::Event { visitor: reader.into(), ..event("signup", url, 0) };
        copies.extend([at_edge(PageWithVisitor, signup.clone()), row_with_token(signup)]);
    }
    for permutation in 0..720 {
        let mut rest: Vec<&OrderCopy> = copies.iter().collect();
        let order = [120, 24, 6, 2, 1, 1].map(|step| rest.remove(permutation / step % rest.len()));
        assert_eq!(counted(&order).len(), 3, "{permutation}");
    }
}

#[test]
fn pages_without_a_visitor_are_other_readers_and_a_server_copies_the_first() {
    let [first, second] = [1, 2].map(|seq| {
        let sent = at_edge(Page, event("signup", "/", 0)).sent().clone();
        OrderCopy::from_block(&v1::Block { seq, ..sent }, SHARDS, true).unwrap()
    });
    let server = at_edge(Server, event("signup", "/hook", 0));
    assert_eq!([counted(&[&first, &server]).len(), counted(&[&server, &first, &second]).len()], [1, 2]);
}

#[test]
fn the_rows_of_further_readers_keep_the_rule_of_rows() {
    let rows = [("ann", "/a"), ("bo", "/b"), ("ann", "/c"), ("bo", "/d"), ("cy", "/a")]
        .map(|(reader, url)| row_with_token(v1::Event { visitor: reader.into(), ..event("signup", url, 0) }));
    let mut cluster = Cluster::default();
    for row in &rows {
        cluster.accept(row, false);
        // The row's own identity is stored, too. So the same row is a duplicate if it arrives again without voting.
        cluster.write(row.sent());
    }
    assert_eq!(cluster.counted.len(), rows.len(), "{:?}", cluster.counted);
}
