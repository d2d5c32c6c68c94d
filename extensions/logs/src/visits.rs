//! Visits of the lines of a log.

use tidemark_model::data::web::visits::VisitTracker;
use tidemark_proto::v1;

/// Memory for the visits of half an hour.
const MAX_BYTES: usize = 256 << 20;

/// Recent visits of a log.
pub(crate) struct LogVisits(VisitTracker);

impl LogVisits {
    pub(crate) fn new() -> Self {
        Self(VisitTracker::new(MAX_BYTES))
    }

    /// Adds to each event its place in its visit, and to `marks` those for earlier views.
    pub(crate) fn place(&mut self, events: &mut [v1::Event], marks: &mut Vec<v1::Event>) {
        // Servers write a line when its request has ended, and so not always in the order of the times.
        let mut in_order: Vec<&mut v1::Event> = events.iter_mut().collect();
        in_order.sort_by_key(|event| event.time_ms);
        marks.extend(in_order.into_iter().filter_map(|event| self.0.place(event, event.time_ms).mark));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(visitor_hash: u64, time_ms: i64) -> v1::Event {
        v1::Event { url: "/".into(), visitor_hash, time_ms, ..v1::Event::default() }
    }

    #[test]
    fn all_lines_of_a_visit_have_the_channel_and_the_tags_of_its_first() {
        let options = crate::log::ParseOptions::new(crate::log::LogFormat::Combined, "a.example");
        let mut events = ["/a?gclid=1&utm_term=Coat", "/b?utm_term=other&utm_content=banner"].map(|url| {
            let agent = "Mozilla/5.0 (X11; Linux x86_64; rv:123.0) Gecko/20100101 Firefox/123.0";
            let line = format!(
                r#"192.0.2.7 - - [12/Mar/2024:10:00:01 +0000] "GET {url} HTTP/1.1" 200 5 "-" "{agent}""#
            );
            crate::log::parse_line(line.as_bytes(), &options).unwrap().unwrap().to_event(&"a.example".into())
        });
        LogVisits::new().place(&mut events, &mut Vec::new());
        for event in &events {
            let values = ["visit_channel", "visit_content", "visit_term"].map(|name| {
                event
                    .dimensions
                    .iter()
                    .find(|entry| entry.key == name)
                    .map(|entry| str::from_utf8(&entry.value).unwrap())
            });
            assert_eq!(values, [Some("paid search"), None, Some("coat")]);
        }
    }

    #[test]
    fn an_app_names_the_source_and_an_ad_begins_a_visit_after_a_search() {
        let options = crate::log::ParseOptions::new(crate::log::LogFormat::Combined, "a.example");
        let app = "Mozilla/5.0 (iPhone; CPU iPhone OS 17_4) Mobile/15E148 Instagram 323.0";
        let browser = "Mozilla/5.0 (X11; Linux x86_64; rv:123.0) Gecko/20100101 Firefox/123.0";
        let google = "https://www.google.com/";
        let requests = [
            (app, "/", "-"),
            (browser, "/", google),
            (browser, "/?gclid=1", google),
            (browser, "/?gclid=1", google),
        ];
        let mut events = requests.map(|(agent, url, referrer)| {
            let line = format!(
                r#"192.0.2.7 - - [12/Mar/2024:10:00:01 +0000] "GET {url} HTTP/1.1" 200 5 "{referrer}" "{agent}""#
            );
            crate::log::parse_line(line.as_bytes(), &options).unwrap().unwrap().to_event(&"a.example".into())
        });
        LogVisits::new().place(&mut events, &mut Vec::new());
        let visits = events.each_ref().map(|event| {
            let channel = event.dimensions.iter().find(|entry| entry.key == "visit_channel").unwrap();
            (
                str::from_utf8(&channel.value).unwrap(),
                event.values.iter().any(|value| value.key == "visit_start"),
            )
        });
        assert_eq!(
            visits,
            [("social", true), ("search", true), ("paid search", true), ("paid search", false)]
        );
    }

    #[test]
    fn lines_continue_visits_in_the_order_of_their_times() {
        let mut events = [view(1, 60_000), view(1, 0), view(2, 30_000)];
        let mut marks = Vec::new();
        LogVisits::new().place(&mut events, &mut marks);
        assert_eq!(marks.iter().map(|mark| mark.time_ms).collect::<Vec<_>>(), [60_000]);
        let is_start = |event: &v1::Event| event.values.iter().any(|value| value.key == "visit_start");
        assert_eq!(events.each_ref().map(is_start), [false, true, true]);
    }
}
