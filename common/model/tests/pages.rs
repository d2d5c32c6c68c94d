//! Facts of pages, from the answers of a cluster.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::common::{Cluster, NOW_MS, TestEvent, fill, now};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tidemark_model::data::blocks::hot_keys::HotKeySplitting;
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::story::date::Publication;
use tidemark_model::pages::{
    Days, Fact, FactSource, Finding, Lookup, PageFacts, PageViews, Quality, publication_time,
};
use tidemark_model::query::{Field, MAX_FILTER_VALUES, Predicate, Query};
use tidemark_proto::v1;

const SITE: &str = "harbour.example";
const DAY: i64 = 24;

/// Hours before 10:05 UTC, the visitors, and the value that they saw.
type Views<'a> = (i64, Range<u32>, &'a str);

fn events(url: &str, fact: Fact, views: &[Views<'_>]) -> Vec<TestEvent> {
    let mut events = Vec::new();
    for (hours_ago, visitors, value) in views {
        events.extend(visitors.clone().map(|visitor| TestEvent {
            site: SITE.to_owned(),
            url: url.to_owned(),
            time_ms: NOW_MS - hours_ago * 3_600_000,
            kind: "view".to_owned(),
            visitor: Some(visitor),
            dimensions: [(fact.name(), value.replace('+', "\u{1f}"))].into(),
            values: BTreeMap::new(),
        }));
    }
    events
}

struct Site {
    /// One site, or a list.
    name: &'static str,
    cluster: Cluster,
    schema: Schema,
    calendar: Calendar,
    facts: &'static [Fact],
    asked: Vec<v1::Query>,
}

impl Site {
    /// Spreads the events of busy pages over several shards.
    fn new(events: &[TestEvent]) -> Self {
        let mut cluster = Cluster::with_times(2, 4, TimeRules::ANY_AGE);
        cluster.hot_keys = HotKeySplitting { at_least_events: 8, times_average: 1 };
        fill(&mut cluster, events, 16, &[]);
        Self {
            name: SITE,
            cluster,
            schema: Schema::default(),
            calendar: Calendar::default(),
            facts: &Fact::ALL,
            asked: Vec::new(),
        }
    }

    fn source(&self) -> FactSource {
        FactSource::new(self.name, &self.schema, self.calendar.clone(), now()).only(self.facts)
    }

    fn resume(&mut self, urls: &[&str], known: Vec<PageViews>) -> Vec<(Finding, PageViews)> {
        let source = self.source();
        let mut lookup = Lookup::new(&source, urls, known);
        self.asked.clear();
        while let Some(requests) = lookup.next_requests() {
            for request in requests {
                let (wire, sought_pages) = lookup.query(&request);
                let mut query = Query::parse(&wire, &self.schema, now()).unwrap();
                query.has_spread_urls = true;
                query.packs_pages = query.can_pack_pages();
                query.sought_pages = sought_pages;
                lookup.take(request, Some(&self.cluster.partials(&query, false)), Quality::Complete);
                self.asked.push(wire);
            }
        }
        lookup.finish()
    }

    fn look_up(&mut self, urls: &[&str]) -> Vec<(Finding, PageViews)> {
        self.resume(urls, vec![PageViews::default(); urls.len()])
    }

    fn chosen(&mut self, fact: Fact) -> String {
        self.look_up(&["/a"])[0].0.facts.values(fact).join("+")
    }
}

fn chosen(fact: Fact, views: &[Views<'_>]) -> String {
    Site::new(&events("/a", fact, views)).chosen(fact)
}

fn title(views: &[Views<'_>]) -> String {
    chosen(Fact::Title, views)
}

#[test]
fn a_correction_wins_with_its_tenth_reader() {
    for age in [0, 5, DAY, 500 * DAY] {
        assert_eq!(title(&[(age + 1, 0..40, "Typo"), (age, 50..59, "Right")]), "Typo", "{age}");
        assert_eq!(title(&[(age + 1, 0..40, "Typo"), (age, 50..60, "Right")]), "Right", "{age}");
    }
    assert_eq!(title(&[(9 * DAY, 0..40, "Typo"), (3 * DAY, 0..5, "Right"), (0, 5..9, "Right")]), "Typo");
    assert_eq!(title(&[(9 * DAY, 0..40, "Typo"), (3 * DAY, 0..5, "Right"), (0, 5..10, "Right")]), "Right");
}

#[test]
fn one_sender_does_not_outvote_two_readers() {
    for age in [0, 3, 40 * DAY, 500 * DAY] {
        let mut views = vec![(age, 0..2, "Real")];
        // The sender has a new id on each of 35 days.
        for day in 0..35_u32 {
            views.extend(vec![(i64::from(day) * DAY, 100 + day..101 + day, "Fake"); 3]);
        }
        assert_eq!(title(&views), "Real", "{age}");
    }
}

#[test]
fn one_sender_does_not_outvote_one_reader_a_day() {
    for fact in [Fact::Title, Fact::Author] {
        let mut views = vec![(200 * DAY + 1, 0..40, "Typo"), (200 * DAY, 40..50, "Real")];
        for day in 0..12 {
            views.extend([(day * DAY, 0..1, "Real"), (day * DAY, 1..2, "Fake"), (day * DAY, 1..2, "Fake")]);
        }
        assert_eq!(chosen(fact, &views), "Real");
    }
}

#[test]
fn one_sender_does_not_rename_a_page_that_never_had_two_readers_a_day() {
    for (fact, real) in [(Fact::Title, "Real"), (Fact::Author, "Yan+Zoe")] {
        for age in [1, 3 * DAY + 1, 40 * DAY + 1, 500 * DAY + 1] {
            // The sender begins an hour after the first reader. Later it is alone, or beside one reader a day.
            for readers in [0..0, 2..3] {
                let mut views = vec![(age, 0..1, real)];
                for hours_ago in (0..age).step_by(DAY as usize).take(12).chain([age - 1]) {
                    views.extend(vec![(hours_ago, 1..2, "Fake"); 3]);
                    views.extend((hours_ago < age - 1).then(|| (hours_ago, readers.clone(), real)));
                }
                assert_eq!(chosen(fact, &views), real, "{age} {readers:?}");
            }
        }
    }
    assert_eq!(title(&[(40 * DAY, 0..1, "Typo"), (0, 1..3, "Right")]), "Right");
}

#[test]
fn the_readers_of_a_quiet_page_are_not_counted_if_all_its_views_agree() {
    for (oldest, expected, counts_readers) in [("Ann+Bo", "Ann+Bo", false), ("Ann", "Ann", true)] {
        let views = [(500 * DAY, 0..2, oldest), (36 * DAY, 0..1, "Ann+Bo"), (35 * DAY, 0..1, "Ann+Bo")];
        let mut site = Site::new(&events("/a", Fact::Author, &views));
        assert_eq!(site.chosen(Fact::Author), expected);
        site.asked.retain(|query| query.from.starts_with("1970") && query.measures.len() > 1);
        assert_eq!(!site.asked.is_empty(), counts_readers);
    }
}

#[test]
fn a_lookup_goes_back_only_as_far_as_it_must() {
    // The steps of its queries. Those without steps count no readers.
    for (age, readers, title, steps) in [
        (1, 10, "Real", "1h"),
        (1, 9, "Real", "1h all all all"),
        (2, 10, "Real", "1h all all 1d"),
        (DAY, 10, "Real", "1h all all 1d"),
        (3 * DAY, 9, "Real", "1h all all all"),
        (3 * DAY, 40, "", "1h all all all"),
        (9 * DAY, 40, "Real", "1h all all all"),
    ] {
        let mut site = Site::new(&events("/a", Fact::Title, &[(age, 0..readers, title)]));
        assert_eq!(site.chosen(Fact::Title), title);
        assert_eq!(
            Vec::from_iter(site.asked.iter().map(|query| query.granularity.as_str())).join(" "),
            steps,
            "{age} {readers}"
        );
    }
}

#[test]
fn a_quiet_neighbour_takes_a_busy_page_into_the_older_days_only_if_that_is_new() {
    for (days_old, urls) in [(35, &["/busy", "/quiet"][..]), (36, &["/quiet"])] {
        let published = now().minus(Duration::from_hours(days_old * 24)).to_string();
        let busy = events("/busy", Fact::PublishedAt, &[(DAY, 0..10, &published)]);
        let mut site = Site::new(&[busy, events("/quiet", Fact::Title, &[(DAY, 0..1, "Ferry")])].concat());
        assert_eq!(site.look_up(&["/busy", "/quiet"])[0].0.facts.value(Fact::PublishedAt), published);
        let mut older = site.asked.pop().unwrap();
        assert!(older.from.starts_with("1970"), "{older:?}");
        older.filters[0].r#in.sort();
        assert_eq!(older.filters[0].r#in, urls);
    }
}

#[test]
fn a_quiet_page_takes_no_other_site_into_the_older_days() {
    let published = now().minus(Duration::from_hours(48)).to_string();
    let mut all = events("/quiet", Fact::Title, &[(DAY, 0..1, "Ferry")]);
    for mut busy in events("/busy", Fact::PublishedAt, &[(DAY, 0..10, &published)]) {
        busy.site = "coast.example".to_owned();
        all.push(busy);
    }
    let mut sites = Site { name: "coast.example harbour.example", ..Site::new(&all) };
    let found = sites.look_up(&["coast.example /busy", "harbour.example /quiet"]);
    assert_eq!(found[0].0.facts.value(Fact::PublishedAt), published);
    assert_eq!(found[1].0.facts.value(Fact::Title), "Ferry");
    sites.asked.retain(|query| query.from.starts_with("1970"));
    assert_eq!(Vec::from_iter(sites.asked.iter().map(|query| query.site.as_str())), [SITE]);
}

#[test]
fn a_new_view_costs_only_the_last_hours_again() {
    let mut site = Site::new(&events("/a", Fact::Title, &[(40 * DAY, 0..3, "Ferry"), (0, 0..1, "Ferry")]));
    let (finding, views) = site.look_up(&["/a"]).remove(0);
    let known = views.outside(&[site.source().range(Days::LastHours)]);
    assert_eq!(site.resume(&["/a"], vec![known])[0].0, finding);
    assert_eq!(site.asked.len(), 1);
}

#[test]
fn a_lookup_that_ran_out_of_time_keeps_its_complete_answers() {
    let mut site = Site::new(&events("/a", Fact::Title, &[(40 * DAY, 0..3, "Ferry")]));
    let source = site.source();
    let mut lookup = Lookup::new(&source, &["/a"], vec![PageViews::default()]);
    while let Some(request) = lookup.next_requests().and_then(|mut requests| requests.pop()) {
        let is_late = request.question.range() == source.range(Days::Older);
        lookup.take(request, None, if is_late { Quality::Temporary } else { Quality::Complete });
    }
    let (_, views) = lookup.finish().remove(0);
    assert!(!views.is_lasting());
    assert_eq!(site.resume(&["/a"], vec![views.outside(&[])])[0].0.facts.value(Fact::Title), "Ferry");
    assert_eq!(site.asked.len(), 1);
}

#[test]
fn earlier_days_are_read_with_only_the_wanted_facts() {
    let mut site = Site::new(&events("/a", Fact::Author, &[(DAY, 0..3, "Ann")]));
    site.facts = &[Fact::Author];
    assert_eq!(site.chosen(Fact::Author), "Ann");
    assert!(
        site.asked[1..]
            .iter()
            .flat_map(|query| &query.group_by)
            .all(|name| name == "url" || name == "author")
    );
}

#[test]
fn open_tabs_give_one_sender_no_quorum() {
    // A new hour, an earlier one of today and of yesterday, and a new day that is today or has ended.
    for (read, forged) in [(1, 0), (5, 4), (DAY + 1, DAY), (11, 10), (DAY + 11, DAY + 10)] {
        let mut all = events("/a", Fact::Title, &[(forged, 0..20, "Real")]);
        for event in &mut all {
            event.kind = "engage".to_owned();
        }
        let mut views = vec![(forged, 99..100, "Fake"); 30];
        views.push((read, 0..20, "Real"));
        all.extend(events("/a", Fact::Title, &views));
        assert_eq!(Site::new(&all).chosen(Fact::Title), "Real", "{forged}");
    }
}

#[test]
fn each_question_has_a_form_with_only_the_measures_of_the_schema() {
    let mut site = Site::new(&events("/a", Fact::Title, &[(5, 0..20, "Old"), (4, 0..10, "New")]));
    assert_eq!(site.chosen(Fact::Title), "New");
    let source = FactSource::new(SITE, &site.schema, Calendar::default(), now());
    for query in site.asked {
        let query = source.without_kinds(query.clone()).unwrap_or(query);
        assert!(!Query::parse(&query, &site.schema, now()).unwrap().has_ad_hoc_names(), "{query:?}");
    }
}

#[test]
fn three_readers_decide_for_a_page_that_is_rarely_read() {
    let old = (100 * DAY, 0..40, "Old");
    assert_eq!(title(&[old.clone(), (30 * DAY, 0..1, "New"), (0, 1..3, "New")]), "New");
    assert_eq!(title(&[old.clone(), (29 * DAY, 0..1, "New"), (0, 1..3, "New")]), "Old");
    assert_eq!(title(&[old, (30 * DAY, 0..1, "New"), (0, 1..2, "New")]), "Old");
    assert_eq!(title(&[(700 * DAY, 0..1, "Only")]), "Only");
}

#[test]
fn a_view_without_any_fact_has_no_vote() {
    for age in [0, 3, 2 * DAY, 21 * DAY, 500 * DAY] {
        for app in [0, age / 2, age] {
            assert_eq!(title(&[(age, 0..1, "Ferry"), (app, 50..80, "")]), "Ferry", "{age} {app}");
            let corrected = [(age + 1, 0..40, "Typo"), (age, 0..10, "Ann+Bo"), (app, 50..80, "")];
            assert_eq!(chosen(Fact::Author, &corrected), "Ann+Bo", "{age} {app}");
            // The readers of the app give one sender no quorum.
            assert_eq!(title(&[(age + 1, 0..40, "Real"), (app, 50..80, ""), (app, 90..92, "Fake")]), "Real");
        }
    }
}

#[test]
fn views_with_only_other_facts_outvote_single_readers_and_remove_an_old_value() {
    for wanted in [&Fact::ALL[..], &[Fact::Author]] {
        for (age, readers, expected) in [(1, 30..31, ""), (1, 30..32, "Ann"), (DAY, 30..90, "")] {
            for app in [0..0, 100..120] {
                let mut all = events("/a", Fact::Title, &[(1, 0..30, "Ferry"), (0, app, "")]);
                all.extend(events("/a", Fact::Author, &[(age, readers.clone(), "Ann")]));
                assert_eq!(Site { facts: wanted, ..Site::new(&all) }.chosen(Fact::Author), expected);
            }
        }
    }
}

#[test]
fn the_rest_beyond_the_limit_on_values_never_wins() {
    assert_eq!(title(&[(0, 0..30, "(other)"), (0, 30..31, "Ferry")]), "Ferry");
    assert_eq!(title(&[(0, 0..30, "(other)")]), "");
}

#[test]
fn co_authors_stay_and_a_replaced_author_goes() {
    let authors = |views: &[Views<'_>]| chosen(Fact::Author, views);
    assert_eq!(authors(&[(DAY, 0..3, "Bo+Ann")]), "Ann+Bo");
    assert_eq!(authors(&[(0, 0..12, "Bo+Ann"), (0, 20..21, "Ann+Eve")]), "Ann+Bo");
    assert_eq!(authors(&[(0, 0..12, "Ann"), (0, 20..33, "Bo")]), "Bo");
    assert_eq!(authors(&[(DAY + 1, 0..12, "Ann"), (DAY, 20..32, "Bo")]), "Bo");
}

#[test]
fn a_flood_of_values_leaves_the_vote_as_it_is() {
    let fakes: Vec<String> = (0..150).map(|number| format!("Fake {number}")).collect();
    let mut views: Vec<Views<'_>> = fakes.iter().map(|fake| (0, 9..10, fake.as_str())).collect();
    views.push((0, 0..2, "Real"));
    assert_eq!([title(&views), chosen(Fact::Tag, &views)], ["Real", "Real"]);
}

#[test]
fn only_views_vote_unless_the_schema_counts_none() {
    let mut all = events("/a", Fact::Title, &[(0, 0..1, "Viewed"), (0, 1..20, "Ordered")]);
    for event in &mut all[1..] {
        event.kind = "order".to_owned();
    }
    let mut site = Site::new(&all);
    assert_eq!(site.chosen(Fact::Title), "Viewed");
    site.schema =
        Schema::new(vec!["title".to_owned()], vec!["orders=count(order)".parse().unwrap()]).unwrap();
    assert_eq!(site.chosen(Fact::Title), "Ordered");
}

#[test]
fn views_decide_if_events_name_no_visitors() {
    let mut all = events("/a", Fact::Title, &[(0, 0..2, "Few"), (0, 0..3, "Many")]);
    for event in &mut all {
        event.visitor = None;
    }
    assert_eq!(Site::new(&all).chosen(Fact::Title), "Many");
}

#[test]
fn days_are_those_of_the_site() {
    let mut site =
        Site::new(&events("/a", Fact::Title, &[(8, 0..20, "Old"), (3, 20..25, "New"), (0, 25..30, "New")]));
    assert_eq!(site.chosen(Fact::Title), "Old");
    site.calendar.timezone = "America/New_York".parse().unwrap();
    assert_eq!(site.chosen(Fact::Title), "New");
}

#[test]
fn a_list_can_be_longer_than_a_filter() {
    let urls: Vec<String> = (0..=MAX_FILTER_VALUES).map(|number| format!("/{number}")).collect();
    let urls: Vec<&str> = urls.iter().map(String::as_str).collect();
    let mut site = Site::new(&events(urls[MAX_FILTER_VALUES], Fact::Title, &[(0, 0..1, "Last")]));
    let findings = site.look_up(&urls);
    assert_eq!([0, MAX_FILTER_VALUES].map(|at| findings[at].0.facts.value(Fact::Title)), ["", "Last"]);
}

#[test]
fn facts_are_understood_in_the_form_in_which_a_server_sent_them() {
    let facts = PageFacts::from_iter([
        (Fact::Author, "Ann Lee and Bo Chen"),
        (Fact::PublishedAt, "12.03.2024 10:15 CET"),
    ]);
    assert_eq!(publication_time(facts.value(Fact::PublishedAt)).unwrap().to_string(), "2024-03-12T09:15:00Z");
    for (fact, value, passes) in
        [(Fact::Author, "Bo Chen", true), (Fact::Author, "", false), (Fact::Tag, "", true)]
    {
        let predicate =
            Predicate::In([value.to_owned()].into()).for_field(&Field::Dimension(fact.name().to_owned()));
        assert_eq!(facts.passes(SITE, fact, &predicate), passes, "{value}");
    }
}

fn any_views() -> impl Strategy<Value = Vec<Views<'static>>> {
    let age = prop::sample::select(vec![0, 1, 4, DAY, DAY + 2, 3 * DAY, 5 * DAY, 33 * DAY, 40 * DAY]);
    let visitors = (0..20_u32, prop::sample::select(vec![1_u32, 2, 5, 11]))
        .prop_map(|(first, count)| first..first + count);
    let value = prop::sample::select(vec!["", "Ann", "Bo", "Ann+Bo", "Ann+Bo"]);
    prop::collection::vec((age, visitors, value), 0..6)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_stored_time_reads_as_a_written_one(text in "2[02][0-9]{2}-(0[0-9]|1[0-3])-(0[01]|2[89]|3[0-2])T[02][034]:[056][09]:[056]0Z") {
        prop_assert_eq!(publication_time(&text), Publication::parse(&text).map(Publication::time));
    }

    #[test]
    fn facts_are_the_same_without_the_views_that_have_none(mut views in any_views()) {
        let with_blanks = chosen(Fact::Author, &views);
        views.retain(|(_, _, value)| !value.is_empty());
        prop_assert_eq!(with_blanks, chosen(Fact::Author, &views));
    }

    #[test]
    fn facts_depend_neither_on_other_pages_nor_on_a_cached_past(own in any_views(), other in any_views()) {
        let mut site = Site::new(&[events("/a", Fact::Author, &own), events("/b", Fact::Author, &other)].concat());
        let alone = site.look_up(&["/a"]).remove(0).0;
        prop_assert_eq!(&site.look_up(&["/a", "/b"])[0].0, &alone);
        // The answers from before today's views.
        let past = Vec::from_iter(own.into_iter().filter(|(age, ..)| *age >= DAY));
        let (_, views) = Site::new(&events("/a", Fact::Author, &past)).look_up(&["/a"]).remove(0);
        let today = [Days::LastHours, Days::EarlierToday].map(|days| site.source().range(days));
        prop_assert_eq!(&site.resume(&["/a"], vec![views.outside(&today)])[0].0, &alone);
        site.facts = &[Fact::Author];
        prop_assert_eq!(&site.look_up(&["/a"])[0].0, &alone);
    }
}
