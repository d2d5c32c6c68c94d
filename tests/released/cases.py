"""Requests, settings and command lines for the comparison. `SITE` stands for a site that only this case uses."""

import gzip
import json
import time
import zlib

COMMITS = {"0.1.0": "ec409e9", "0.3.0": "a1bc9359", "0.4.0": "faf0d1fa", "0.5.0": "048c572f"}

# A past hour, so that no answer depends on the open bucket. All programs get the same one.
START = (int(time.time()) // 3600 - 5) * 3600


def at(seconds: int, form: str = "%Y-%m-%dT%H:%M:%SZ") -> str:
    return time.strftime(form, time.gmtime(START + seconds))


BROWSER = "Mozilla/5.0 (X11; Linux x86_64; rv:130.0) Gecko/20100101 Firefox/130.0"
RANGE = f"from={at(0)}&to={at(7200)}"

HISTORY = [
    {
        "site": "b.example" if n % 10 == 9 else "a.example",
        "url": ["/", "/news/a", "/", "/news/b.html", "/", "/news/a", "/café"][n % 7],
        "time": at(n * 59),
        "kind": "share" if n % 11 == 0 else "view",
        "visitor": f"v{n % 17}",
        "dimensions": {
            "country": ["de", "fr", "de", "us", ""][n % 5],
            "device": ["mobile", "desktop", "mobile"][n % 3],
            "section": ["Berlin, Germany", 'The "best"', "=1+1", "sport"][n % 4],
            "campaign": "a;=1+1",
        },
        "values": {"bytes": n * 100, "load_ms": 50 + n, "engaged_ms": n, "visit_start": n % 2, "visit_view": 1},
    }
    for n in range(120)
]


def fields(template: str, *values: str) -> list[str]:
    return [template.replace("@", value) for value in values]


# Fields of an event, as JSON text. Coordinators and edges get each of them.
FIELDS = [
    *fields('"values":{"bytes":@}', "7", '"7"', '" 7 "', '"+7"', '"007"', "7.5", '"1.240"', '"98.765"', '"1,240"', "1e3", '"1.24E+05"'),
    *fields('"values":{"bytes":@}', "-1", "-0", "true", "null", '""', '"n/a"', "[1]", "NaN", "1099511627776", "1099511627777"),
    *fields('"dimensions":{"section":@}', '"a"', '" a "', '""', "7", "1.50", "1e3", "false", "null", '["a"]', '"(other)"', r'"a\u0000b"'),
    *fields('"dimensions":@', "null", "[]", '""', '{"colour":"red"}', '{"Section":"a"}', '{"":"a"}', r'{"section":"\ud83c"}'),
    *fields('"url":"@"', "", "a", "//a", "/a/../b", "/A/", "/a?b=1#c", "/a?utm_source=news&utm_campaign=x", "/%7Eann", "/a b", "/é", "/%"),
    *fields('"url":"@"', "https://SITE/a", "https://www.SITE:8443/a", "https://other.example/a", "/a;jsessionid=5F3A", "/%25C3%25A9"),
    *fields('"kind":@', '"share"', '""', '"View"', '"sign up"', "7", "null"),
    *fields('"visitor":@', '"ann"', "7", '""', "null", "{}"),
    *fields('"time":@', "0", "45363", "null", '""', '"now"', '"yesterday"', "true", '"2099-01-01T00:00:00Z"'),
    *fields('"time":@', "SECONDS", "SECONDS.5", "SECONDS000", '"SECONDS000"', "SECONDS000000", "SECONDSe3", "SECONDS.0E0"),
    *fields('"time":"@"', "SECONDS.5", "SECONDSe3", " SECONDS ", "DATETCLOCK", "DATE CLOCK UTC", "DATETCLOCK,5Z"),
    *fields('"time":"@"', "DATETCLOCKZ", "DATE CLOCK", "DATEtCLOCKz", "DATETCLOCK.123456789+01:00", "DATETCLOCK+0100", "DATE"),
    *fields('"properties":@', '{"a":[1,{"b":null}]}', "7", "null", '"LONG"'),
    *fields('"id":@', '"order 1"', "7", '""', "null", '"LONG"'),
    *fields('"events":@', '["a"]', "[]", '[{"name":"a"}]', "7"),
    *fields('"referrer":"@"', "https://www.google.com/", "android-app://com.google.android.gm", "www.example.org", ""),
    *('"sent":"yes"', '"title":"A"', '"unknown":{}', '"url":7', '"url":"/LONG"', '"dimensions":{"section":"LONG"}', '"kind":"view",'),
]
WORDS = {"SECONDS": str(START), "DATE": at(0, "%Y-%m-%d"), "CLOCK": at(0, "%H:%M:%S"), "LONG": "x" * 5000}

# Whole bodies. `EVENT` is a valid event.
BODIES = [
    *("[EVENT,EVENT]", "EVENT\nEVENT\n", "EVENT\r\n\r\nEVENT", "[EVENT,]", "[EVENT,7,null,{}]", "EVENT\nbroken", "EVENTEVENT", "[EVENT"),
    *("", "[]", "{}", "null", "url=/a", "[[EVENT]]"),
    *fields('{"site":"SITE",@"events":[{"url":"/a"}]}', "", '"id":"p",', '"id":7,', '"sent":null,', '"sent":SECONDS000,', '"more":1,'),
    '{"site":"SITE","sent":SECONDSe3,"events":[{"url":"/a"}]}',
    *fields('{"site":"@","events":[{"url":"/a"}]}', "www.SITE", "SITE.", " SITE", "https://SITE/", "*"),
    *fields('{"site":"@","url":"/a"}', "www.SITE", "SITE.", " SITE", "SITE:80", "https://SITE/", "*", ""),
    *('{"site":"SITE","events":[]}', '{"site":"SITE","events":[{"url":"/a"},{"url":7}]}', '{"url":"https://SITE/a"}'),
]

# Name: headers, and the conversion of a valid body.
ENCODINGS = {
    **{f"plain as {name}": ({"Content-Encoding": name}, str.encode) for name in ("UTF-8", "identity", "none", "gzip", "deflate", "br")},
    **{kind: ({"Content-Type": kind}, str.encode) for kind in ("text/plain", "application/x-www-form-urlencoded", "text/csv")},
    "gzip": ({"Content-Encoding": "gzip"}, lambda text: gzip.compress(text.encode())),
    "gzip without header": ({}, lambda text: gzip.compress(text.encode())),
    "deflate": ({"Content-Encoding": "deflate"}, lambda text: zlib.compress(text.encode())),
    "utf-16": ({}, lambda text: text.encode("utf-16")),
    "byte order mark": ({}, lambda text: text.encode("utf-8-sig")),
    "chunks": ({}, lambda text: iter([text[:5].encode(), text[5:].encode()])),
    "do not track": ({"DNT": "1"}, str.encode),
    "bot": ({"User-Agent": "Googlebot/2.1"}, str.encode),
    "other origin": ({"Origin": "https://other.example"}, str.encode),
}

PAGE = "https://SITE/a"
TRACKERS = {
    "GET /t.gif?site=SITE&url=/a": "",
    "GET /t.gif?site=SITE": "",
    "POST /e": '{"site":"SITE","events":[{"url":"/a"}]}',
    "OPTIONS /v1/collect": "",
    "POST /api/event": json.dumps({"n": "pageview", "d": "SITE", "u": PAGE}),
    "POST /api/send": json.dumps({"type": "event", "payload": {"hostname": "SITE", "url": PAGE}}),
    f"GET /matomo.php?idsite=1&rec=1&url={PAGE}": "",
    f"GET /matomo.php?idsite=1&rec=1&c_n=banner&url={PAGE}": "",
    "POST /g/collect": f"en=page_view&dl={PAGE}",
    "POST /mp/collect": json.dumps({"events": [{"name": "page_view", "params": {"page_location": PAGE}}]}),
    "POST /v1/batch": json.dumps({"batch": [{"type": "page", "context": {"page": {"url": PAGE}}}]}),
    "POST /com.snowplowanalytics.snowplow/tp2": json.dumps({"data": [{"e": "pv", "url": PAGE}]}),
}

# Parameters of `GET /v1/query`, beside a site and a range.
QUERIES = [
    *fields("measures=@", "views,visitors,bytes,shares,requests", "load_ms.p50,load_ms.p99,load_ms.max,load_ms.mean,load_ms.count"),
    *fields("measures=@", "visits,bounces,bounce_rate,exits,views_per_visit", "", "views,", "views, bytes", "views,views", "load_ms", "x"),
    *fields("groupBy=@", "url", "country,device", "section", "site", "url&groupBy=device", "time", "url,url", "", "url&limit=2"),
    *fields("groupBy=url&measures=views,bytes,exit_rate&orderBy=@", "bytes", "exit_rate", "shares", "-bytes"),
    *fields("granularity=@", "5m", "1h", "all", "", "2h", "1h&groupBy=url&limit=1", "1h&versus=1h", "5m&filter=country=us&fill=true"),
    *fields("filter=country@", "=de", "=de,fr", "=de, fr", "!=de", "=", "!=", "=de,", "=DE", '="de"', "==de", "", "^=", "~=de"),
    *fields("filter=section=@", "Berlin, Germany", '"Berlin, Germany"', 'The "best"'),
    *fields("filter=url@", "=/", "^=/news", "!^=/news", "$=.html", "*=ews", "!*=ews", "=/caf%C3%A9", "=https://a.example/news/a"),
    *fields("filter=url@", "=/news/a?utm_source=x", "=/?p=1", "^=https://a.example/news", "=news/a", "*=?", "^=/caf%25C3"),
    *fields("limit=@", "0", "10000", "10001", "-1", "1.0", "%2B5", ""),
    *fields("timezone=@", "Asia/Kolkata&granularity=1h", "utc", "europe/berlin", "%2B02:00", "Mars", ""),
    *fields("versus=@", "1h", "week", "7m", "0s"),
    *fields("site=@", "*&groupBy=site", "*&filter=site^=a", "A.EXAMPLE", "www.a.example", "none.example", "", "a b"),
    *fields("format=@", "json", "xml", "arrow", "parquet"),
    *fields("format=csv&@", "groupBy=section", "groupBy=campaign", "groupBy=country", "measures=load_ms.mean,bounce_rate"),
    *("format=csv&granularity=5m&filter=country=xx", "weekStart=sunday", "group_by=url", "unknown=1", "&&"),
]

QUERY_BODIES: list[dict] = [
    {"groupBy": ["url"], "limit": "2"},
    {"group_by": ["url"], "order_by": "views"},
    {"measures": None, "filters": None, "limit": None},
    {"measures": "views"},
    {"limit": 0},
    {"unknown": 1},
    {"filters": [{"dimension": "section", "in": ["Berlin, Germany"]}]},
    {"filters": [{"dimension": "country", "notIn": [""]}, {"dimension": "url", "prefix": "/n"}]},
    {"filters": [{"dimension": "country", "in": []}]},
    {"filters": [{"dimension": "url", "part": "0/2"}], "groupBy": ["url"]},
    {"filters": [{"dimension": "section", "contains": "x" * 70_000}]},
]

# Valid bodies, with which a request gets as far as the check of its site. Notes, goals and links need a site with an event.
ROUTE_BODIES = {
    "POST /v1/events?": '{"site":"a.example","url":"/"}',
    **dict.fromkeys(["POST /v1/query?", "POST /v1/explain"], '{"site":"a.example"}'),
    "POST /v1/screen": '{"queries":[{"site":"a.example"}]}',
    "POST /v1/notes?site=a.example": json.dumps({"text": "Sent", "time": at(0)}),
    "POST /v1/goals?site=a.example": '{"name":"Orders","kind":"order"}',
    "POST /v1/shared-links?site=a.example": '{"name":"Desk","expires":"2100-01-01"}',
}

# Each goes to a coordinator, a node and an edge.
ROUTES = [
    *fields("GET @", "/", "/start", "/healthz", "/readyz", "/session", "/sign-in", "/v1/receipts?site=a.example&format=arrow"),
    *fields("GET @", "/tidemark.js", "/s.js", "/overlay.js", "/v1/describe", "/v1/flow", "/v1/alerts", "/t.gif"),
    "GET /v1/dimensions?site=a.example",
    *fields("GET /v1/@?site=a.example", "query", "watch", "events", "events/follow", "events/refused", "notes", "check", "most-read"),
    *("HEAD /healthz", "POST /v1/events", "POST /v1/query", "OPTIONS /v1/query", "POST /v1/compare", "POST /v1/events/refused/resend"),
    *fields("GET /v1/@?site=a.example", "explain", "goals", "shared-links", "check/follow"),
    *fields("GET /v1/@?site=*", "query", "events", "events/refused"),
    *fields("POST /v1/@?site=a.example", "compare", "events/refused/resend"),
    *fields("DELETE /v1/@?site=a.example&id=0", "notes", "goals", "shared-links"),
    *("POST /v1/alerts/test", "POST /session", "DELETE /session", "GET /metrics"),
    *ROUTE_BODIES,
]

# These move to `ROUTES` with the first release that has them.
UNRELEASED_ROUTES = [
    *("GET /v1/settings", "DELETE /v1/settings", "POST /v1/imports", "POST /session-by-link"),
    *fields("POST /v1/settings/@", "sites", "removals", "people", "tokens", "mails", "corrections"),
]

# Flags of `tidemark query`, beside a site and a range.
QUERY_FLAGS = [
    *fields("--json @", "--by url --top 2", "--by country,device", "--measure views --measure load_ms.p95", "--granularity 1h"),
    *fields("--json @", "--where 'url^=/news' --where device!=mobile", "--where 'country=de, fr'", "--versus 1h", "--by=url --all"),
    *("", "--csv --by url", "--top 0", "--by nothing", "--where country", "--json --csv", "--since 1h", "--unknown"),
]

# Command lines that need no server, in this order.
COMMANDS = [
    *("", "--version", "-V", "help query", "nothing", "query", "token", "completions bash", "man --help"),
    *("certs --out certs --name localhost", "certs --out more --ca certs --no-member --days 1", "certs --out certs --days 0"),
    *fields("token make --tokens tokens --site a.example --scope @", "query", "ingest,query", "admin", "admin,query", "events", "x"),
    *fields("token make --tokens tokens --scope query --site @", "'*'", "WWW.A.example", "a.example --expires 1d --name 'a b'", "''"),
    *("token list --tokens tokens", "token list --tokens absent", "token revoke --tokens tokens nothing", "verify --since 1h --data no"),
]

# Command lines for a store with `HISTORY`, in this order.
STORE_COMMANDS = [
    *fields("@ --since 1d --shards 2", "verify --json", "segments", "segments --kind raw", "segments --kind 1d"),
    *fields("@ --shards 2", "rebuild --site a.example --since 1d", "retain", "retain --keep-raw 3d --delete", "tables --tables events"),
    *fields("forget --shards 2 --site a.example --visitor @", "v1 --dry-run", "nobody"),
    *("verify --since 1d --shards 4", "verify --from now --to -1h --shards 2", "backup --to backup", "restore --from backup --list"),
]

# Configuration files of a node.
NODE_FILES = [
    *fields('measures = ["views=count(view)", @]', '"title=count(title)"', '"author=unique(visitor)"', '"bounces=count(view)"'),
    *fields("measures = [@]", '"a = sum( bytes , view )"', '"a=count(),b=count(*)"', "", '"url=count()"', '"a=count()", "a=count()"'),
    *fields("dimensions = [@]", "", '"link_clicks"', '"exits", "kind", "visitor", "id", "shard", "properties"', '"a,b"', '"A"', '"a","a"'),
    *fields("accept_late = @", '"1h"', '"1year"', "5"),
    *fields("memory_budget = @", '"1 GB"', '"1.5GiB"', '"512m"'),
    *fields("keep_params = [@]", '"p"', '"a.example:p", "www.a.example:q"', '"*"'),
    *fields("site_timezone = [@]", '"a.example=UTC", "www.a.example=Asia/Tokyo"', '"*=Mars"'),
    *('keep_raw = "90d"\nkeep_days = "30d"', 'keep_five_minutes = "1d"', 'verify_every = "off"', 'sync = "always"', "site_rate = 0"),
    *("dimension_values = 1", "replication = 1", 'store = "memory"', '[sites."a.example"]\nweek_start = "Sunday"', "unknown = 1", "="),
    *('\ufeffzone = "a"\r\n', 'log_format = "json"', 'region = "eu"\nsite_region = ["www.a.example=eu"]'),
]
NODE_VARIABLES = ["TIDEMARK_KEEP=1h\n", "TIDEMARK_DIMENSIONS=a,b", "TIDEMARK_ZONE=", "TIDEMARK_UNKNOWN=1", "TIDEMARK_KEEP_RAW=soon"]
EDGE_FILES = [
    *fields("sites = [@]", "", '"*"', '"A.example", "www.a.example"', '"a.example=https://b.example"', '"xn--bcher-kva.example"'),
    *fields('sites = ["a.example"]\n@', 'max_body = "1KiB"', "trusted_proxies = 2", 'geo = "absent"', 'batch_age = "0s"'),
]
