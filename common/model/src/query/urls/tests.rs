//! Tests of filters on URLs.

use super::*;
use crate::data::schema::Schema;
use crate::data::time::EventTime;
use crate::query::condition::parse_filter;
use tidemark_proto::v1;

const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

fn query(site: &str, condition: &str) -> Query {
    let filters = vec![parse_filter(condition).unwrap()];
    let wire = v1::Query { site: site.to_owned(), filters, ..v1::Query::default() };
    Query::parse(&wire, &Schema::default(), NOW).unwrap()
}

fn predicate(site: &str, condition: &str) -> Predicate {
    let mut query = query(site, condition);
    query.match_urls(&KeepParams::parse(["a.example:page"]).unwrap());
    query.filters.remove(0).predicate
}

#[test]
fn a_condition_finds_every_spelling_of_its_page() {
    let cafe = ["/caf%C3%A9/menu", "/caf%c3%a9/menu", "/caf%25C3%25A9/menu", "/café/menu"];
    for (condition, matching, others) in [
        ("url=/café/menu", &["/caf%C3%A9/menu"][..], &["/cafe/menu"][..]),
        ("url^=/café/", &cafe, &["/caf%C3%A8/menu", "/x/caf%C3%A9/"]),
        ("url^=/caf%c3%a9", &cafe, &["/cafe"]),
        ("url^=/caf%C", &["/caf%C3%A9/menu"], &["/cafe"]),
        ("url*=é/m", &cafe, &["/caf%C3%A9%2Fmenu"]),
        ("url$=é/menu", &cafe, &["/caf%C3%A9/menu/"]),
        ("url^=/a b/", &["/a%20b/c"], &["/a+b/c"]),
        ("url*=R%26D", &["/R&D", "/R%26D", "/R&amp;D", "/s?q=R%26D"], &["/RD"]),
        ("url^=/s?q=a&b", &["/s?q=a&b=1"], &["/s?q=a%26b"]),
        ("url^=/cart;", &["/cart;jsessionid=1"], &["/cart"]),
        ("url=https://www.a.example/%7Eann?page=2&x=1&utm_source=y#top", &["/~ann?page=2"], &["/~ann"]),
        ("url^=https://www.a.example/news/", &["/news/x", "https://www.a.example/news/x"], &["/x/news/"]),
        ("url^=https://a.example/list?id=", &["/list?id=2"], &["/list", "/listing"]),
        ("url*=https://a.example/news/", &["/news/x"], &["/x/news/"]),
        ("url$=https://a.example/news", &["/news"], &["/x/news"]),
        ("url^=https://CDN.example/é", &["https://cdn.example/%C3%A9/x"], &["/%C3%A9/x"]),
        ("previous_url=https://a.example/café", &["/caf%C3%A9"], &["/"]),
        ("visit_entry=https://a.example/café", &["/caf%C3%A9"], &["/"]),
        ("visit_story=/café", &["/caf%C3%A9"], &[""]),
        ("recent_story=/café", &["/caf%C3%A9"], &[""]),
        ("previous_url^=/café/", &cafe, &["", "(other)"]),
        ("referrer_url=https://B.example/é?page=1", &["https://b.example/%C3%A9"], &["/%C3%A9"]),
        ("referrer_url*=é", &["https://b.example/%C3%A9"], &["https://b.example/e"]),
    ] {
        let (field, rest) = condition.split_at(condition.find(['=', '^', '$', '*']).unwrap());
        for site in ["a.example", "*"] {
            let positive = predicate(site, condition);
            let negated = predicate(site, &format!("{field}!{rest}"));
            for url in matching.iter().chain(others) {
                let passes = matching.contains(url);
                assert_eq!(positive.passes_on("a.example", url), passes, "{site} {condition} {url}");
                assert_eq!(negated.passes_on("a.example", url), !passes, "{site} not {condition} {url}");
                let prefix = positive.common_prefix().unwrap_or_default();
                assert!(!passes || url.starts_with(prefix), "{condition} {url} {prefix}");
            }
        }
    }
}

#[test]
fn an_address_selects_pages_of_its_own_site_only() {
    for condition in ["url=https://www.xn--bcher-kva.example/x", "url^=https://bücher.example/x"] {
        let of_all = predicate("*", condition);
        assert!(of_all.passes_on("bücher.example", "/x") && of_all.passes_on("www.bücher.example", "/x"));
        assert!(!of_all.passes_on("a.example", "/x"));
        assert!(!predicate("a.example", condition).passes_on("a.example", "/x"));
    }
}

#[test]
fn other_texts_stay_as_they_are() {
    assert_eq!(*predicate("a.example", "title^=café").on_item(), Predicate::Prefix("café".to_owned()));
    assert_eq!(predicate("*", "previous_url=(other)"), Predicate::In(["(other)".to_owned()].into()));
    assert_eq!(predicate("*", "url^=/news/").common_prefix(), Some("/news/"));
}

#[test]
fn a_url_keeps_its_parameters_if_it_is_stored_with_them() {
    let mut query = query("a.example", "url=https://a.example/list?id=2&utm_source=x,/b?id=1,/c?gclid=1");
    let conditions = query.filters.iter().map(|filter| (&filter.field, &filter.predicate));
    let mut lookups = UrlLookup::for_candidates(&query.site, UrlLookup::candidates(conditions));
    assert_eq!(lookups[0].query((query.from, query.to)).0.filters[0].r#in.len(), 2, "no setting keeps gclid");
    let url = v1::Value { kind: Some(v1::value::Kind::Text("/list?id=2".to_owned())) };
    let answer = v1::Answer { rows: vec![v1::Row { values: vec![url] }], ..v1::Answer::default() };
    lookups[0].take_found(&answer, &mut query.stored_urls);
    assert!(!lookups[0].is_done());
    assert!(query.match_urls(&KeepParams::default()));
    let passes = ["/list?id=2", "/list", "/b", "/c"].map(|url| query.filters[0].predicate.passes(url));
    assert_eq!(passes, [true, false, true, true]);
}
