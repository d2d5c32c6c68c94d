//! `tidemark watch`: a live query on the terminal or into a pipe.

mod draw;
mod model;

use crate::commands::query::{QueryOptions, as_table, name_remedy, print_csv};
use crate::failure::UsageError;
use crate::output;
use crate::process::random;
use crate::show::answer::QueryShape;
use clap::Args;
use model::{Connection, Effect, Key, WatchModel, row_key};
use ratatui::crossterm::event::{self, KeyCode, KeyEventKind, KeyModifiers};
use std::time::Duration;
use tidemark_client::{ClientError, Subscription, SubscriptionEvent};
use tidemark_coordinator::{answer_to_json, change_to_json};
use tidemark_proto::v1;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

/// Interval at which the key reader checks if it is still needed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Keys that can wait in the queue.
const KEYS: usize = 64;

/// Options of `tidemark watch`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tidemark watch --site example.com --by url --measure views,visitors --top 20 --versus week
  tidemark watch --site example.com --by url,url.title --top 20 --versus usual:age
  tidemark watch --site example.com --measure active --since 5m --every 200ms
  tidemark watch --site example.com --by url --json | jq .

On a terminal, ? shows the keys. A pipe receives a table for each update, or one line of JSON (--json), or CSV (--csv).")]
pub(crate) struct WatchOptions {
    #[command(flatten)]
    query: QueryOptions,

    /// Longest delay until a change is shown, 100ms to 60s
    #[arg(long, value_name = "DURATION", value_parser = every, default_value = "1s")]
    every: Duration,
}

fn every(text: &str) -> Result<Duration, String> {
    let every = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    let possible = (Duration::from_millis(100)..=Duration::from_secs(60)).contains(&every);
    possible.then_some(every).ok_or_else(|| format!("{text} is not between 100ms and 60s"))
}

pub(crate) async fn run(options: &WatchOptions) -> anyhow::Result<()> {
    if options.query.all {
        return Err(UsageError::new("--all: is only possible with tidemark query".to_owned()).into());
    }
    let options = &WatchOptions { query: options.query.with_site().await?, every: options.every };
    let on_screen = output::terminal_size().is_some() && !options.query.json && !options.query.csv;
    let watching = WatchSession { options, shape: options.query.shape() };
    if on_screen { watching.on_screen().await } else { watching.to_pipe().await }
}

struct WatchSession<'a> {
    options: &'a WatchOptions,
    shape: QueryShape,
}

impl WatchSession<'_> {
    fn subscribe(&self, queries: Vec<v1::Query>) -> anyhow::Result<Subscription> {
        let at = &self.options.query.coordinator.at;
        let seed = random::seed()?;
        let dial = self.options.query.connection.dial(at)?;
        Subscription::new(at.clone(), queries, self.options.every, seed)
            .map(|subscription| subscription.through(dial))
            .map_err(|error| self.name_remedy(error))
    }

    fn name_remedy(&self, error: ClientError) -> anyhow::Error {
        name_remedy(error, &self.options.query.coordinator.at.join(", "))
    }

    async fn to_pipe(&self) -> anyhow::Result<()> {
        let json = self.options.query.json;
        let csv = self.options.query.csv;
        let mut subscription = self.subscribe(vec![self.options.query.query()])?;
        let mut is_first = true;
        let mut was_complete = true;
        loop {
            let event = tokio::select! {
                biased;
                stop = tokio::signal::ctrl_c() => return Ok(stop?),
                event = subscription.next() => event.map_err(|error| self.name_remedy(error))?,
            };
            match event {
                SubscriptionEvent::Connected { .. } => {}
                SubscriptionEvent::Lost { at, because, retry_in } => {
                    output::note(&format!("{at} is unreachable ({because}); reconnecting in {retry_in:.1?}"));
                }
                SubscriptionEvent::Answer { question: query, is_change, .. } => {
                    let Some(answer) = subscription.answer(query) else { continue };
                    let change = subscription.last_change().filter(|_| is_change);
                    let complete = answer.facts.as_ref().is_some_and(|facts| facts.complete);
                    // A change of completeness is an update, even without changed rows.
                    if change.is_some_and(is_heartbeat) && complete == was_complete {
                        continue;
                    }
                    was_complete = complete;
                    let is_read = match change {
                        Some(change) if json => {
                            let line = serde_json::json!({ "change": change_to_json(change) });
                            output::print_json(&format!("{line}\n"))?
                        }
                        None if json => {
                            let line = serde_json::json!({ "answer": answer_to_json(answer) });
                            output::print_json(&format!("{line}\n"))?
                        }
                        _ if csv => print_csv(answer)?,
                        _ => {
                            let gap = if is_first { "" } else { "\n" };
                            output::print_more(&format!("{gap}{}", as_table(answer, &self.shape)))?
                        }
                    };
                    if !is_read {
                        return Ok(());
                    }
                    is_first = false;
                }
            }
        }
    }

    async fn on_screen(&self) -> anyhow::Result<()> {
        let mut model = WatchModel::new(self.options.query.query());
        let mut subscription = self.subscribe(model.queries())?;
        // From here on the screen belongs to ratatui, which restores it also after a panic.
        let mut terminal = ratatui::try_init()?;
        let watched = self.watch(&mut terminal, &mut model, &mut subscription).await;
        ratatui::restore();
        watched
    }

    async fn watch(
        &self,
        terminal: &mut ratatui::DefaultTerminal,
        model: &mut WatchModel,
        subscription: &mut Subscription,
    ) -> anyhow::Result<()> {
        let mut keys = keys();
        // Signals end the command in an orderly way, so that the terminal is restored.
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hang_up = signal(SignalKind::hangup())?;
        let mut ticks = interval(Duration::from_secs(1));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let shape = QueryShape { groups: model.query.group_by.len(), ..self.shape.clone() };
            terminal.draw(|frame| draw::draw(frame, model, &shape))?;
            let effect = tokio::select! {
                biased;
                _ = terminate.recv() => Effect::Quit,
                _ = hang_up.recv() => Effect::Quit,
                key = keys.recv() => match key {
                    Some(Some(key)) => model.key(key),
                    // Only the size has changed.
                    Some(None) => Effect::Draw,
                    None => Effect::Quit,
                },
                event = subscription.next() => match event {
                    Ok(event) => apply(model, subscription, event),
                    // A key made the query invalid, so the last valid one continues.
                    Err(error) if model.go_back() => {
                        model.message = Some(self.name_remedy(error).to_string());
                        Effect::Subscribe
                    }
                    Err(error) => return Err(self.name_remedy(error)),
                },
                _ = ticks.tick() => {
                    model.tick();
                    Effect::Draw
                }
            };
            match effect {
                Effect::Draw => {}
                Effect::Subscribe => *subscription = self.subscribe(model.queries())?,
                Effect::Quit => return Ok(()),
            }
        }
    }
}

fn apply(model: &mut WatchModel, subscription: &Subscription, event: SubscriptionEvent) -> Effect {
    match event {
        SubscriptionEvent::Connected { at } => model.connection = Connection::Connected { at },
        SubscriptionEvent::Lost { at, because, .. } => model.connection = Connection::Lost { at, because },
        SubscriptionEvent::Answer { question: query, is_change, .. } => {
            let Some(answer) = subscription.answer(query) else { return Effect::Draw };
            if query > 0 {
                model.set_trends(answer);
                return Effect::Draw;
            }
            let change = subscription.last_change().filter(|_| is_change);
            let rows = change.into_iter().flat_map(|change| change.added.iter().chain(&change.changed));
            return model.set_answer(answer, rows.filter_map(|placed| placed.row.as_ref()).map(row_key));
        }
    }
    Effect::Draw
}

/// Reports if a change has no rows. Such changes only keep the connection alive.
fn is_heartbeat(change: &v1::Change) -> bool {
    change.added.is_empty()
        && change.changed.is_empty()
        && change.gone.is_empty()
        && change.replaced.is_none()
}

/// Returns the pressed keys, and `None` when the terminal has a new size. Ends with Ctrl-C, or when the receiver is dropped.
fn keys() -> mpsc::Receiver<Option<Key>> {
    let (sender, receiver) = mpsc::channel(KEYS);
    // Reading a terminal blocks.
    std::thread::spawn(move || {
        while !sender.is_closed() {
            match event::poll(POLL_INTERVAL) {
                Ok(true) => {}
                Ok(false) => continue,
                Err(_) => return,
            }
            let key = match event::read() {
                Ok(event::Event::Key(key)) if key.kind != KeyEventKind::Release => {
                    if key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c') {
                        return;
                    }
                    match key_of(key.code) {
                        Some(key) => Some(key),
                        None => continue,
                    }
                }
                Ok(event::Event::Resize(..)) => None,
                Ok(_) => continue,
                Err(_) => return,
            };
            if sender.blocking_send(key).is_err() {
                return;
            }
        }
    });
    receiver
}

fn key_of(code: KeyCode) -> Option<Key> {
    Some(match code {
        KeyCode::Up => Key::Up,
        KeyCode::Down => Key::Down,
        KeyCode::PageUp => Key::PageUp,
        KeyCode::PageDown => Key::PageDown,
        KeyCode::Enter => Key::Enter,
        KeyCode::Backspace => Key::Back,
        KeyCode::Esc => Key::Escape,
        KeyCode::Char(letter) => Key::Char(letter),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_is_between_100_ms_and_a_minute() {
        assert_eq!(every("200ms"), Ok(Duration::from_millis(200)));
        for text in ["50ms", "2m", "soon"] {
            assert!(every(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_change_without_rows_is_not_printed_into_a_pipe() {
        assert!(is_heartbeat(&v1::Change { facts: Some(v1::Facts::default()), ..v1::Change::default() }));
        let removed = vec![v1::Row::default()];
        assert!(!is_heartbeat(&v1::Change { gone: removed, ..v1::Change::default() }));
    }
}
