#!/usr/bin/env python3
"""Counts the page views of a combined log, independently of Tidemark's reader.

It implements the rules of docs/numbers.md independently. Only the names of bots and spam sites come from the same tables.

    python3 page_views.py access.log[.gz] SITE

prints the views, the distinct visitors, the ten most viewed pages and the clicks from the homepage as JSON.
"""

import gzip
import json
import pathlib
import re
import sys
from collections import Counter
from functools import cache
from urllib.parse import parse_qsl, urlsplit

ROOT = pathlib.Path(__file__).resolve().parents[2]
LINE = re.compile(
    r'^(?P<client>\S+) \S+ .*?\[(?P<time>[^\]]+)\] "(?P<request>(?:[^"\\]|\\.)*)" (?P<status>\d{3}) \S+'
    r'(?: "(?P<referrer>(?:[^"\\]|\\.)*)" "(?P<agent>(?:[^"\\]|\\.)*)".*)?$'
)
FILE = re.compile(
    r"\.(m?js|map|css|less|scss|png|jpe?g?|gif|webp|avif|jxl|svgz?|ico|cur|bmp|tiff?|heic|woff2?|ttf|otf|eot|mp3|m4a|aac|og[ga]|opus|wav|flac"
    r"|mp4|m4[vs]|webm|ogv|mov|avi|mkv|wmv|flv|swf|m3u8|mpd|ts|vtt|srt|pdf|docx?|xlsx?|pptx?|od[tsp]|rtf|epub|csv|ics|txt|json|webmanifest|wasm|zip|t?gz"
    r"|bz2|xz|7z|rar|tar|exe|msi|dmg|deb|rpm|apk|jar|xml)/*$"
)
FEED = re.compile(r"(^|/)(rss|atom|rdf|feeds?|rss2|rss\.xml|atom\.xml|feed\.xml|index\.(rdf|xml)|feed\.json)/*$|\.(rss|atom|rdf)/*$")
FEED_VALUE = re.compile(r"^(rss|atom|feed)", re.I)
CHECK = re.compile(
    r"^/(health(z|check|-check|_check)?|_health|livez|readyz|alive|ready|ping|heartbeat|server-status|nginx_status|stub_status|status|up|metrics)/*$"
)
CALL = re.compile(
    r"^/(api/|graphql|wp-json/|wp-admin/|wp-cron\.php|wp-login\.php|xmlrpc\.php|_next/|_nuxt/|cdn-cgi/|\.well-known/|socket\.io/|rest/|matomo\.php)"
)
UNSEEN = re.compile(r"(^|&)(_rsc=|preview=true|preview_nonce=|customize_changeset_uuid=)")
NOT_LOGGED = "(not logged)"
# A browser, a phone or the image proxy of a mail program.
BROWSER = re.compile(
    r"Firefox/|Gecko/|Chrom(e|ium)/|CriOS/|FxiOS/|Safari/|Opera|OPR/|MSIE |Trident/|Konqueror/|Dillo/|Lynx/|Mosaic/|Macintosh|[Bb]rowser"
    r"|Android|iPhone|iPad|iPod|Mobi|MIDP|Symbian|BlackBerry|Nokia|Kindle|PlayStation|Nintendo|SmartTV|SMART-TV|(Image|Mail|Email)Proxy"
)
BOT_IN_BROWSER = re.compile(
    r"((?<!cu)bots?|spider|scraper|fetcher|scanner|checker|monitor(ing)?|validator|archiver|preview|synthetics?)(?![a-z0-9_ ])"
    r"|crawl|headless|gecko.*compatible;|compatible;[^)]*\+ ?http",
    re.I,
)
PROGRAM = re.compile(
    r"(?<!cu)bot|crawl|spider|slurp|fetch|archiver|feed|scrap|scan|preview|headless|monitor|uptime|valid|check|probe|analy[sz]|index|resolver"
    r"|screenshot|python|http|www\.|[\w.-]@[\w-]+\.|[\w-]\.(com|net|org|io|info)\b|\(compatible; [^;()]+/[\d.]+\)"
    r"|^(?!Mo)[^/();]+(/v?\d| v?\d+\.\d)[^ /();]*$|^[^/();]*$",
    re.I | re.A,
)


def table(name):
    lines = (ROOT / "common" / "model" / "data" / name).read_text(encoding="utf-8").splitlines()
    return [line.split("\t") for line in lines if line and not line.startswith("#")]


def words(text):
    before = r"(?<![A-Za-z0-9])" if text[0].isalnum() else ""
    after = r"(?![A-Za-z0-9])" if text[-1].isalnum() else ""
    return before + re.escape(text) + after


TEXTS = [text for _, _, text in table("bots.tsv")]
NAMED = re.compile("|".join("^" + words(text[1:]) if text[0] == "^" else words(text) for text in TEXTS if text[0] != "~"))
NAMED_PROGRAM = re.compile("|".join(words(text[1:]) for text in TEXTS if text[0] == "~"))
SPAM = {host for category, _, hosts in table("sources.tsv") if category == "spam" for host in hosts.split(" ")}


@cache
def is_bot(agent):
    if NAMED.search(agent):
        return True
    if BROWSER.search(agent):
        return bool(BOT_IN_BROWSER.search(agent))
    return bool(NAMED_PROGRAM.search(agent) or PROGRAM.search(agent))


def is_spam(referrer):
    host = (urlsplit(referrer).hostname or "").lower().split(".")
    return any(".".join(host[at:]) in SPAM for at in range(len(host)))


def is_view(method, path, query, status, referrer, agent):
    lower = path.lower()
    asks_feed = any(
        name in ("flav", "feed", "format", "type", "output", "alt", "view") and FEED_VALUE.match(value)
        for name, value in parse_qsl(query, keep_blank_values=True)
    )
    return (
        method == "GET"
        and ((200 <= status < 300 and status not in (204, 205)) or status == 304)
        and not (FILE.search(lower) or FEED.search(lower) or asks_feed or CHECK.match(lower) or CALL.match(lower))
        and not UNSEEN.search(query)
        and not is_bot(agent)
        and not is_spam(referrer)
    )


def normal(path):
    """No escapes of characters that stay as they are in the paths of browsers; the others in capitals."""

    def escape(match):
        letter = chr(int(match[1], 16))
        return letter if re.fullmatch(r"[A-Za-z0-9._~!$&'()*+,;=:@|^\[\]-]", letter) else match[0].upper()

    return re.sub(r"%([0-9A-Fa-f]{2})", escape, path)


def main(log, site):
    views, visitors = 0, set()
    pages: Counter[str] = Counter()
    clicks: Counter[str] = Counter()
    homepage = re.compile(rf"https?://(www\.)?{re.escape(site)}/?([?#].*)?", re.I)
    opened = gzip.open if log.endswith(".gz") else open
    with opened(log, "rt", encoding="utf-8", errors="replace") as lines:
        for line in lines:
            match = LINE.match(line.rstrip("\r\n"))
            if not match:
                continue
            method, _, rest = match["request"].partition(" ")
            path, _, query = re.sub(r" HTTP/\S+$", "", rest).partition("?")
            referrer, agent = match["referrer"] or "-", NOT_LOGGED if match["agent"] is None else match["agent"]
            if is_view(method, path, query, int(match["status"]), referrer, agent):
                views += 1
                visitors.add((match["client"], agent))
                pages[normal(path)] += 1
                if path != "/" and homepage.fullmatch(referrer):
                    clicks[normal(path)] += 1
    top = sorted(pages.items(), key=lambda page: (-page[1], page[0]))[:10]
    print(json.dumps({"site": site, "views": views, "visitors": len(visitors), "top": top, "clicks": clicks}))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
