//! Checks a page, its tracker and its edge from outside, for faults that keep all events from the cluster.
//!
//! These requests carry no token, and count nothing.

use super::client_for;
use super::markup::{Attributes, Markup, forbids};
use crate::connection::is_local;
use anyhow::Context as _;
use reqwest::Url;
use reqwest::header::{CONTENT_SECURITY_POLICY, HeaderMap, HeaderValue, LOCATION, ORIGIN, USER_AGENT};
use serde::Deserialize;
use std::time::Duration;
use tidemark_coordinator::check::{Finding, Severity, advise_adding_origin, advise_adding_site};
use tidemark_model::data::web::canonical::is_host_of;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_REDIRECTS: usize = 5;
/// The rest of a longer body is not read.
const MAX_BODY_BYTES: usize = 4 << 20;
/// The word `bot` keeps the request out of the views that are counted from access logs.
const AGENT: &str = concat!("tidemark-check-bot/", env!("CARGO_PKG_VERSION"));

/// Facts about a page; or the reason why it could not be fetched.
pub(super) type Inspection = Result<Page, String>;

#[derive(Debug)]
pub(super) struct Page {
    /// Address after redirects.
    address: Url,
    policies: Vec<String>,
    canonical: Option<Url>,
    tracker: Option<Tracker>,
    /// Site that the page's events name.
    site: String,
    script_failure: Option<String>,
    /// `None` if the address of the edge is unknown.
    edge: Option<(Url, Result<EdgeReply, String>)>,
}

#[derive(Debug)]
struct Tracker {
    script: Url,
    /// Folder of the edge's routes.
    edge: Url,
    /// True if the page names no edge, so that a copy of the script would post to the wrong place.
    may_be_copy: bool,
    site: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct EdgeReply {
    refusal: Option<EdgeRefusal>,
    ignores_proxy: bool,
    sees_private_address: bool,
    sees_cdn_agent: bool,
    sees_cdn_address: bool,
}

#[derive(Debug, Deserialize)]
struct EdgeRefusal {
    code: String,
    message: String,
}

impl Tracker {
    fn of(script: &Attributes, page: &Url) -> Option<Self> {
        let address = page.join(script.get("src")?).ok()?;
        let attribute =
            |name: &str| script.get(name).map(|value| value.trim()).filter(|value| !value.is_empty());
        let site = attribute("data-site").map(str::to_lowercase);
        let file = address.path().rsplit('/').next()?;
        // Cache plug-ins add a hash to the name of their copy.
        let has_name =
            matches!(file, "tidemark.js" | "s.js") || (site.is_some() && file.contains("tidemark"));
        // A bundled or renamed tracker has to name its edge.
        if !has_name && (site.is_none() || attribute("data-api").is_none()) {
            return None;
        }
        let edge = match attribute("data-api") {
            Some(api) => page.join(&format!("{api}/")),
            None => address.join("."),
        };
        let may_be_copy = attribute("data-api").is_none();
        Some(Self { edge: edge.ok()?, may_be_copy, script: address, site })
    }
}

impl Page {
    fn of(address: Url, headers: &HeaderMap, markup: &Markup) -> Self {
        let trackers = markup.scripts.iter().filter_map(|script| Tracker::of(script, &address));
        // Other scripts are named s.js too, but have no site. Of equal ones, the first runs.
        let tracker = trackers.min_by_key(|tracker| tracker.site.is_none());
        let host = address.host_str().unwrap_or_default();
        let site = tracker.as_ref().and_then(|tracker| tracker.site.as_deref());
        let policies =
            headers.get_all(CONTENT_SECURITY_POLICY).iter().filter_map(|value| value.to_str().ok());
        Self {
            policies: policies.flat_map(|value| value.split(',')).map(str::to_owned).collect(),
            canonical: markup.canonical.as_ref().and_then(|link| address.join(link).ok()),
            site: site.unwrap_or_else(|| host.strip_prefix("www.").unwrap_or(host)).to_owned(),
            tracker,
            script_failure: None,
            edge: None,
            address,
        }
    }

    fn origin(&self) -> String {
        self.address.origin().ascii_serialization()
    }
}

/// Fetches a page and its tracker, and asks its edge. A page without a visible tracker is taken to name `site`.
pub(super) async fn inspect(address: &Url, edge: Option<&Url>, site: &str) -> Inspection {
    let describe = |error: anyhow::Error| format!("{error:#}");
    let (address, headers, html) = fetch(address.clone(), None).await.map_err(describe)?;
    let mut page = Page::of(address, &headers, &Markup::parse(&html));
    match &page.tracker {
        Some(tracker) => page.script_failure = fetch_script(&tracker.script).await.err().map(describe),
        None => site.clone_into(&mut page.site),
    }
    if let Some(edge) = edge.or(page.tracker.as_ref().map(|tracker| &tracker.edge)).cloned() {
        let reply = ask_edge(&edge, &page).await.map_err(describe);
        page.edge = Some((edge, reply));
    }
    Ok(page)
}

async fn fetch_script(script: &Url) -> anyhow::Result<()> {
    let (_, _, body) = fetch(script.clone(), None).await?;
    // Sites answer unknown paths with a page of their own.
    let text = String::from_utf8_lossy(&body);
    anyhow::ensure!(
        text.contains("tidemark") && !text.trim_start().starts_with('<'),
        "the reply is not the tracker"
    );
    Ok(())
}

async fn ask_edge(edge: &Url, page: &Page) -> anyhow::Result<EdgeReply> {
    let mut url = edge.clone();
    url.set_path(&format!("{}/v1/check", edge.path().trim_end_matches('/')));
    url.query_pairs_mut().clear().append_pair("site", &page.site);
    let (_, _, body) = fetch(url, Some(&page.origin())).await?;
    serde_json::from_slice(&body).ok().context("the reply is not that of an edge")
}

/// Returns the address after redirects, the headers and the body.
async fn fetch(mut url: Url, origin: Option<&str>) -> anyhow::Result<(Url, HeaderMap, Vec<u8>)> {
    let mut headers = HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static(AGENT))]);
    if let Some(origin) = origin {
        headers.insert(ORIGIN, HeaderValue::from_str(origin)?);
    }
    for _ in 0..=MAX_REDIRECTS {
        let client = client_for(url.as_str(), headers.clone(), None, TIMEOUT)?;
        let mut response = client.get(url.clone()).send().await.map_err(reqwest::Error::without_url)?;
        let status = response.status();
        let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
        if let Some(location) = location.filter(|_| status.is_redirection()) {
            url = url.join(location)?;
            continue;
        }
        anyhow::ensure!(status.is_success(), "the reply is {status}");
        let mut body = Vec::new();
        while body.len() < MAX_BODY_BYTES
            && let Some(chunk) = response.chunk().await?
        {
            body.extend(chunk);
        }
        return Ok((url, response.headers().clone(), body));
    }
    anyhow::bail!("there are over {MAX_REDIRECTS} redirects")
}

/// Returns true if the page cannot send events, so that waiting for them is useless.
pub(super) fn stops_events(finding: &Finding) -> bool {
    finding.severity == Severity::Problem
        && !matches!(
            finding.name.as_str(),
            "edge-proxy" | "edge-agent" | "edge-shield" | "edge-query" | "page-canonical"
        )
}

pub(super) fn findings(inspection: &Inspection, site: &str) -> Vec<Finding> {
    let page = match inspection {
        Ok(page) => page,
        Err(why) => {
            let remedy = "Give --page an address that opens from this machine, without a sign-in.";
            return vec![Finding::problem(
                "page-unreachable",
                format!("The page cannot be fetched: {why}."),
                remedy,
            )];
        }
    };
    let mut findings = match &page.tracker {
        Some(tracker) => tracker_findings(page, tracker, site),
        None if page.edge.is_some() => Vec::new(),
        None => vec![Finding::problem(
            "page-no-tracker",
            format!("The HTML of {} has no tracker.", page.address),
            format!(
                "Add <script async src=\"https://EDGE/tidemark.js\" data-site=\"{site}\"></script>. If another script adds it, give \
                 the edge's address with --edge."
            ),
        )],
    };
    let is_home =
        |link: &&Url| link.path() == "/" && link.query().is_none() && link.host() == page.address.host();
    let is_elsewhere = page.address.path() != "/" && !page.address.path().starts_with("/index.");
    if let Some(home) = page.canonical.as_ref().filter(is_home).filter(|_| is_elsewhere) {
        findings.push(Finding::problem(
            "page-canonical",
            format!("The canonical link of the page is {home}, so its views count for the home page."),
            "Let <link rel=\"canonical\"> name the page itself, or remove it.",
        ));
    }
    match &page.edge {
        Some((edge, Ok(reply))) => findings.extend(edge_findings(page, edge, reply, site)),
        Some((edge, Err(why))) if page.script_failure.is_none() => findings.push(Finding::problem(
            "edge-unreachable",
            format!("The edge at {edge} cannot be asked: {why}."),
            if page.tracker.as_ref().is_some_and(|tracker| tracker.may_be_copy && tracker.edge == *edge) {
                "If a cache plug-in has copied the script there, write data-api=\"https://EDGE\" on the script. A proxy must pass all \
                 paths below this address on to an edge."
            } else {
                "Start an edge there. A proxy must pass all paths below this address on to it."
            },
        )),
        _ => {}
    }
    findings
}

fn tracker_findings(page: &Page, Tracker { script, edge, .. }: &Tracker, site: &str) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !is_host_of(&page.site, site) {
        findings.push(Finding::problem(
            "page-site",
            format!("The tracker of the page names the site {:?}, and not {site}.", page.site),
            format!("Write data-site=\"{site}\" on its script."),
        ));
    }
    if let Some(why) = &page.script_failure {
        findings.push(Finding::problem(
            "page-script",
            format!("The tracker at {script} cannot be loaded: {why}."),
            "Correct src of its script, start the edge, or let the proxy pass this path on to the edge.",
        ));
    }
    let is_insecure = |target: &&Url| target.scheme() == "http" && !is_local(target.as_str());
    if let Some(target) =
        [script, edge].into_iter().find(is_insecure).filter(|_| page.address.scheme() == "https")
    {
        findings.push(Finding::problem(
            "page-insecure",
            format!("Browsers do not let a page with https use {target}."),
            "Serve the edge with https, and change the address on the page.",
        ));
    }
    for (directive, target) in [("script-src", script), ("connect-src", edge)] {
        if page.policies.iter().any(|policy| forbids(policy, directive, &page.address, target)) {
            findings.push(Finding::problem(
                "page-policy",
                format!("The Content-Security-Policy of the page forbids {target}."),
                format!("Add {} to its {directive}.", target.origin().ascii_serialization()),
            ));
        }
    }
    findings
}

fn edge_findings(page: &Page, edge: &Url, reply: &EdgeReply, checked_site: &str) -> Vec<Finding> {
    let site = &page.site;
    let origin = page.origin();
    let mut findings = Vec::new();
    match reply.refusal.as_ref().map(|refusal| (refusal.code.as_str(), &refusal.message)) {
        None => {}
        // The name on the page is at fault, and has its own finding.
        Some(_) if !is_host_of(site, checked_site) => {}
        // The site is valid, so its parameter has not arrived.
        Some(("malformed", _)) => findings.push(Finding::problem(
            "edge-query",
            format!("The edge at {edge} gets no query strings, so pixels and some trackers of other products count nothing."),
            "Let the proxy or CDN pass on all query strings.",
        )),
        Some(("unknown_site", _)) => findings.push(Finding::problem(
            "edge-site",
            format!("The edge at {edge} does not have the site {site}."),
            advise_adding_site(site),
        )),
        Some(("origin", _)) => findings.push(Finding::problem(
            "edge-origin",
            format!("The edge at {edge} turns away events of {site} from {origin}."),
            advise_adding_origin(site, &origin),
        )),
        Some((_, message)) => findings.push(Finding::problem(
            "edge-unavailable",
            format!("The edge at {edge} accepts no events: {message}."),
            "Check --to and the token of the edge in its log, and the cluster with `tidemark doctor`.",
        )),
    }
    if reply.sees_cdn_agent {
        findings.push(Finding::problem(
            "edge-agent",
            "CloudFront sends its own User-Agent, so devices are unknown, bots count as readers, and readers at one address as one visitor.",
            "Let its origin request policy pass on all viewer headers and all query strings.",
        ));
    }
    if reply.sees_cdn_address {
        findings.push(Finding::problem(
            "edge-shield",
            "The edge takes a server of Fastly for the reader, so many readers share one visitor, place and rate limit.",
            "Give the edge --client Fastly-Client-IP. With shielding, set that header and those of the place only if \
             fastly.ff.visits_this_service == 0.",
        ));
    }
    if reply.ignores_proxy {
        findings.push(Finding::problem(
            "edge-proxy",
            "The edge ignores the addresses that its proxy reports, so all readers with the same browser count as one visitor.",
            "List all proxies, also private ones, in --proxy-networks of the edge, and remove --trusted-proxies 0 if it is set. \
             For a CDN or proxies with unknown addresses, see docs/edge.md#behind-a-proxy.",
        ));
    } else if reply.sees_private_address && !is_local(edge.as_str()) {
        findings.push(Finding::notice(
            "edge-address",
            "The edge sees a private address for this check. If that is a proxy's, all readers with the same browser count as one visitor.",
            "Unless this machine is in the edge's network, let each proxy add to X-Forwarded-For. If the edge has --proxy-networks, \
             list all proxies there. If it has --trusted-proxies, check that number.",
        ));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACKER: &str =
        r#"<script async src="https://stats.a.example/r/s.js" data-site="a.example"></script>"#;

    fn page(html: &str, reply: EdgeReply) -> Page {
        let address = Url::parse("https://www.a.example/news").unwrap();
        let mut page = Page::of(address, &HeaderMap::new(), &Markup::parse(html.as_bytes()));
        page.edge = page.tracker.as_ref().map(|tracker| (tracker.edge.clone(), Ok(reply)));
        page
    }

    fn names(page: Page) -> Vec<String> {
        findings(&Ok(page), "a.example").into_iter().map(|finding| finding.name).collect()
    }

    fn refusal(code: &str) -> EdgeReply {
        let refusal = EdgeRefusal { code: code.to_owned(), message: String::new() };
        EdgeReply { refusal: Some(refusal), ..EdgeReply::default() }
    }

    #[test]
    fn the_edge_is_beside_the_script_unless_the_page_names_it() {
        for (html, edge) in [
            (TRACKER, "https://stats.a.example/r/"),
            ("<script src=/tidemark.js></script>", "https://www.a.example/"),
            (
                "<script src=/app.js data-site=a.example data-api=https://e.example></script>",
                "https://e.example/",
            ),
            (&format!("<script src=/lib/s.js></script>{TRACKER}"), "https://stats.a.example/r/"),
        ] {
            let page = page(html, EdgeReply::default());
            assert_eq!(page.tracker.as_ref().unwrap().edge.as_str(), edge);
            assert_eq!(names(page), [""; 0], "{html}");
        }
    }

    #[test]
    fn each_fault_of_the_markup_has_one_finding() {
        for (html, name) in [
            ("<script src=/other.js data-site=ABCDEF></script>".to_owned(), "page-no-tracker"),
            (TRACKER.replace("\"a.example\"", "a.exampel"), "page-site"),
            (TRACKER.replace("https:", "http:"), "page-insecure"),
            (format!("<link rel=canonical href=/>{TRACKER}"), "page-canonical"),
        ] {
            assert_eq!(names(page(&html, EdgeReply::default())), [name]);
        }
        let policies = vec!["script-src *; connect-src 'self'".to_owned()];
        assert_eq!(names(Page { policies, ..page(TRACKER, EdgeReply::default()) }), ["page-policy"]);
    }

    #[test]
    fn a_copy_of_the_script_needs_the_address_of_its_edge() {
        for file in ["tidemark.js?ver=17", "tidemark-3f9a.min.js"] {
            let html = format!("<script src=/wp-content/cache/min/1/{file} data-site=a.example></script>");
            let mut page = page(&html, EdgeReply::default());
            page.edge.as_mut().unwrap().1 = Err("the reply is 404".to_owned());
            assert!(findings(&Ok(page), "a.example")[0].remedy.contains("data-api"), "{file}");
        }
    }

    #[test]
    fn each_reply_of_the_edge_has_one_finding() {
        for (reply, name) in [
            (refusal("unknown_site"), "edge-site"),
            (refusal("origin"), "edge-origin"),
            (refusal("unavailable"), "edge-unavailable"),
            (
                EdgeReply { ignores_proxy: true, sees_private_address: true, ..EdgeReply::default() },
                "edge-proxy",
            ),
            (refusal("malformed"), "edge-query"),
            (EdgeReply { sees_cdn_agent: true, ..EdgeReply::default() }, "edge-agent"),
            (EdgeReply { sees_cdn_address: true, ..EdgeReply::default() }, "edge-shield"),
            (EdgeReply { sees_private_address: true, ..EdgeReply::default() }, "edge-address"),
        ] {
            assert_eq!(names(page(TRACKER, reply)), [name]);
        }
    }
}
