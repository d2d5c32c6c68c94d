"""HTTP client that keeps cookies and follows redirects, with the headers of the dashboard's requests."""

import json
import urllib.error
import urllib.request
from typing import Any

from nodes import TIMEOUT


class Browser:
    def __init__(self, dashboard: str) -> None:
        self.dashboard = dashboard
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def open(self, path: str, body: bytes | None = None, method: str | None = None, kind: str = "application/json") -> Any:
        """Returns the reply, whatever its status. The path is relative to the dashboard."""
        headers = {"x-requested-with": "tidemark", "content-type": kind}
        if body is not None or method:
            headers["origin"] = "/".join(self.dashboard.split("/")[:3])
        try:
            return self.opener.open(urllib.request.Request(self.dashboard + path, body, headers, method=method), timeout=TIMEOUT)
        except urllib.error.HTTPError as reply:
            return reply

    def status(self, path: str, body: bytes | None = None, method: str | None = None) -> int:
        with self.open(path, body, method) as reply:
            return reply.status

    def json(self, path: str) -> Any:
        with self.open(path) as reply:
            assert reply.status == 200, (path, reply.status, reply.read())
            return json.load(reply)
