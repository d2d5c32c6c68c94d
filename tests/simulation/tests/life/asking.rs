//! Asks questions, once and live, and judges the answers: a complete one must be right, and a partial one needs a reason.

use crate::life::Checked;
use crate::life::calendar::{DAY, MINUTE, SECOND, duration, floor, timestamp};
use crate::life::cluster::{PATIENCE, link};
use crate::life::comparison::{compare, texts};
use crate::life::operations::Life;
use crate::life::question::Question;
use crate::life::traffic::SITES;
use parking_lot::Mutex;
use std::sync::Arc;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_proto::v1::{self, update};
use tidemark_server::net::link::Link;
use tokio::task::AbortHandle;

/// Time within which a live answer must show a change.
const LIVE_WITHIN: i64 = 30 * SECOND;

enum Verdict {
    /// The answer is right, or rightly partial.
    Fine,
    Partial(String),
    Wrong(String),
}

/// Subscription to a question, with the answer that its updates have made.
pub(crate) struct LiveAnswer {
    question: Question,
    answer: Arc<Mutex<Result<v1::Answer, String>>>,
    task: AbortHandle,
}

impl Life<'_> {
    /// Draws a question about the time of some event, usually a recent one.
    pub(crate) fn draw_question(&mut self) -> Question {
        let now = self.cluster.now();
        let among = self.dice.pick(&[10, 40, usize::MAX]);
        let events = self.model.events.iter().rev().map(|counted| &counted.event);
        let times = events.filter(|event| SITES.contains(&event.site.as_str())).map(|event| event.time);
        let times: Vec<i64> =
            times.filter(|&time| among > 40 || time >= self.expired_before).take(among).collect();
        let focus = if times.is_empty() { now } else { self.dice.pick(&times) };
        Question::draw(&mut self.dice, &self.schedule.quirks, focus, now, self.cluster.shared.zone)
    }

    /// Returns the question that notices every event which cannot have expired.
    pub(crate) fn census(&self) -> Question {
        Question::census(self.expired_before + DAY)
    }

    /// Asks until the answer is complete.
    pub(crate) fn ask(&mut self, question: &Question) -> Checked {
        self.until_fine(question, 0, |life| life.query(question))
    }

    /// Asks until the answer has the events that are on their way, from an edge.
    pub(crate) fn ask_until_delivered(&mut self) -> Checked {
        let question = self.census();
        self.until_fine(&question, MINUTE, |life| life.query(&question))
    }

    /// Asks a cluster that has a reason for partial answers.
    pub(crate) fn ask_in_trouble(&mut self, question: &Question) -> Checked {
        let answer = self.query(question);
        match self.judge(question, answer) {
            Verdict::Wrong(difference) => Err(self.describe(question, &difference)),
            Verdict::Fine | Verdict::Partial(_) => Ok(()),
        }
    }

    /// Returns an answer without comparing it. It is complete, unless its days may have expired.
    pub(crate) fn complete_answer(&mut self, question: &Question) -> Checked<v1::Answer> {
        let deadline = self.cluster.now() + PATIENCE;
        loop {
            let answer = self.query(question);
            match self.judge(question, answer.clone()) {
                Verdict::Partial(reason) if self.cluster.now() > deadline => {
                    return Err(self.describe(question, &reason));
                }
                Verdict::Partial(_) => self.cluster.wait(SECOND),
                Verdict::Fine | Verdict::Wrong(_) => return answer,
            }
        }
    }

    /// Returns the complete answer to a question with `versus=usual`.
    pub(crate) fn ask_versus_usual(&mut self, question: &Question) -> Checked<v1::Answer> {
        let deadline = self.cluster.now() + PATIENCE;
        loop {
            match self.send_query(v1::Query { versus: "usual".to_owned(), ..question.to_wire() }) {
                Ok(answer) if answer.facts.as_ref().is_some_and(|facts| facts.complete) => return Ok(answer),
                other if self.cluster.now() > deadline => {
                    return Err(self.describe(question, &format!("{other:?}")));
                }
                _ => self.cluster.wait(SECOND),
            }
        }
    }

    pub(crate) fn subscribe(&mut self, question: Question) -> LiveAnswer {
        let coordinator = self.any_coordinator();
        let query = question.to_wire();
        let answer = Arc::new(Mutex::new(Err("no update".to_owned())));
        let updated = Arc::clone(&answer);
        let task = self.cluster.world.call(self.cluster.reader, duration(SECOND), |host| async move {
            tokio::spawn(follow(link(&host, &coordinator), query, updated)).abort_handle()
        });
        LiveAnswer { question, answer, task: task.unwrap() }
    }

    /// Waits until a live answer is right, and ends its subscription.
    pub(crate) fn check_live(&mut self, live: &LiveAnswer) -> Checked {
        let checked = self.until_fine(&live.question, LIVE_WITHIN, |_| live.answer.lock().clone());
        live.task.abort();
        checked.map_err(|failure| format!("live: {failure}"))
    }

    pub(crate) fn any_coordinator(&mut self) -> String {
        self.cluster.regions[self.dice.index(self.cluster.regions.len())].coordinator.ip.clone()
    }

    fn query(&mut self, question: &Question) -> Result<v1::Answer, String> {
        // Relative ranges move at the start of a minute. The product and the model must see the same one.
        let second = self.cluster.now() % MINUTE / SECOND;
        if second >= 57 {
            self.cluster.wait(3 * SECOND);
        }
        self.send_query(question.to_wire())
    }

    fn send_query(&mut self, query: v1::Query) -> Result<v1::Answer, String> {
        let coordinator = self.any_coordinator();
        let reply = self.cluster.world.call(self.cluster.reader, duration(MINUTE), |host| async move {
            AnalyticsClient::new(link(&host, &coordinator)).query(query).await
        });
        Ok(reply.ok_or("no reply")?.map_err(|status| status.to_string())?.into_inner())
    }

    /// Repeats a question while its answer is partial. For the first `lag`, a wrong answer may be one that is only behind.
    fn until_fine(
        &mut self,
        question: &Question,
        lag: i64,
        mut answer: impl FnMut(&mut Self) -> Result<v1::Answer, String>,
    ) -> Checked {
        let mut waited = 0;
        let mut wrong_since = None;
        loop {
            let answer = answer(self);
            match self.judge(question, answer) {
                Verdict::Fine => return Ok(()),
                Verdict::Wrong(difference) if waited - *wrong_since.get_or_insert(waited) >= lag => {
                    return Err(self.describe(question, &difference));
                }
                Verdict::Partial(reason) if waited >= PATIENCE => {
                    return Err(self.describe(question, &format!("partial without need: {reason}")));
                }
                Verdict::Wrong(_) | Verdict::Partial(_) => {}
            }
            let pause = SECOND / 5 + waited / 4;
            self.cluster.wait(pause);
            waited += pause;
        }
    }

    fn judge(&mut self, question: &Question, answer: Result<v1::Answer, String>) -> Verdict {
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => return Verdict::Partial(error),
        };
        let now = self.cluster.now();
        let ranges = question.ranges(self.cluster.shared.zone, now);
        let facts = answer.facts.clone().unwrap_or_default();
        if !facts.complete {
            let may_have_expired = floor(ranges.oldest(), DAY) < self.expired_before;
            let may_lack_active =
                question.measures.contains(&"active") && now < self.cluster.started_at + 7 * MINUTE;
            // A subscription can outlive the raw events that its minutes need.
            let may_lack_minutes = question.granularity == "1m" && ranges.oldest() < self.raw_expired_before;
            let may_repeat_visitors = ranges.oldest() < self.anonymous_before
                && facts.missing.iter().all(|gap| gap.reason.contains("visitors may be too high"));
            return if may_have_expired || may_repeat_visitors || may_lack_active || may_lack_minutes {
                Verdict::Fine
            } else {
                Verdict::Partial(format!("{:?}", facts.missing))
            };
        }
        let Some(rows) = self.model.answer(question, &ranges, self.expired_before, now) else {
            return Verdict::Fine;
        };
        match compare(question, &ranges, &rows, &answer, now) {
            Ok(()) => {
                self.compared_answers += 1;
                Verdict::Fine
            }
            Err(difference) => {
                let v1::Facts { from_memory, from_history, from_tables, region, .. } = facts;
                Verdict::Wrong(format!(
                    "{difference}\n  from memory {from_memory}, history {from_history}, tables {from_tables:?} {region}"
                ))
            }
        }
    }

    fn describe(&self, question: &Question, failure: &str) -> String {
        let query = serde_json::to_string(&question.to_wire()).unwrap();
        format!("{failure}\n  at {:.0}: {query}", timestamp(self.cluster.now()))
    }
}

/// Applies the updates of a subscription to `answer`, and subscribes again when the stream ends.
async fn follow(coordinator: Link, query: v1::Query, answer: Arc<Mutex<Result<v1::Answer, String>>>) {
    let subscription = v1::Subscription { query: Some(query), every_ms: 500, ..v1::Subscription::default() };
    let request = v1::SubscribeRequest { subscriptions: vec![subscription], screen: false };
    loop {
        let ended: Result<(), tonic::Status> = async {
            let mut updates =
                AnalyticsClient::new(coordinator.clone()).subscribe(request.clone()).await?.into_inner();
            while let Some(update) = updates.message().await? {
                let mut answer = answer.lock();
                match update.kind.unwrap() {
                    update::Kind::Answer(first) => *answer = Ok(first),
                    update::Kind::Change(change) => apply(answer.as_mut().unwrap(), change),
                }
            }
            Ok(())
        }
        .await;
        *answer.lock() = Err(format!("the subscription has ended: {ended:?}"));
        tokio::time::sleep(duration(SECOND)).await;
    }
}

/// Applies a change as docs/live.md describes it.
fn apply(answer: &mut v1::Answer, change: v1::Change) {
    let changed = change.changed.iter().filter_map(|placed| placed.row.as_ref());
    let removed: Vec<Vec<String>> = change.gone.iter().chain(changed).map(texts).collect();
    answer.rows.retain(|row| !removed.contains(&texts(row)));
    let mut placed = [change.added, change.changed].concat();
    placed.sort_by_key(|placed| placed.at);
    for v1::PlacedRow { at, row } in placed {
        answer.rows.insert(at as usize, row.unwrap());
    }
    answer.facts = change.facts;
}
