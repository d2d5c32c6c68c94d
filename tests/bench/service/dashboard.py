"""An open dashboard: the queries of one view, on one stream of gRPC-Web."""

import asyncio
import contextlib
import datetime
import functools
import json
import re
import struct
import threading
import time

import numpy as np
from google.protobuf import json_format
from tidemark.v1 import live_pb2

from bench.peers.environment import ROOT
from bench.peers.events import SITES, site_name, url_name

TOP_URLS, TOP_VALUES, MORE_VALUES = 18, 8, 500
FRAME_HEAD = struct.Struct(">BI")
REQUEST_HEAD = (
    b"POST /tidemark.v1.Analytics/Subscribe HTTP/1.1\r\nHost: 127.0.0.1\r\n"
    b"Content-Type: application/grpc-web+proto\r\nContent-Length: %d\r\n\r\n"
)


def separate_subscriptions(site: int) -> list[dict]:
    """Returns 20 subscriptions that are no screen, as a custom dashboard sends them. The first one has the site's total of views."""
    figures = ["views", "visitors", "engaged_ms", "bounce_rate", "visit_duration_ms"]
    load = ["load_ms.p50", "load_ms.p95", "load_ms.p99"]
    active, ended = {"from": "-5m", "measures": ["active"]}, {"to": "-5m", "versus": "week"}
    external = {"filters": [{"dimension": "channel", "not_in": ["internal"]}]}
    urls = [url_name(site + rank * SITES) for rank in range(TOP_URLS)]
    shown = {"filters": [{"dimension": "url", "in": urls}], "group_by": ["url"], "limit": TOP_URLS}
    titles = {"group_by": ["url", "title"], "limit": MORE_VALUES}
    parts: list[dict] = [
        {"measures": figures + load},
        {"from": "-5m", "granularity": "5m"},
        *({"granularity": step, "measures": ["views", *load], "versus": "week"} for step in ("5m", "1h")),
        active,
        {**ended, "measures": figures},
        *({**external, "group_by": [name], "limit": TOP_VALUES} for name in ("source", "referrer")),
        {"filters": [{"dimension": "channel", "in": ["internal"]}], "limit": 1},
        *({"group_by": [name], "limit": TOP_VALUES} for name in ("section", "country", "device", "visitor_type")),
        {"measures": ["visits", "bounce_rate"], "group_by": ["url"], "limit": TOP_VALUES},
        {**titles, "measures": ["visits"]},
        {"measures": ["views", "visitors", "engaged_ms", "load_ms.p95"], "group_by": ["url"], "limit": TOP_URLS},
        {**shown, **active},
        {**shown, "granularity": "1h"},
        {**shown, **ended},
        {**shown, **titles},
    ]
    common = {"site": site_name(site), "from": "-24h", "to": "now", "granularity": "all", "measures": ["views"]}
    return [{"query": common | part} for part in parts]


def view_subscriptions(view: str) -> list[dict]:
    """Returns the queries of a view of the dashboard, with their intervals. A test keeps the manual's page equal to its requests."""
    text = (ROOT / "docs" / "views.md").read_text().split(f"\n## {view}\n")[1].split("```json")[1]
    today = datetime.datetime.now(datetime.UTC).date()
    text = re.sub(r'"from":"[\d-]{10}","to":"[\d-]{10}"', f'"from":"{today}","to":"{today + datetime.timedelta(1)}"', text)
    request, rest = text.split("```", 1)
    cards = zip(json.loads(request)["queries"], json.loads(rest.split("`")[1]), strict=True)
    return [{"query": query, "every_ms": 1000 * seconds} for query, seconds in cards]


def screen_subscriptions(view: str, site: str) -> list[dict]:
    cards = [card for card in view_subscriptions(view) if not is_of_goal(card["query"])]
    return [card | {"query": card["query"] | {"site": site}} for card in cards]


def is_of_goal(query: dict) -> bool:
    return any(measure.startswith("goal.") for measure in query["measures"])


def is_total(query: dict) -> bool:
    is_whole = query.get("granularity", "all") == "all" and not query.keys() & {"groupBy", "filters", "versus"}
    return is_whole and query["to"] == "now" and query["measures"][0] == "views"


@functools.cache
def reader_loop() -> asyncio.AbstractEventLoop:
    """Returns the one loop of all dashboards. A thousand threads would keep the interpreter's lock from the producers."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop


class Dashboard:
    """Subscriber that records when its total of views grows."""

    def __init__(self, port: int, site: int, subscriptions: list[dict], is_screen: bool = True) -> None:
        self.site = site
        self.total_at = [is_total(card["query"]) for card in subscriptions].index(True)
        request = {"subscriptions": subscriptions, "screen": is_screen}
        self.body = json_format.ParseDict(request, live_pb2.SubscribeRequest()).SerializeToString()
        self.updates = self.partial_updates = self.delayed_updates = 0
        # Each total that was higher than all before it, and its arrival on the monotonic clock.
        self.totals, self.arrivals = [0], [time.monotonic()]
        self.error = ""
        self.reading = asyncio.run_coroutine_threadsafe(self.run(port), reader_loop())

    async def run(self, port: int) -> None:
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            with contextlib.closing(writer):
                frame = FRAME_HEAD.pack(0, len(self.body)) + self.body
                writer.write(REQUEST_HEAD % len(frame) + frame)
                await self.read_reply(reader)
        except (OSError, EOFError) as error:
            self.error = repr(error)

    async def read_reply(self, reader: asyncio.StreamReader) -> None:
        head, rest = await reader.readuntil(b"\r\n\r\n"), b""
        while b"chunked" in head and (length := int(await reader.readuntil(), 16)):
            rest = self.record_frames(rest + (await reader.readexactly(length + 2))[:length])
        raise ConnectionError(f"the stream has ended: {head.decode()}")

    def record_frames(self, data: bytes) -> bytes:
        """Returns the start of an incomplete frame."""
        at = 0
        while (start := at + FRAME_HEAD.size) <= len(data):
            is_trailer, length = FRAME_HEAD.unpack_from(data, at)
            if start + length > len(data):
                break
            at = start + length
            if is_trailer:
                raise ConnectionError(data[start:at].decode())
            self.record(live_pb2.Update.FromString(data[start:at]))
        return data[at:]

    def record(self, update: live_pb2.Update) -> None:
        self.updates += 1
        facts = (update.answer if update.HasField("answer") else update.change).facts
        self.partial_updates += not facts.complete
        self.delayed_updates += facts.delay_ms > 0
        if update.subscription == self.total_at:
            for row in [*update.answer.rows, *(placed.row for placed in [*update.change.added, *update.change.changed])]:
                if row.values[0].integer > self.totals[-1]:
                    self.arrivals.append(time.monotonic())
                    self.totals.append(row.values[0].integer)

    def shows(self, views: int) -> bool:
        if self.error or self.totals[-1] > views:
            raise SystemExit(f"a dashboard has failed: {self.error or 'it shows too many views'}")
        return self.totals[-1] == views

    def delays(self, due: np.ndarray) -> np.ndarray:
        """Returns the seconds from the site's nth view to the first total of at least n, for each n."""
        return np.repeat(self.arrivals[1:], np.diff(self.totals)) - due
