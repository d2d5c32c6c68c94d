//! Website of the demo's newspaper, below `/demo/` of the coordinator, so that the overlay has a page to draw on.
//!
//! Invariant: the homepage has exactly the links of the [`FrontPage`], in their order, because clicks name a link by its place.

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse};
use htmlize::{escape_attribute, escape_text};
use tidemark_coordinator::{CoordinatorApi, Extension, ExtensionError};
use tidemark_loadgen::traffic::newspaper::{Area, FrontPage, HeadlineTest, Teaser};
use tidemark_model::data::time::EventTime;
use tidemark_server::access::Requirement::Open;
use tidemark_server::routes::{Content, Route, Routes};
use tokio_util::sync::CancellationToken;

/// The dashboard knows this path, too (`views/links/demo.ts`).
const ROOT: &str = "/demo";
const FRAME: &str = include_str!("frame.html");
const PICTURE: &str = include_str!("harbour.svg");
const OVERLAY: &str = include_str!("../../../../../edge/tracker/overlay.js");
const HTML: Content = Content::Media("text/html");
const SCRIPT: &str = "text/javascript; charset=utf-8";
/// Stories below the text of a page.
const FURTHER_STORIES: usize = 6;

#[derive(Clone, Copy, Debug)]
pub(super) struct Website {
    pub(super) seed: u64,
    pub(super) started: EventTime,
}

impl Extension for Website {
    fn start(&self, api: &CoordinatorApi, shutdown: &CancellationToken) -> Result<Routes, ExtensionError> {
        let registering =
            super::headline_test::register(api.clone(), HeadlineTest::new(self.seed, self.started));
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(registering));
        let script = Route::get("/demo/overlay.js", Open, "The overlay for editors")
            .reply(200, &[Content::Media(SCRIPT)]);
        Ok(Routes::default()
            .route(Route::get("/demo/", Open, "Homepage of the demo").reply(200, &[HTML]), page)
            .route(
                Route::get("/demo/{*page}", Open, "Other pages of the demo")
                    .reply(200, &[HTML])
                    .reply(404, &[HTML]),
                page,
            )
            .route(script, overlay)
            .with_state((*self, api.clone())))
    }
}

async fn overlay() -> impl IntoResponse {
    ([(CONTENT_TYPE, SCRIPT)], OVERLAY)
}

async fn page(State((website, api)): State<(Website, CoordinatorApi)>, uri: Uri) -> impl IntoResponse {
    let (status, html) = website.render(uri.path().strip_prefix(ROOT).unwrap_or_default(), api.now());
    (status, Html(html))
}

impl Website {
    fn render(&self, url: &str, time: EventTime) -> (StatusCode, String) {
        let front = FrontPage::new(self.seed, self.started, time);
        let mut pages = front.links.iter().map(|(_, teaser)| teaser).chain(&front.stories);
        let page = pages.find(|page| page.url == url);
        let content = match page {
            Some(_) if url == "/" => homepage(&front),
            Some(page) => inner_page(&front, page),
            None => "<article><h1>Page not found</h1><p>The demo keeps the stories of the last four days.</p></article>".to_owned(),
        };
        let html = FRAME
            .replace("{title}", &escape_text(page.map_or("Page not found", |page| page.title.as_str())))
            .replace("{reload_ms}", &front.until.since(time).as_millis().to_string())
            .replace("{masthead}", &area(&front, Area::Masthead, link))
            .replace("{menu}", &area(&front, Area::Menu, link))
            .replace("{guides}", &area(&front, Area::Guides, link))
            .replace("{content}", &content);
        (if page.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND }, html)
    }
}

fn homepage(front: &FrontPage) -> String {
    format!(
        r#"<h1 class="unseen">Top stories</h1><div class="grid"><div class="lead">{PICTURE}{}</div>
<section class="most-read"><h2>Most read</h2><ol>{}</ol></section>{}</div>"#,
        area(front, Area::Lead, card),
        area(front, Area::MostRead, |story| format!("<li>{}</li>", link(story))),
        area(front, Area::Grid, card),
    )
}

fn inner_page(front: &FrontPage, page: &Teaser) -> String {
    let related = front.stories.iter().filter(|story| story.section == page.section && story.url != page.url);
    let query = escape_attribute(page.url.as_str());
    format!(
        r#"<article><h1>{}</h1><p class="byline">{}</p>
<p>This page is made up, and so are its readers. <a href="/?site={}&amp;view=url&amp;url={query}">See its numbers in Tidemark</a>.</p></article>
<div class="grid">{}</div>"#,
        escape_text(page.title.as_str()),
        escape_text(page.authors.as_str()),
        super::traffic::SITE,
        related.take(FURTHER_STORIES).map(card).collect::<String>(),
    )
}

fn area(front: &FrontPage, wanted: Area, render: fn(&Teaser) -> String) -> String {
    front.links.iter().filter(|(area, _)| *area == wanted).map(|(_, teaser)| render(teaser)).collect()
}

fn card(story: &Teaser) -> String {
    format!(
        r#"<div class="card"><p class="section">{}</p><h2>{}</h2><p class="byline">{}</p></div>"#,
        escape_text(story.section.as_str()),
        link(story),
        escape_text(story.authors.as_str()),
    )
}

fn link(page: &Teaser) -> String {
    format!(
        r#"<a href="{ROOT}{}">{}</a>"#,
        escape_attribute(page.url.as_str()),
        escape_text(page.title.as_str())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: EventTime = EventTime::from_unix_ms(1_710_244_800_000);

    #[test]
    fn the_homepage_has_the_links_that_readers_click_and_each_leads_to_a_page() {
        let website = Website { seed: 1, started: NOON };
        let (_, html) = website.render("/", NOON);
        let hrefs = html.split("<a href=\"").skip(1).map(|rest| rest.split('"').next().unwrap());
        let urls: Vec<&str> = hrefs.map(|href| href.strip_prefix(ROOT).unwrap()).collect();
        let front = FrontPage::new(1, NOON, NOON);
        assert_eq!(urls, front.links.iter().map(|(_, page)| page.url.as_str()).collect::<Vec<_>>());
        for url in urls {
            assert_eq!(website.render(url, NOON).0, StatusCode::OK, "{url}");
        }
        assert_eq!(website.render("/missing", NOON).0, StatusCode::NOT_FOUND);
    }
}
