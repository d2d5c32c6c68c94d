//! State of `tidemark watch`, and the effects of keys.

use crate::commands::query::condition;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::events::list::ListDimension;
use tidemark_model::data::schema::{ACTIVE, READING, Schema};
use tidemark_model::query::MAX_LIMIT;
use tidemark_model::query::stories::fields::FactField;
use tidemark_model::query::stories::goal::has_goal;
use tidemark_proto::v1;
use v1::value::Kind;

/// Groups that `g` cycles through.
const GROUPS: [&str; 6] = ["url", "referrer", "country", "device", "channel", ""];
/// Ranges that `+` and `-` select.
const RANGES: [&str; 8] = ["-5m", "-30m", "-1h", "-6h", "-1d", "-7d", "-30d", "-364d"];
/// Largest number of rows with a sparkline.
const MAX_TRENDS: usize = 40;
/// Number of ticks for which a changed row is marked.
const MARK_TICKS: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    Up,
    Down,
    PageUp,
    PageDown,
    Enter,
    Back,
    Escape,
    Char(char),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Draw,
    /// Subscribe again, because the queries have changed.
    Subscribe,
    Quit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Connection {
    Connecting,
    Connected { at: String },
    Lost { at: String, because: String },
}

#[derive(Debug)]
pub(super) struct WatchModel {
    pub(super) query: v1::Query,
    pub(super) connection: Connection,
    pub(super) answer: Option<v1::Answer>,
    /// Numbers of the last hour, by row of the answer.
    pub(super) trends: BTreeMap<String, Vec<i128>>,
    pub(super) selected: usize,
    /// Row that the user selected. The selection follows it.
    followed_row: Option<String>,
    pub(super) is_paused: bool,
    pub(super) shows_help: bool,
    /// Condition that the user is typing.
    pub(super) input: Option<String>,
    /// Error caused by the last key.
    pub(super) message: Option<String>,
    /// Changed rows, with the tick of their change.
    changed: BTreeMap<String, u64>,
    tick: u64,
    /// Rows with a sparkline.
    trend_rows: BTreeSet<String>,
    /// Number of conditions from the command line, which cannot be removed.
    fixed_filters: usize,
    /// Last query that was answered, so it is valid.
    valid_query: Option<v1::Query>,
}

impl WatchModel {
    pub(super) fn new(query: v1::Query) -> Self {
        let fixed_filters = query.filters.len();
        Self {
            query,
            connection: Connection::Connecting,
            answer: None,
            trends: BTreeMap::new(),
            selected: 0,
            followed_row: None,
            is_paused: false,
            shows_help: false,
            input: None,
            message: None,
            changed: BTreeMap::new(),
            tick: 0,
            trend_rows: BTreeSet::new(),
            fixed_filters,
            valid_query: None,
        }
    }

    /// Returns the query, and the one for sparklines as the second if there are any.
    pub(super) fn queries(&self) -> Vec<v1::Query> {
        [Some(self.query.clone()), self.trend_query()]
            .into_iter()
            .flatten()
            .map(with_default_measure)
            .collect()
    }

    fn trend_query(&self) -> Option<v1::Query> {
        let measure = self.order_measure();
        let has_steps = !matches!(self.query.granularity.as_str(), "" | "all");
        if has_steps
            || measure.is_some_and(|name| name == ACTIVE || name == READING)
            || self.query.group_by.len() > 1
        {
            return None;
        }
        let mut filters = self.query.filters.clone();
        if let [group] = self.query.group_by.as_slice() {
            if self.trend_rows.is_empty() {
                return None;
            }
            let r#in = self.trend_rows.iter().cloned().collect();
            filters.push(v1::Filter { dimension: group.clone(), r#in, ..v1::Filter::default() });
        }
        // A filter on a list also returns the other items of its events.
        let has_lists = self.query.group_by.iter().any(|group| {
            let dimension = FactField::parse(group).map_or(group.as_str(), |field| field.fact.name());
            ListDimension::from_name(dimension).is_some()
        });
        Some(v1::Query {
            limit: if has_lists { MAX_LIMIT as u32 } else { self.query.limit },
            from: "-1h".into(),
            to: String::new(),
            granularity: "5m".into(),
            measures: measure.cloned().into_iter().collect(),
            filters,
            order_by: String::new(),
            versus: String::new(),
            ..self.query.clone()
        })
    }

    /// Returns `None` for the default measure.
    fn order_measure(&self) -> Option<&String> {
        if self.query.order_by.is_empty() { self.query.measures.first() } else { Some(&self.query.order_by) }
    }

    /// Sets a new answer. `changed` are its new and changed rows. Returns [`Effect::Subscribe`] if sparklines of other rows are needed.
    pub(super) fn set_answer(
        &mut self,
        answer: &v1::Answer,
        changed: impl Iterator<Item = String>,
    ) -> Effect {
        if self.is_paused {
            return Effect::Draw;
        }
        if self.valid_query.as_ref() != Some(&self.query) {
            self.valid_query = Some(self.query.clone());
        }
        self.changed.extend(changed.map(|row| (row, self.tick)));
        self.answer = Some(answer.clone());
        let position_of = |key: &String| answer.rows.iter().position(|row| row_key(row) == *key);
        let at = self.followed_row.as_ref().and_then(position_of).unwrap_or(self.selected);
        self.selected = at.min(answer.rows.len().saturating_sub(1));
        if self.query.group_by.len() != 1 || !matches!(self.query.granularity.as_str(), "" | "all") {
            return Effect::Draw;
        }
        let shown: BTreeSet<String> = answer.rows.iter().take(MAX_TRENDS).map(row_key).collect();
        // Rows at the end of the list come and go all the time, so only new rows in its first half need a new subscription.
        let first = answer.rows.iter().take(MAX_TRENDS / 2).map(row_key);
        if first.clone().all(|row| self.trend_rows.contains(&row)) {
            return Effect::Draw;
        }
        self.trend_rows = shown;
        Effect::Subscribe
    }

    /// Returns to the last valid query, if the current one is another.
    pub(super) fn go_back(&mut self) -> bool {
        match self.valid_query.take().filter(|valid| *valid != self.query) {
            Some(valid) => {
                self.query = valid;
                self.reset();
                true
            }
            None => false,
        }
    }

    pub(super) fn set_trends(&mut self, answer: &v1::Answer) {
        let mut trends: BTreeMap<String, BTreeMap<String, i128>> = BTreeMap::new();
        let mut times = BTreeSet::new();
        for row in &answer.rows {
            let texts = texts(row);
            let Some((time, group)) = texts.split_first() else { continue };
            let number = row.values.get(texts.len()).map(number).unwrap_or_default();
            times.insert((*time).to_owned());
            trends.entry(group.join("\u{1f}")).or_default().insert((*time).to_owned(), number);
        }
        let series = |by_time: BTreeMap<String, i128>| -> Vec<i128> {
            times.iter().map(|time| by_time.get(time).copied().unwrap_or(0)).collect()
        };
        self.trends = trends.into_iter().map(|(row, by_time)| (row, series(by_time))).collect();
    }

    /// Advances the clock, and removes old marks.
    pub(super) fn tick(&mut self) {
        self.tick += 1;
        let tick = self.tick;
        self.changed.retain(|_, at| tick - *at < MARK_TICKS);
    }

    pub(super) fn is_marked(&self, row: &v1::Row) -> bool {
        self.changed.contains_key(&row_key(row))
    }

    pub(super) fn key(&mut self, key: Key) -> Effect {
        self.message = None;
        if self.input.is_some() {
            return self.typed(key);
        }
        let before = self.selected;
        let effect = self.command(key);
        if self.selected != before {
            let row = self.answer.as_ref().and_then(|answer| answer.rows.get(self.selected));
            // At the top the selection stays at the top.
            self.followed_row = row.filter(|_| self.selected > 0).map(row_key);
        }
        effect
    }

    fn command(&mut self, key: Key) -> Effect {
        let last = self.answer.as_ref().map_or(0, |answer| answer.rows.len().saturating_sub(1));
        match key {
            Key::Char('q') => return Effect::Quit,
            Key::Escape if self.shows_help => self.shows_help = false,
            Key::Escape => return Effect::Quit,
            Key::Char('?') => self.shows_help = !self.shows_help,
            Key::Up | Key::Char('k') => self.selected = self.selected.saturating_sub(1),
            Key::Down | Key::Char('j') => self.selected = (self.selected + 1).min(last),
            Key::PageUp => self.selected = self.selected.saturating_sub(10),
            Key::PageDown => self.selected = (self.selected + 10).min(last),
            Key::Char('p') => self.is_paused = !self.is_paused,
            Key::Char('/') => self.input = Some(String::new()),
            Key::Char('g') => return self.next_group(),
            Key::Char('s') => return self.order_by_next(),
            Key::Char(digit @ '1'..='9') => return self.order_by(digit as usize - '1' as usize),
            Key::Char('+' | '=') => return self.range(true),
            Key::Char('-') => return self.range(false),
            Key::Enter => return self.filter_by_selected(),
            Key::Back => return self.drop_condition(),
            Key::Char(_) => {}
        }
        Effect::Draw
    }

    fn typed(&mut self, key: Key) -> Effect {
        let Some(input) = &mut self.input else { return Effect::Draw };
        match key {
            Key::Char(letter) => input.push(letter),
            Key::Back => _ = input.pop(),
            Key::Escape => self.input = None,
            Key::Enter => {
                let text = self.input.take().unwrap_or_default();
                match condition::parse(&text) {
                    Ok(filter) => {
                        self.query.filters.push(filter);
                        return self.reset();
                    }
                    Err(why) => self.message = Some(why),
                }
            }
            Key::Up | Key::Down | Key::PageUp | Key::PageDown => {}
        }
        Effect::Draw
    }

    fn reset(&mut self) -> Effect {
        self.answer = None;
        self.trends.clear();
        self.trend_rows.clear();
        self.changed.clear();
        (self.selected, self.followed_row) = (0, None);
        Effect::Subscribe
    }

    fn next_group(&mut self) -> Effect {
        let now = self.query.group_by.first().map_or("", String::as_str);
        let at = GROUPS.iter().position(|group| *group == now).unwrap_or(GROUPS.len() - 1);
        let next = GROUPS[(at + 1) % GROUPS.len()];
        self.query.group_by =
            [next].iter().filter(|group| !group.is_empty()).map(|&group| group.to_owned()).collect();
        self.reset()
    }

    fn order_by(&mut self, at: usize) -> Effect {
        let Some(measure) = self.query.measures.get(at) else {
            self.message = (at > 0).then(|| format!("there is no measure {}", at + 1));
            return Effect::Draw;
        };
        self.query.order_by.clone_from(measure);
        self.reset()
    }

    fn order_by_next(&mut self) -> Effect {
        let now = self.order_measure();
        let at = self.query.measures.iter().position(|measure| Some(measure) == now).unwrap_or(0);
        self.order_by((at + 1) % self.query.measures.len().max(1))
    }

    fn range(&mut self, longer: bool) -> Effect {
        if !self.query.to.is_empty() && self.query.to != "now" {
            self.message = Some("the end of the range is fixed: remove --to to change the range".to_owned());
            return Effect::Draw;
        }
        let now = if self.query.from.is_empty() { "-1h" } else { self.query.from.as_str() };
        let at = RANGES.iter().position(|range| *range == now).unwrap_or(2);
        let next = if longer { (at + 1).min(RANGES.len() - 1) } else { at.saturating_sub(1) };
        self.query.from = RANGES[next].to_owned();
        self.reset()
    }

    fn filter_by_selected(&mut self) -> Effect {
        let row = self.answer.as_ref().and_then(|answer| answer.rows.get(self.selected));
        let has_time = !matches!(self.query.granularity.as_str(), "" | "all");
        let value = row.and_then(|row| texts(row).get(usize::from(has_time)).map(|text| (*text).to_owned()));
        let (Some(value), Some(dimension)) = (value, self.query.group_by.first().cloned()) else {
            self.message = Some("there is no value to filter by: press g for a group".to_owned());
            return Effect::Draw;
        };
        self.query.filters.push(v1::Filter { dimension, r#in: vec![value], ..v1::Filter::default() });
        self.reset()
    }

    fn drop_condition(&mut self) -> Effect {
        if self.query.filters.len() <= self.fixed_filters {
            self.message = Some("there is no condition to remove".to_owned());
            return Effect::Draw;
        }
        self.query.filters.pop();
        self.reset()
    }
}

/// Asks for views if a query names no measure. For a goal, the coordinator chooses its conversions.
fn with_default_measure(mut query: v1::Query) -> v1::Query {
    if query.measures.is_empty() && !has_goal(&query, &Schema::default()) {
        query.measures.push("views".to_owned());
    }
    query
}

/// Returns the texts that identify a row.
pub(super) fn row_key(row: &v1::Row) -> String {
    texts(row).join("\u{1f}")
}

fn texts(row: &v1::Row) -> Vec<&str> {
    let text = |value: &'_ v1::Value| matches!(value.kind, Some(Kind::Text(_)));
    let values = row.values.iter().take_while(|value| text(value));
    values
        .map(|value| match &value.kind {
            Some(Kind::Text(text)) => text.as_str(),
            Some(Kind::Integer(_) | Kind::Number(_)) | None => "",
        })
        .collect()
}

fn number(value: &v1::Value) -> i128 {
    match &value.kind {
        Some(Kind::Integer(integer)) => i128::from(*integer),
        Some(Kind::Number(number)) => *number as i128,
        Some(Kind::Text(_)) | None => 0,
    }
}

#[cfg(test)]
#[path = "model_tests.rs"]
mod tests;
