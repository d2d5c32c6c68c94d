//! Operations on access logs: logs that grow, and imports that are interrupted and repeated.

use crate::life::Checked;
use crate::life::calendar::{DAY, HOUR, MINUTE, SECOND, floor, timestamp};
use crate::life::cluster::link;
use crate::life::doors::{DESKTOP, Door, text};
use crate::life::members::url;
use crate::life::operations::Life;
use crate::life::question::{Filter, Question, Test};
use crate::life::schedule::Quirk;
use crate::life::traffic::{self, Event, PAGES};
use std::io::Write as _;
use std::path::PathBuf;
use tidemark_logs::import::{ImportOptions, import};
use tidemark_logs::log::{LogFormat, ParseOptions};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::{self, value::Kind};
use tidemark_simulation::HostContext;

/// More days than a node caches the coverage of.
const OLD_DAYS: i64 = 66;

#[derive(Clone)]
pub(crate) struct Log {
    site: String,
    path: PathBuf,
}

impl Log {
    fn append(&self, text: &str) {
        let mut file = std::fs::OpenOptions::new().create(true).append(true).open(&self.path).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    /// Imports the log like `tidemark import --skip-old`.
    async fn import(self, host: HostContext, node: String) -> Checked {
        let placement = AdminClient::new(link(&host, &node)).placement(v1::PlacementRequest {}).await;
        let options = ImportOptions {
            lines: ParseOptions::new(LogFormat::Auto, &self.site),
            to: url(&node),
            dial: host.connect(),
            known: host.folder().join("imports").join(&self.site),
            again: false,
            accepted_since: Some(EventTime::from_unix_ms(
                placement.map_err(text)?.get_ref().accepted_since_ms,
            )),
            skip_older: true,
            erased_ms: 0,
        };
        import(&options, &self.path, &*host.clock(), |_| {}).await.map(drop).map_err(text)
    }
}

fn lines(events: &[Event]) -> String {
    let mut lines = String::new();
    for Event { url, time, visitor, values, .. } in events {
        let time = timestamp(*time).strftime("%d/%b/%Y:%H:%M:%S +0000");
        lines += &format!(
            "{visitor} - - [{time}] \"GET {url} HTTP/1.1\" 200 {} \"-\" \"{DESKTOP}\"\n",
            values["bytes"]
        );
    }
    lines
}

impl Life<'_> {
    /// Appends lines to the server's log, and imports it twice. The first import may find half a line at the end.
    pub(crate) fn grow_log(&mut self) -> Checked {
        let log = self.server_log();
        let now = self.cluster.now();
        let events: Vec<Event> = (0..6).map(|line| self.draw_line(&log, now - (6 - line) * MINUTE)).collect();
        let text = lines(&events);
        let mut written = lines(&events[..3]).len();
        if self.schedule.quirks.contains(&Quirk::HalfLines) {
            written += self.dice.between(1, 130) as usize;
        }
        for part in [&text[..written], &text[written..]] {
            log.append(part);
            self.import(&log)?;
        }
        self.acknowledge_lines(events);
        Ok(())
    }

    /// Kills an import, and runs it again later. Lines that have become too old meanwhile count once or never.
    pub(crate) fn interrupt_import(&mut self) -> Checked {
        let log = self.server_log();
        let now = self.cluster.now();
        let accepted_age = self.cluster.accepted_age();
        let mut events = Vec::new();
        for age in [accepted_age, accepted_age - MINUTE, 3 * MINUTE, 2 * MINUTE, MINUTE, 0] {
            let url = format!("/line/{:x}", self.dice.seed());
            events.push(Event { url, ..self.draw_line(&log, now - age) });
        }
        log.append(&lines(&events));
        let node = self.receiver(Door::Rows);
        self.cluster.interrupt(&mut self.dice, |host| log.clone().import(host, node));
        self.pass_any(&[SECOND, 100 * MINUTE, 49 * HOUR]);
        self.import(&log)?;
        let mut counted = Vec::new();
        for event in events {
            if self.cluster.now() - event.time <= accepted_age || self.is_counted(&event)? {
                counted.push(event);
            }
        }
        self.acknowledge_lines(counted);
        Ok(())
    }

    /// Imports the logs of two servers for the same old days. The days are compacted in between.
    pub(crate) fn import_old_days(&mut self) -> Checked {
        if self.cluster.accepted_age() < (OLD_DAYS + 4) * DAY {
            for node in 0..self.cluster.nodes.len() {
                self.cluster.nodes[node].settings.accept_late_hours = 2_400;
                self.cluster.restart_node(node, &mut self.dice)?;
            }
        }
        let today = self.cluster.now();
        for name in ["old-1.log", "old-2.log"] {
            let log = self.new_log(name);
            let events: Vec<Event> =
                (1..=OLD_DAYS).rev().map(|age| self.draw_line(&log, today - age * DAY)).collect();
            log.append(&lines(&events));
            self.import(&log)?;
            self.acknowledge_lines(events);
            self.cluster.commit()?;
            self.pass(2 * HOUR);
        }
        Ok(())
    }

    fn server_log(&mut self) -> Log {
        let log = self.log.take().unwrap_or_else(|| self.new_log("access.log"));
        self.log.insert(log).clone()
    }

    fn new_log(&mut self, name: &str) -> Log {
        let site = traffic::site(&mut self.dice, &self.schedule.quirks);
        Log { site, path: self.cluster.world.folder(self.cluster.operator).join(name) }
    }

    fn draw_line(&mut self, log: &Log, time: i64) -> Event {
        Event {
            visitor: format!("203.0.113.{}", self.dice.index(4)),
            dimensions: [("device", "desktop".to_owned())].into(),
            values: [("bytes", self.dice.between(1, 90_000))].into(),
            ..Event::view(&log.site, self.dice.pick(&PAGES), floor(time, SECOND))
        }
    }

    fn import(&mut self, log: &Log) -> Checked {
        let node = self.receiver(Door::Rows);
        self.cluster.note(format!(
            "  import {} for {} at {node}",
            log.path.file_name().unwrap().display(),
            log.site
        ));
        self.cluster
            .run(|host| log.clone().import(host, node))
            .map_err(|error| format!("an import fails: {error}"))?;
        self.wait_for_regions();
        Ok(())
    }

    fn acknowledge_lines(&mut self, events: Vec<Event>) {
        for event in events {
            self.model.acknowledge(event, 1, false);
        }
    }

    /// Asks the product for a line with a URL of its own. Later answers must agree with this one.
    fn is_counted(&mut self, event: &Event) -> Checked<bool> {
        let filter = Filter { field: "url", test: Test::In(vec![event.url.clone()]), is_negated: false };
        let question = Question { filters: vec![filter], ..Question::census(event.time) };
        let answer = self.complete_answer(&question)?;
        let mut numbers = answer.rows.iter().flat_map(|row| &row.values);
        Ok(numbers.any(|value| matches!(value.kind, Some(Kind::Integer(1..)))))
    }
}
