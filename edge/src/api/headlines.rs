//! `GET /headlines.js?site=...`: the script for headline tests, with the tests of one site in it.

use crate::api::http::{AppState, for_any_origin};
use crate::api::tracker::PageScript;
use axum::extract::{RawQuery, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;
use url::{Url, form_urlencoded};

const SCRIPT: &str = include_str!(concat!(env!("OUT_DIR"), "/headlines.js"));
/// Within a visit, the script comes from the browser's cache, and so runs before the page is painted.
const CACHE: &str = "public, max-age=30, stale-while-revalidate=1800";

/// Scripts by the sites that have tests. All other sites share the one with the empty name.
#[derive(Default)]
pub(crate) struct HeadlineScripts(Mutex<BTreeMap<String, SiteScript>>);

struct SiteScript {
    stories: Vec<v1::ShownStory>,
    script: Arc<PageScript>,
}

impl HeadlineScripts {
    fn get(&self, stories: Vec<v1::ShownStory>, ignore_do_not_track: bool) -> Arc<PageScript> {
        let site = stories.first().map(|story| story.site.clone()).unwrap_or_default();
        let mut scripts = self.0.lock();
        if let Some(known) = scripts.get(&site).filter(|known| known.stories == stories) {
            return Arc::clone(&known.script);
        }
        let tests: Value = stories.iter().filter_map(to_json).collect();
        let settings = json!({ "honorsDoNotTrack": !ignore_do_not_track, "tests": tests });
        let script = Arc::new(PageScript::with_settings(SCRIPT, &settings, CACHE));
        scripts.insert(site, SiteScript { stories, script: Arc::clone(&script) });
        script
    }
}

/// Returns `None` if a browser could not read the address of the story.
fn to_json(story: &v1::ShownStory) -> Option<Value> {
    let headlines = story
        .headlines
        .iter()
        .map(|each| json!({ "text": each.text, "label": each.label, "share": each.share }));
    let url = Url::parse(&format!("https://{}", story.site)).ok()?.join(&story.url).ok()?;
    let headlines: Value = headlines.collect();
    Some(json!({ "number": story.test, "url": url.as_str(), "title": story.title, "headlines": headlines }))
}

pub(crate) async fn get(
    State(app): State<Arc<AppState>>,
    headers: HeaderMap,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let named = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "site");
    let sites = app.sites.get();
    let named = named.as_ref().map(|(_, site)| &**site).or_else(|| sites.only_site());
    match app.site(named.unwrap_or_default()) {
        Ok(site) => {
            let stories = app.sites.shown_stories(&site_name(&site));
            for_any_origin(app.headlines.get(stories, app.ignore_do_not_track).reply(&headers))
        }
        Err(refusal) => refusal.into_response(),
    }
}
