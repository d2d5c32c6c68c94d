"""Adapts Schemathesis to Tidemark: requests for a site that has events, and bodies that are not JSON."""

import json
import zlib
from typing import Any

import schemathesis
from hypothesis import strategies

SITE = "example.com"

cells = strategies.sampled_from(["/storm", "2026-01-01", "7", ""]) | strategies.text()
rows = strategies.lists(strategies.lists(cells, min_size=3, max_size=3).map(",".join))
schemathesis.openapi.media_type("text/csv", rows.map(lambda lines: "\n".join(["date,page,views", *lines]).encode()))
events = strategies.lists(strategies.text().map(lambda url: json.dumps({"site": SITE, "url": url})) | strategies.text())
schemathesis.openapi.media_type("application/x-ndjson", events.map(lambda lines: "\n".join(lines).encode()))


@schemathesis.hook
def map_case(_context: Any, case: Any) -> Any:
    """Names the known site in three of four requests. A random one is refused before the other parameters are used."""
    for part in (case.query, case.body):
        if isinstance(part, dict) and isinstance(part.get("site"), str) and zlib.crc32(ascii(part).encode()) % 4:
            part["site"] = SITE
    return case
