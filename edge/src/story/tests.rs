use super::*;
use proptest::prelude::*;
use serde_json::{Value, json};
use tidemark_model::data::events::list::SEPARATOR;

const KIND: [&str; 2] = ["html:kind", ""];
const POST: [&str; 2] = ["html:class", "single single-post"];
const URL: &str = "https://www.harbour.example/ferry";

/// Returns title, authors, section, tags and time with bars between them. Items of lists have a plus.
fn described(mut event: PostedEvent<'_>) -> String {
    StoryReader::new(&StoryCache::default()).describe(&mut event, "harbour.example");
    for (name, value) in event.story.iter().flat_map(|story| story.dimensions()) {
        event.dimensions.entry(name.into()).or_insert_with(|| value.to_owned().into());
    }
    let values = ["title", "author", "section", "tag", "published_at"]
        .map(|name| event.dimensions.remove(name).unwrap_or_default());
    values.join("|").replace(SEPARATOR, "+").trim_end_matches('|').to_owned()
}

fn story_at(url: &str, markup: &Value) -> String {
    described(PostedEvent { url: url.into(), markup: markup.to_string().into(), ..PostedEvent::default() })
}

fn story(markup: &Value) -> String {
    story_at(URL, markup)
}

fn article(headline: &str, path: &str) -> Value {
    json!({"@type": "NewsArticle", "headline": headline, "url": format!("https://harbour.example{path}"), "author": "Ann"})
}

#[test]
fn texts_are_those_that_readers_see() {
    for (written, seen) in [
        ("&quot;It&rsquo;s late&hellip;&quot;", "\"It’s late…\""),
        ("Ren&eacute;e O&#x27;Hara&nbsp;&#128512;", "Renée O'Hara 😀"),
        ("Ann&amp;#8217;s\n  fer\u{ad}ry", "Ann’s ferry"),
        ("<em class=\"x\">Tide</em> wins<br>again", "Tide wins again"),
        ("R&D on the <b> element, ?a&copy=1", "R&D on the <b> element, ?a&copy=1"),
    ] {
        assert_eq!(story(&json!({"linked": [article(written, "/ferry")]})), format!("{seen}|Ann"));
        let dimensions = [("title".into(), written.into())].into();
        assert_eq!(described(PostedEvent { dimensions, is_from_page: true, ..PostedEvent::default() }), seen);
    }
}

#[test]
fn a_headline_loses_the_name_of_its_site_and_nothing_else() {
    for (title, headline) in [
        ("Ferry line opens - Harbour News", "Ferry line opens"),
        ("Ferry line opens | The Harbour News | All that floats", "Ferry line opens"),
        ("Harbour News: Ferry line opens", "Ferry line opens"),
        ("Ferry line opens | Harbour Gazette", "Ferry line opens"),
        ("Ferry line opens || Harbour News", "Ferry line opens"),
        ("HARBOUR NEWS :: Ferry line opens", "Ferry line opens"),
        ("Ferry line opens｜harbour.example", "Ferry line opens"),
        ("Dover – Calais opens — Harbour", "Dover – Calais opens"),
        ("Ferry line opens - at last", "Ferry line opens - at last"),
        ("Ten years of Harbour News", "Ten years of Harbour News"),
        ("Harbour News", "Harbour News"),
    ] {
        assert_eq!(
            story(&json!({"meta": [["og:title", title], ["og:site_name", "Harbour News"]]})),
            headline
        );
    }
    let plain = json!({"meta": [["og:title", "Harbour"], ["html:title", "Ferry – My blog"], ["html:heading", "Ferry"]]});
    assert_eq!(story(&plain), "Ferry");
    assert_eq!(
        story_at("/", &json!({"meta": [["html:title", "Harbour - All that floats"]]})),
        "Harbour - All that floats"
    );
}

#[test]
fn each_field_falls_back_by_itself() {
    let markup = json!({
        "linked": [{"@type": "https://schema.org/Article", "headline": "Ferry", "author": {"@id": "#absent"}, "datePublished": "soon"}],
        "meta": [["article:author", "https://social.example/ann"], ["parsely-section", "Travel"], ["article:tag", "Dover, Kent"],
                 ["article:tag", "sea"], ["article:published_time", "2024-03-12T10:15:00Z"]],
        "items": [{"@type": "http://schema.org/BlogPosting", "author": ["By Ann Lee and Bo Chen"]}],
    });
    assert_eq!(story(&markup), "Ferry|Ann Lee+Bo Chen|Travel|Dover, Kent+sea|2024-03-12T10:15:00Z");
}

#[test]
fn names_lose_the_prefix_of_their_vocabulary_and_texts_do_not() {
    let author = json!([{"schema:givenName": "Ann", "https://schema.org/familyName": "Lee"}]);
    let article = json!({"@type": "schema:Article", "schema:headline": "schema:Person in use", "http://schema.org/author": author});
    let script = json!({"schema:mainEntity": article});
    for script in [json!(format!("{script};")), script] {
        assert_eq!(story(&json!({"linked": [script]})), "schema:Person in use|Ann Lee");
    }
}

#[test]
fn values_that_a_template_has_joined_or_encoded_are_read() {
    let linked =
        json!([{"@type": "Article", "author": r#"{"name": "Ann"}"#, "articleSection": "News,Local"}]);
    assert_eq!(
        story(&json!({"linked": linked, "meta": [["DC.date", "2024-03-12"]]})),
        "|Ann|News||2024-03-12"
    );
}

#[test]
fn a_day_gives_way_only_to_a_time_of_that_day() {
    for (other, expected) in
        [("2024-03-12T10:15:00Z", "2024-03-12T10:15:00Z"), ("2024-05-01T10:15:00Z", "2024-03-12")]
    {
        let linked = json!([{"@type": "Article", "datePublished": "March 12, 2024"}]);
        assert_eq!(
            story(&json!({"linked": linked, "meta": [["article:published_time", other]]})),
            format!("||||{expected}")
        );
    }
}

#[test]
fn both_forms_of_parsely_are_read() {
    let page = json!({"title": "Ferry", "authors": ["Ann", "Bo"], "section": "Travel", "tags": ["a", "b"], "pub_date": "2024-03-12"});
    let elements = json!([
        ["parsely-title", "Ferry"],
        ["parsely-author", "Ann"],
        ["parsely-author", "Bo"],
        ["parsely-section", "Travel"],
        ["parsely-tags", "a, b,"],
        ["parsely-pub-date", "2024-03-12"]
    ]);
    for meta in [elements, json!([["parsely-page", page.to_string()]])] {
        assert_eq!(story(&json!({"meta": meta})), "Ferry|Ann+Bo|Travel|a+b|2024-03-12");
    }
}

#[test]
fn listed_articles_are_not_the_story_of_their_page() {
    let both = json!([article("Storm", "/storm"), article("Ferry", "/ferry/")]);
    let meta = json!([["html:title", "Travel"]]);
    for linked in [both.clone(), json!([both]), json!([{"@graph": both}])] {
        let markup = json!({"linked": linked, "meta": meta});
        assert_eq!(story_at("/travel", &markup), "Travel");
        assert_eq!(story(&markup), "Ferry|Ann");
    }
    assert_eq!(story_at("/", &json!({"linked": [article("Storm", "/storm")], "meta": meta})), "Travel");
    let dated = json!({"@type": "WebPage", "datePublished": "2020-01-01"});
    assert_eq!(story_at("/travel", &json!({"linked": [both, dated], "meta": meta})), "Travel");
    assert_eq!(
        story(&json!({"linked": [{"@type": "WebPage", "@id": URL, "datePublished": "2020-01-01"}]})),
        ""
    );
    let one_address = json!([article("Storm", "/travel"), article("Ferry", "/travel")]);
    assert_eq!(story_at("/travel", &json!({"linked": one_address, "meta": meta})), "Travel");
}

#[test]
fn other_types_have_a_time_except_on_the_home_page() {
    for markup in [
        json!({"linked": [{"@type": "WebPage", "datePublished": "2024-03-12"}]}),
        json!({"linked": [{"@type": "Recipe", "datepublished": {"@value": "2024-03-12"}}]}),
        json!({"linked": [{"@type": "WebPage", "mainEntity": {"@type": "VideoObject", "name": "A", "uploadDate": "2024-03-12"}}]}),
        json!({"meta": [["html:time", "2024-03-12"], ["date", "2020-01-01"]]}),
        json!({"items": [{"datePublished": ["2024-03-12"]}]}),
    ] {
        assert_eq!(story(&markup), "||||2024-03-12", "{markup}");
        assert_eq!(story_at("https://harbour.example/?utm_source=x", &markup), "", "{markup}");
    }
}

#[test]
fn a_dated_page_that_claims_to_be_an_article_is_a_story_unless_its_theme_denies_it() {
    let linked = json!([{"@type": "WebPage", "@id": URL, "datePublished": "2024-03-12"}]);
    for (meta, expected) in [
        (json!([["og:type", "article"], KIND]), "||||2024-03-12"),
        (json!([["og:type", "article"], KIND, ["html:class", "single single-product"]]), ""),
    ] {
        assert_eq!(story(&json!({"linked": linked, "meta": meta})), expected, "{meta}");
    }
}

#[test]
fn a_checkout_is_no_story_unless_its_theme_calls_it_a_post() {
    let yoast = json!([{"@type": "WebPage", "@id": "#webpage", "datePublished": "2024-03-12"}]);
    for (url, title, kind, is_story) in [
        ("/checkout/order-received/8301/", "Done", KIND, false),
        ("/de/step-2-zahlung.php?a=1", "Done", KIND, false),
        ("https://pay.harbour.example/a", "Done", KIND, false),
        ("/a", "Thank you for your order! - Harbour News", KIND, false),
        ("/terms-of-service", "Legal", KIND, false),
        ("/unsubscribe.php?id=7", "Done", KIND, false),
        ("/reset-password", "Done", KIND, false),
        ("/checkout/enter-your-card", "Card", KIND, false),
        ("https://checkout.harbour.example/enter-your-card", "Card", KIND, false),
        ("/subscribe/choose-your-plan", "Offers", KIND, false),
        ("/a", "Maksu", ["html:kind", "form"], false),
        ("/nurses-want-more-pay", "Nurses want more pay", KIND, true),
        ("/shipping/ferry-line-opens", "Ferry", KIND, true),
        ("https://shipping.example/a", "Ferry", KIND, true),
        ("/thank-you", "Thank you", POST, true),
    ] {
        for (time, linked) in [(["html:date", "2024-03-12"], &json!([])), (["og:type", "article"], &yoast)] {
            let markup = json!({"meta": [["html:title", title], kind, KIND, time], "linked": linked});
            assert_eq!(story_at(url, &markup).contains("2024"), is_story, "{url} {markup}");
        }
    }
}

#[test]
fn the_address_or_the_language_tells_the_order_of_day_and_month() {
    for (url, language, date, day) in [
        ("/ferry", "en-US", "3/12/2024", "2024-03-12"),
        ("/ferry", "en-GB", "12/03/2024, 10:15", "2024-03-12"),
        ("/ferry", "", "12.03.24", "2024-03-12"),
        ("/ferry", "ja-JP", "12/03/2024", ""),
        ("/ferry", "de", "6.4.12", ""),
        ("/2024/03/ferry", "en-US", "12/03/24", "2024-03-12"),
        ("/ferry", "en", "12/03/2024", ""),
        ("/ferry", "fr", "24-03-12", ""),
    ] {
        let markup = json!({"meta": [KIND, ["html:lang", language], ["html:date", date]]});
        let story = StoryCache::default().story(&markup.to_string(), "harbour.example", url);
        assert_eq!(story.published_at.get(..10).unwrap_or_default(), day, "{markup}");
        assert_eq!(story.has_ambiguous_time, day.is_empty(), "{markup}");
    }
}

#[test]
fn a_permalink_dates_a_post_but_no_archive_or_error() {
    for (url, title, time) in [
        ("/blog/2024/03/12/ferry/", "Ferry", "||||2024-03-12"),
        ("/2024/03/12/local/ferry/index.html", "Ferry", "||||2024-03-12"),
        ("/2024/local/03/12/ferry", "Ferry", "||||2024-03-12"),
        ("/2024/03/12/index.html", "March", ""),
        ("/2024/03/12/", "March", ""),
        ("/2024/03/12/page/2", "March", ""),
        ("/2024/03/12/fery", "Page not found", ""),
    ] {
        let markup = json!({"meta": [KIND, ["html:title", title]]});
        assert_eq!(story_at(url, &markup), format!("{title}{time}"));
    }
}

#[test]
fn the_line_below_a_headline_has_the_day_and_the_author() {
    for (line, author) in [
        ("Posted on March 12, 2024 by Ann Lee in Local | 3 comments", "Ann Lee"),
        ("Von Ann Lee am 12.03.2024 · 3 Kommentare", "Ann Lee"),
        ("12 March 2024 by Ann Lee IN Ferries etc.", "Ann Lee"),
        ("12 March 2024 by Julia Fox", "Julia Fox"),
        ("12 March 2024 | Local News | 3 comments", ""),
    ] {
        let markup = json!({"meta": [KIND, POST, ["loose:line", line]]});
        assert_eq!(story(&markup), format!("|{author}|||2024-03-12"));
    }
}

#[test]
fn a_single_signed_line_below_a_headline_makes_a_story() {
    let signed = "By Ann Lee on March 12, 2024";
    for (heading, lines, expected) in [
        ("Ferry line opens today", [signed, ""], "|Ann Lee|||2024-03-12"),
        ("Ferry line opens today", ["Published 12 March 2024", ""], "||||2024-03-12"),
        ("All about our ferries", [signed, "By Bo Chen on March 11, 2024"], ""),
        ("Category: Local News", [signed, ""], ""),
        ("How to book tickets", ["Last updated on March 12, 2024 by Ann Lee", ""], ""),
    ] {
        let meta = [KIND, ["loose:heading", heading], ["loose:line", lines[0]], ["loose:line", lines[1]]];
        assert_eq!(story(&json!({"meta": meta})), expected, "{heading}");
    }
}

#[test]
fn a_headline_is_a_tag_only_if_it_is_short() {
    for (title, tags) in [("New ferry line", "New ferry line+sea"), ("New ferry line opens", "sea")] {
        let meta = [["og:title", title], ["article:tag", title], ["article:tag", "sea"]];
        assert_eq!(story(&json!({"meta": meta})), format!("{title}|||{tags}"));
    }
}

#[test]
fn the_words_of_a_theme_are_neither_headline_nor_tag() {
    let meta =
        [["html:title", "Tides » Blog Archive » Ferry"], ["html:tag", "sea"], ["html:tag", "All topics »"]];
    assert_eq!(story(&json!({"meta": meta})), "Ferry|||sea");
}

#[test]
fn a_labelled_heading_and_a_plain_section_are_read() {
    let meta = [
        ["og:title", "Ferry opens | Columns"],
        ["html:heading", "Ferry opens Premium"],
        ["SECTION", "Local"],
    ];
    assert_eq!(story(&json!({"meta": meta})), "Ferry opens||Local");
}

#[test]
fn the_address_tells_a_loose_heading_from_the_name_before_it() {
    for (path, title, is_cut) in [
        ("ferry-line-opens", "Coast Gazette Online | Ferry line opens", true),
        ("2024/ferry_line_opens.html", "Coast Gazette Online » Ferry line opens", true),
        ("ferry-line-opens-a-shop", "Storm closes the port | Ferry line opens", false),
        ("storm", "Storm closes the port | Ferry line opens", false),
        ("ferry-line-opens/storm", "Storm closes the port | Ferry line opens", false),
        ("17", "Harbour Bridge Closes | Ferry line opens", false),
    ] {
        let markup = json!({"meta": [["html:title", title], ["loose:heading", "Ferry line opens"]]});
        let headline = story_at(&format!("https://harbour.example/{path}"), &markup);
        assert_eq!(headline, if is_cut { "Ferry line opens" } else { title }, "{path}");
    }
}

#[test]
fn a_word_for_by_that_is_also_a_name_needs_the_language_of_the_page() {
    for (language, byline, author) in [
        ("it-IT", "Di Anna Neri", "Anna Neri"),
        ("it", "di Anna Neri e Ugo Di Rosa", "Anna Neri+Ugo Di Rosa"),
        ("sv", "Av Ann Lind", "Ann Lind"),
        ("da", "Af Ann Lind", "Ann Lind"),
        ("it", "Di Rosa", "Di Rosa"),
        ("en", "Di Anna Fox", "Di Anna Fox"),
    ] {
        let markup = json!({"meta": [KIND, POST, ["html:lang", language], ["html:byline", byline]]});
        assert_eq!(story(&markup), format!("|{author}"), "{byline}");
    }
    let link = json!({"meta": [["html:lang", "it"], ["html:author", "Di Rosa Ugo"]]});
    assert_eq!(story(&link), "|Di Rosa Ugo");
}

#[test]
fn neither_the_header_nor_a_summary_dates_a_post() {
    for (date, line) in [("5 August 2024", "12 March 2024"), ("12 March 2024", "It sank on 1 May 1999.")] {
        let markup = json!({"meta": [KIND, POST, ["loose:date", date], ["loose:line", line]]});
        assert_eq!(story(&markup), "||||2024-03-12");
    }
}

#[test]
fn the_heading_of_a_post_replaces_a_title_with_an_unknown_ending() {
    let meta = [KIND, POST, ["html:title", "Cheap ferries – Sea Blog"], ["html:heading", "Ferry"]];
    assert_eq!(story(&json!({"meta": meta})), "Ferry");
}

#[test]
fn a_heading_with_the_name_of_the_site_replaces_no_title() {
    let meta = [KIND, POST, ["html:title", "Dover – Calais opens"], ["html:heading", "Harbour"]];
    assert_eq!(story(&json!({"meta": meta})), "Dover – Calais opens");
}

#[test]
fn a_whole_headline_replaces_a_poor_title() {
    for (poor, name) in
        [("ferry-line-opens", "html:title"), ("Ferry line...", "html:title"), ("Harbour", "html:heading")]
    {
        assert_eq!(
            story(&json!({"meta": [["og:title", poor], [name, "Ferry line opens"]]})),
            "Ferry line opens"
        );
    }
}

#[test]
fn a_type_is_read_as_people_type_it() {
    for kind in ["Article.", "Ａｒｔｉｃｌｅ", " news article "] {
        assert_eq!(story(&json!({"linked": [{"@type": kind, "headline": "Ferry"}]})), "Ferry");
    }
}

#[test]
fn invalid_json_with_one_meaning_is_read() {
    for script in [
        r#"//<![CDATA[ {"@type": "Article", "headline": "Ann's"} //]]>"#,
        r#"<!-- {"@type": "Article", "headline": "Ann\'s",}; -->"#,
        r#"{"@type": "WebSite"}, {"@type": "Article", "headline": "Ann's"}}"#,
        "{&quot;@type&quot;: &quot;Article&quot;, &quot;headline&quot;: &quot;Ann's&quot;}",
    ] {
        assert_eq!(story(&json!({"linked": ["{broken", script]})), "Ann's", "{script}");
    }
}

#[test]
fn a_byline_is_divided_only_between_full_names() {
    for (byline, expected) in [
        ("By Ann Lee, Bo Chen, and Cy Diaz", "Ann Lee+Bo Chen+Cy Diaz"),
        ("Von Ann Lee und Bo Chen", "Ann Lee+Bo Chen"),
        ("Ann Lee and Bo Chen, Harbour", "Ann Lee+Bo Chen"),
        ("Ann Lee (avec Bo Chen et Cy Diaz)", "Ann Lee (avec Bo Chen et Cy Diaz)"),
        ("Von Miller", "Von Miller"),
        ("Marks & Spencer", "Marks & Spencer"),
        ("Ann Lee, Staff Writer", "Ann Lee, Staff Writer"),
    ] {
        assert_eq!(story(&json!({"meta": [["author", byline]]})), format!("|{expected}"));
        let dimensions = [("author".into(), byline.into())].into();
        assert_eq!(described(PostedEvent { dimensions, ..PostedEvent::default() }), format!("|{byline}"));
    }
}

#[test]
fn values_of_a_server_stay_as_they_were_sent() {
    let given = [
        ("title", "Ferry | Harbour"),
        ("author", "Ren&eacute;e\u{1f}Bo"),
        ("tag", "a, b"),
        ("published_at", "March 12, 2024"),
    ];
    let dimensions = given.map(|(name, value)| (name.into(), value.into())).into();
    assert_eq!(
        described(PostedEvent { dimensions, ..PostedEvent::default() }),
        "Ferry | Harbour|Ren&eacute;e+Bo||a, b|March 12, 2024"
    );
}

#[test]
fn a_title_tells_an_error_only_if_the_status_is_unknown() {
    for (title, status, expected) in [
        ("Page not found – Harbour News", 0, 404),
        ("Page not found - Harbour Daily News Online", 0, 404),
        ("Page not found &#8211; Harbour | All that floats", 0, 404),
        ("harbour.example | Page not found", 0, 404),
        ("Page not found – The Coast Gazette", 0, 404),
        ("Page not found | Coast Gazette Online | All that floats", 0, 404),
        ("Seite nicht gefunden - taz", 0, 404),
        ("Bank of the Coast » Page not found", 0, 404),
        ("Error 404 - T-Shirt", 0, 0),
        ("404 Not Found - Causes and Solutions", 0, 0),
        ("Page Not Found - How To Fix It", 0, 0),
        ("Page not found - A story of the web", 0, 0),
        ("Page not found - A Memoir | Harbour", 0, 0),
        ("Page not found - how to fix it", 0, 0),
        ("Page not found - how to fix it | Harbour", 0, 0),
        ("404 Not Found | Causes And Fixes", 0, 0),
        ("404 - Not Found", 0, 404),
        ("404 Not Found", 200, 200),
        ("Missing sailor not found", 0, 0),
        ("404 boats at the regatta", 0, 0),
    ] {
        let mut event = PostedEvent {
            status,
            dimensions: [("title".into(), title.into())].into(),
            ..PostedEvent::default()
        };
        StoryReader::new(&StoryCache::default()).describe(&mut event, "harbour.example");
        assert_eq!(event.status, expected, "{title}");
    }
}

#[test]
fn values_past_their_limits_are_cut_between_characters_and_items() {
    let longest = "😀".repeat(text::MAX_CHARACTERS);
    assert_eq!(story(&json!({"meta": [["og:title", format!("{longest}x")]]})), longest);
    let tags: Vec<String> = (0..9).map(|tag| format!("{tag:0127}")).collect();
    assert_eq!(
        story(&json!({"meta": [["parsely-tags", tags.join(",")]]})),
        format!("|||{}", tags[..8].join("+"))
    );
    assert_eq!(story(&json!({"meta": [["og:title", "x".repeat(MAX_MARKUP_BYTES)]]})), "");
}

fn story_by(author: &Value) -> String {
    story(&json!({"linked": [{"@type": "NewsArticle", "headline": "Ferry", "author": author}]}))
}

#[test]
fn an_author_within_a_role_is_read() {
    let role = json!({"@type": "Role", "name": "Reporter", "author": {"@type": "Person", "name": "Ann"}});
    assert_eq!(story_by(&json!([role, "Bo"])), "Ferry|Ann+Bo");
}

#[test]
fn the_limit_on_depth_holds_across_nested_documents() {
    // The text with the inner document is a level, and so is the name.
    let nested =
        |objects: usize| json!(format!(r#"{}"Ann"{}"#, r#"{"name":"#.repeat(objects), "}".repeat(objects)));
    assert_eq!(story_by(&nested(things::MAX_NAME_DEPTH - 2)), "Ferry|Ann");
    assert_eq!(story_by(&nested(things::MAX_NAME_DEPTH - 1)), "Ferry");
    let mut author = "Ann".to_owned();
    for _ in 0..60 {
        let escaped = author.replace('\\', "\\u005c").replace('"', "\\u0022");
        author = format!(r#"{{"name":{}"{escaped}"{}}}"#, "[".repeat(125), "]".repeat(125));
    }
    assert_eq!(story_by(&author.into()), "Ferry");
}

#[test]
fn references_expand_only_in_proportion_to_their_markup() {
    let thing = json!({"@id": "a", "name": "x".repeat(200), "author": vec!["a"; 64]});
    let mut things = things::Things::new(500);
    things.add(thing.clone());
    assert_eq!([things.texts(&thing, "author").len(), things.texts(&thing, "author").len()], [20, 0]);
}

#[test]
fn styles_past_their_limit_stay() {
    let styled = "<b>x</b>".repeat(text::MAX_STYLES + 1);
    assert_eq!(text::readable(&styled), "x".repeat(text::MAX_STYLES) + "<b>x</b>");
}

#[test]
fn the_same_markup_is_read_again_for_another_page_up_to_a_limit() {
    let markup = json!({"linked": [article("A", "/a"), article("B", "/b")]}).to_string();
    let cache = StoryCache::default();
    let mut reader = StoryReader::new(&cache);
    reader.remember(format!("{markup:MAX_MARKUP_BYTES$}").into());
    let titles = ["/a", "/b", "/a", "/b", "/a", "/b"].map(|url| {
        let mut event = PostedEvent { url: url.into(), markup: SAME_MARKUP.into(), ..PostedEvent::default() };
        reader.describe(&mut event, "harbour.example");
        event.story.unwrap().title.clone()
    });
    assert_eq!(titles.concat(), "ABABAA");
}

proptest! {
    #[test]
    fn any_text_is_read_without_a_panic(text in r#"([-|｜–<>/&#;{}\[\]", é]|</?i>|<i |Harbour|by |amp|12|:|May | on ){0,24}"#) {
        let meta = ["og:title", "og:site_name", "html:heading", "html:author", "html:line", "html:date", "html:kind", "author", "parsely-tags", "og:url"].map(|name| [name, &text]);
        let story = story_at(&text, &json!({"meta": meta, "linked": [text, article(&text, &text)]}));
        prop_assert!(!story.contains(char::is_control));
    }
}

#[test]
fn a_length_comes_from_the_site_before_the_count_of_the_tracker() {
    let dated = json!(["article:published_time", "2024-03-12"]);
    let counted = json!(["html:words", "350"]);
    let stated = |words: Value| json!([{ "@type": "NewsArticle", "headline": "Storm", "wordCount": words }]);
    for (markup, expected) in [
        (json!({ "meta": [dated, counted] }), "300-599"),
        (json!({ "meta": [dated, counted], "linked": stated(json!(1_200)) }), "1200+"),
        (json!({ "meta": [dated, counted], "linked": stated(json!("1,199 words")) }), "600-1199"),
        (json!({ "meta": [dated, counted], "linked": stated(json!(0)) }), "300-599"),
        (json!({ "meta": [dated, counted, ["data-words", "299"]], "linked": stated(json!(1_200)) }), "0-299"),
        (json!({ "meta": [dated, counted, ["data-words", ""]] }), ""),
        (json!({ "meta": [counted] }), ""),
    ] {
        let story = markup::Markup::parse(&markup.to_string()).story("a.example", "https://a.example/storm");
        assert_eq!(story.length, expected, "{markup}");
    }
}
