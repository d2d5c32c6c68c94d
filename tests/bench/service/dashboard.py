"""An open dashboard: the queries of its first view, on one stream of gRPC-Web."""

import http.client
import struct
import threading
import time

import numpy as np
from tidemark.v1 import live_pb2

from bench.peers.events import SITES, site_name, url_name

TOP_URLS, TOP_VALUES, MORE_VALUES = 18, 8, 500
FRAME_HEAD = struct.Struct(">BI")


def queries(site: int) -> list[dict]:
    """Returns the queries of the first screen of 0.3.0's dashboard. The first one has the site's total of views."""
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
    return [{"site": site_name(site), "from": "-24h", "to": "now", "granularity": "all", "measures": ["views"], **part} for part in parts]


class Dashboard:
    """Subscriber that records when its total of views grows."""

    def __init__(self, port: int, site: int) -> None:
        self.site = site
        self.updates = self.partial_updates = 0
        # Each total that was higher than all before it, and its arrival on the monotonic clock.
        self.totals, self.arrivals = [0], [time.monotonic()]
        self.error = ""
        threading.Thread(target=self.run, args=(port,), daemon=True).start()

    def run(self, port: int) -> None:
        body = live_pb2.SubscribeRequest(subscriptions=[{"query": query} for query in queries(self.site)]).SerializeToString()
        connection = http.client.HTTPConnection("127.0.0.1", port)
        try:
            headers = {"Content-Type": "application/grpc-web+proto"}
            connection.request("POST", "/tidemark.v1.Analytics/Subscribe", FRAME_HEAD.pack(0, len(body)) + body, headers)
            reply = connection.getresponse()
            while head := reply.read(FRAME_HEAD.size):
                is_trailer, length = FRAME_HEAD.unpack(head)
                if is_trailer:
                    raise ConnectionError(reply.read(length).decode())
                self.record(live_pb2.Update.FromString(reply.read(length)))
            raise ConnectionError(reply.getheader("grpc-message", "the stream has ended"))
        except (OSError, http.client.HTTPException) as error:
            self.error = repr(error)

    def record(self, update: live_pb2.Update) -> None:
        self.updates += 1
        self.partial_updates += not (update.answer if update.HasField("answer") else update.change).facts.complete
        if update.subscription == 0:
            for row in [*update.answer.rows, *(placed.row for placed in [*update.change.added, *update.change.changed])]:
                if row.values[0].integer > self.totals[-1]:
                    self.arrivals.append(time.monotonic())
                    self.totals.append(row.values[0].integer)

    def shows(self, views: int) -> bool:
        if self.error or self.totals[-1] > views:
            raise SystemExit(f"a dashboard has failed: {self.error or 'it shows too many views'}")
        return self.totals[-1] == views

    def delays(self, due: np.ndarray) -> np.ndarray:
        """Returns the seconds from the site's nth event to the first total of at least n, for each n."""
        return np.repeat(self.arrivals[1:], np.diff(self.totals)) - due
