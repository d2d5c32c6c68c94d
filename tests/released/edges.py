"""Sends posts to an edge, and records all fields of the events that a node then has."""

import json
import re
from collections import Counter
from urllib.parse import urlencode

import cases
from cases import START, at, fields
from scenarios import complete_answer, counted, expand, posts, record_metrics
from session import Server, Session, request

from nodes import until

# Fields of an event, as JSON text, that only an edge interprets.
FIELDS = [
    *fields('"dimensions":{"author":"@"}', "García Márquez, Gabriel José", "Ann Lee and Bo Chen", "by design", "Ann Lee, Bo Chen"),
    *fields('"dimensions":{"author":"@"}', "Ann Lee", "https://social.example/ann", r"Ann\u001fBo"),
    *fields('"dimensions":{"published_at":"@"}', "2024-03-12", "2024-03-12T10:15:00Z", "2024-03-12T10:15:30+01:00", "spring"),
    *fields('"dimensions":{"title":"@"}', "Page not found - how to fix it", "Page not found", "Q&amp;A", "Tides | SITE", "<em>Tides</em>"),
    *fields('"dimensions":{"tag":"@"}', "Paris, Texas", r"a\u001fb"),
    *fields('"dimensions":{"@":"mine"}', "country", "device", "source", "request", "status", "previous_url", "visit_source"),
    *fields('"url":"/shop?preview=true","values":{"bytes":7},"kind":"@"', "view", "share", "purchase"),
    *fields('"status":404,"values":{"bytes":7},"kind":"@"', "view", "purchase"),
    '"kind":"purchase","dimensions":{"title":"Page not found","currency":"eur"},"values":{"revenue_cents":990}',
    '"userAgent":"Mozilla/5.0 (iPhone; CPU iPhone OS 17_0 like Mac OS X) Version/17.0 Mobile/15E148 Safari/604.1","address":"192.0.2.1"',
]

# Name: headers of a request from behind a proxy.
HEADERS = {
    "Cloudflare": {"CF-IPCountry": "US", "CF-Region-Code": "CA", "CF-IPCity": "Fresno"},
    "CloudFront": {"CloudFront-Viewer-Country": "US", "CloudFront-Viewer-Country-Region": "CA"},
    "a prefetch": {"Sec-Purpose": "prefetch"},
}

STORY = {"title": "Tides & moons", "author": "Ann Lee, Bo Chen", "section": "Science", "published_at": "2024-03-12T10:15:00Z"}
MARKUP = {
    "meta": [["html:title", "Tides & moons | The Daily"], ["og:site_name", "The Daily"], ["keywords", "sea, sky"]],
    "linked": [
        {
            "@type": "NewsArticle",
            "headline": "Tides &amp; moons",
            "author": [{"name": "Ann Lee"}, {"name": "Bo Chen"}],
            "articleSection": "Science",
            "datePublished": "2024-03-12T11:15:00+01:00",
        }
    ],
    "items": [],
}


def tracker_post(version: str, has_storage: bool) -> dict:
    """Returns a visit of a story and a second page, in the form in which the tracker of a release posts it."""
    story = "https://SITE/story?utm_campaign=spring"
    search = "https://www.google.com/"
    events: list[dict] = [
        {"kind": "view", "url": story, "referrer": search, "values": {"load_ms": 120}},
        {"kind": "engage", "url": story, "referrer": search, "values": {"engaged_ms": 900}},
        {"kind": "link_click", "url": story, "referrer": search, "dimensions": {"link_place": "3"}},
        {"kind": "view", "url": "https://SITE/join", "referrer": story},
        {"kind": "signup", "url": "https://SITE/join", "referrer": story, "dimensions": {"plan": "year"}, "properties": {"step": 2}},
    ]
    visit: dict = {"id": "m1x", "views": 0, "ms": 0, "url": story, "referrer": search}
    for number, event in enumerate(events):
        is_view = event["kind"] == "view"
        is_story = event["url"] == story
        event["time"] = (START + number) * 1000
        event.setdefault("values", {})
        dimensions = event.setdefault("dimensions", {})
        if version == "0.3.0":
            dimensions |= STORY if is_story else dict.fromkeys(STORY, "") | {"title": "Join"}
        if version >= "0.4.0":
            markup = MARKUP if is_story else {"meta": [["html:title", "Join"]], "linked": [], "items": []}
            event |= {"markup": markup, "status": 200} if is_view else {"markup": "same"}
            visit |= {"type": "new", "last": event["time"] - visit["ms"], "story": story if number else ""}
        if has_storage:
            visit["views"] += is_view
            dimensions["visitor_type"] = "new"
            event |= {"session": {"id": visit["id"], "ms": visit["ms"]}} if version >= "0.5.0" else {"visit": dict(visit)}
            visit |= {"ms": 1000, "page": event["url"]}
    # Without `sent`, the edge leaves the times as they are.
    post: dict = {"site": "SITE", "id": "m1y", "events": events}
    if version >= "0.5.0":
        engage, signup = events[1], events[-1]
        engage["values"] |= {"depth_gain": 50, "depth_start": 1}
        events.append(signup | {"kind": "engage", "click": {"url": "https://other.example/terms", "name": None}})
        events.append(signup | {"kind": "purchase", "id": "order-1", "values": {"revenue_cents": 990}})
        events[3]["paid"] = "purchase"
        if has_storage:
            post["trail"] = {"steps": [], "at": signup["time"]}
    return post


def stored_events(node: Server, site: str, schema: list[str]) -> list[dict]:
    """Returns the events of a site. Absent dimensions of the schema are None, so that a program differs if it begins to fill one."""

    def probe():
        answer = request(node.http, f"GET /v1/events?site={site}&from=-2d")["body"]
        return answer if answer["complete"] else None

    events = until(f"the events of {site}", probe)["events"]
    events.sort(key=lambda event: (event["time"], event["url"], event["kind"]))
    # Each edge has its own salt.
    visitors = list(dict.fromkeys(event.get("visitor") for event in events))
    return [
        {
            **{name: event.get(name) for name in ("site", "url", "kind", "properties")},
            "time": event["time"] if event["time"] < at(7200) else "now",
            "visitor": event.get("visitor") and visitors.index(event["visitor"]),
            "dimensions": dict.fromkeys(schema) | event.get("dimensions", {}),
            "values": event.get("values", {}),
        }
        for event in events
    ]


def send_through_edge(session: Session, node: Server, prefix: str, listed: list[tuple]) -> None:
    sites = [f"s{number}.example" for number in range(len(listed))]
    edge = session.edge(node, f"--address-rate 0 --batch-age 1ms --trusted-proxies 1 --sites {','.join(sites)}")
    replies = {}
    for site, (name, line, body, headers, convert) in zip(sites, listed, strict=True):
        headers = {"User-Agent": cases.BROWSER, "Origin": f"https://{site}", "X-Forwarded-For": "192.0.2.7"} | headers
        replies[name] = request(edge.http, expand(line, site), convert(expand(body, site)), headers)
    record_metrics(session, prefix, edge.http)
    # An edge delivers its events before it ends.
    session.record(f"stop {prefix}", {"exit": edge.stop()})
    schema = request(node.http, "GET /v1/describe")["body"]["dimensions"]
    for site, (name, reply) in zip(sites, replies.items(), strict=True):
        numbers = {"counted": counted(node, site)} if prefix == "edge" else {}
        session.record(f"{prefix} {name}", reply | numbers | {"events": stored_events(node, site, schema)})


def collect(name: str, post: dict, headers: dict | None = None) -> tuple:
    return name, "POST /v1/collect", json.dumps(post), headers or {}, str.encode


def one_event(**event) -> dict:
    return {"site": "SITE", "events": [{"url": "/a", **event}]}


def posts_at_an_edge(session: Session) -> None:
    listed = posts("POST /v1/collect", '{"site":"SITE","events":[{@}]}')
    listed += [(line, line, body, {}, str.encode) for line, body in cases.TRACKERS.items()]
    send_through_edge(session, session.node(), "edge", listed)


def interpreted_fields(session: Session) -> None:
    listed = [collect(field, one_event(**json.loads(f"{{{field}}}"))) for field in FIELDS]
    listed += [collect(f"with the headers of {name}", one_event(), headers) for name, headers in HEADERS.items()]
    # Browsers cache a tracker, so an edge meets those of its own and of earlier releases.
    for version in cases.COMMITS:
        if version <= max(session.releases):
            listed.append(collect(f"of the tracker {version}", tracker_post(version, has_storage=False)))
            listed.append(collect(f"of the tracker {version} with storage", tracker_post(version, has_storage=True)))
    send_through_edge(session, session.node(), "event", listed)


def own_names(session: Session) -> None:
    """Gives the user dimensions whose names a later release has taken for defaults."""
    own = ["tag", "subdivision", "city", "visit_entry"]
    listed = [
        collect("without values", one_event(markup={"meta": [["news_keywords", "sea, sky"]]}), HEADERS["Cloudflare"]),
        collect("with values", one_event(dimensions=dict.fromkeys(own, "Mine, too")), HEADERS["Cloudflare"]),
    ]
    send_through_edge(session, session.node(f"--dimensions section,{','.join(own)}"), "own names", listed)


def copied_defaults(session: Session) -> None:
    """Lists the defaults of 0.4.0 in the settings, where they must not pass for names of the user."""
    if release := session.releases.get("0.4.0"):
        listed = re.search(r"\[default:\s+(referrer,\S+)\]", session.run("node --help", release).stdout)[1]
        post = collect("of the tracker", tracker_post("0.4.0", has_storage=True), HEADERS["Cloudflare"])
        send_through_edge(session, session.node(f"--dimensions {listed},plan"), "copied defaults", [post])


def filters_across_an_upgrade(session: Session) -> None:
    """Records the filters that find an event: one that the edge of a release has stored, and one of this program's edge."""
    sent = [
        {"author": "Ann Lee and Bo Chen", "published_at": "2024-03-12", "title": "Q&amp;A"},
        {"author": "García Márquez, Gabriel José"},
        {"author": "by design"},
        {"author": "Cy Dorn, Di Eng"},
    ]
    filters = [pair for dimensions in sent for pair in dimensions.items()]
    filters += [("author", name) for name in ("Ann Lee", "Gabriel José", "design", "Cy Dorn")]
    filters += [("published_at", "2024-03-12T00:00:00Z"), ("title", "Q&A")]
    events = [{"url": f"/{number}", "dimensions": dimensions} for number, dimensions in enumerate(sent)]
    node = session.node()
    # A release stands in for all edges: its users expect each of their filters to find both old and new events.
    for version in ["0.3.0", "0.4.0", "0.5.0", "itself"]:
        site = f"v{version}.example"
        edge = session.edge(node, f"--batch-age 1ms --sites {site}", session.releases.get(version))
        request(edge.http, "POST /v1/collect", {"site": site, "events": events}, {"User-Agent": cases.BROWSER})
        edge.stop()
        complete_answer(node, f"GET /v1/query?site={site}")
        found = {}
        for dimension, value in filters:
            query = {"site": site, "from": "-1h", "groupBy": ["url"], "filters": [{"dimension": dimension, "in": [value]}]}
            if rows := request(node.http, "POST /v1/query", query)["body"].get("rows"):
                found[f"{dimension}={value}"] = rows
        session.record(f"filters after an edge of {version}", found)


def visits_across_an_upgrade(session: Session) -> None:
    """Gives this program the texts of visits that an edge of 0.5.0 has handed to devices and to the servers of shops."""
    if "0.5.0" not in session.releases:
        return
    node = session.node()
    flags = f"--batch-age 1ms --sites a.example --visitor-key {'k' * 32}"
    old = session.edge(node, flags, session.releases["0.5.0"])
    new = session.edge(node, flags)
    view = {"url": "/a?utm_source=spring"}
    on_device = {"session": {"id": "m1x", "ms": 0}}

    def send(edge: Server, event: dict, agent: str, **post: object) -> dict:
        return request(edge.http, "POST /v1/collect", {"site": "a.example", "events": [event], **post}, {"User-Agent": agent})["body"]

    stored = send(old, view | on_device, cases.BROWSER, ask=True, trail={"steps": []})
    remembered = send(old, view, cases.BROWSER, ask=True)
    send(new, {"kind": "share", "url": "/device"} | on_device, cases.BROWSER, trail={"known": stored["known"], "steps": []})
    for url, reply in {"/stored": stored, "/remembered": remembered}.items():
        send(new, {"kind": "share", "url": url, "visit": reply["visit"]}, "curl/8")
    new.stop()
    rows = complete_answer(node, "GET /v1/query?site=a.example&from=-1h&filter=kind=share&measures=shares&groupBy=url,visit_source")["rows"]
    assert len(rows) == 3, rows
    session.record("texts of visits of 0.5.0", {url: source for url, source, _ in rows})


def ids_of_things(session: Session) -> None:
    """Lets three readers send the id of the same form, poll or story, from their browsers or through a server."""
    node = session.node()
    edge = session.edge(node, "--batch-age 1ms --trusted-proxies 1 --sites a.example")
    for reader in range(3):
        event = {"url": f"/{reader}", "id": "contact"}
        post = {"site": "a.example", "id": f"post-{reader}", "events": [event | {"kind": "form_submit", "markup": {}}]}
        browser = {"User-Agent": cases.BROWSER, "Origin": "https://a.example", "X-Forwarded-For": f"192.0.2.{reader + 1}"}
        request(edge.http, "POST /v1/collect", post, browser)
        events = [event | {"kind": kind, "visitor": f"v{reader}"} for kind in ("poll_answer", "paywall_hit")]
        request(edge.http, "POST /v1/collect", {"site": "a.example", "events": events}, {"User-Agent": "curl/8"})
    edge.stop()
    session.record("three readers with one id", dict(Counter(event["kind"] for event in stored_events(node, "a.example", []))))


def error_titles(session: Session) -> None:
    """Sends titles by Google's tag, which has neither a status nor markup with the name of the site."""
    titles = {
        "hgz.example": "Page not found \N{EN DASH} The Harbour Gazette",
        "harbourgazette.example": "Page not found | Harbour Gazette Online",
        "howto.example": "Page not found - how to fix it",
    }
    node = session.node()
    edge = session.edge(node, f"--batch-age 1ms --sites {','.join(titles)}")
    for site, title in titles.items():
        hit = urlencode({"en": "page_view", "dl": f"https://{site}/a", "dt": title})
        request(edge.http, "POST /g/collect", hit, {"User-Agent": cases.BROWSER})
    edge.stop()
    for site, title in titles.items():
        [event] = stored_events(node, site, [])
        session.record(f"title {title}", {"kind": event["kind"]})


ALL = [
    posts_at_an_edge,
    interpreted_fields,
    own_names,
    copied_defaults,
    filters_across_an_upgrade,
    visits_across_an_upgrade,
    ids_of_things,
    error_titles,
]
