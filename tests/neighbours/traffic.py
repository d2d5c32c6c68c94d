"""Events with known numbers, for the tests with other products."""

import datetime as dt
from typing import Any

from session import Server, request

SITE = "example.com"
Event = dict[str, Any]


def make_events(days_ago: int, count: int) -> list[Event]:
    """Returns views within ten minutes of a past day. Some lack each optional field."""
    noon = dt.datetime.now(dt.UTC).replace(hour=12, minute=0, second=0, microsecond=0) - dt.timedelta(days=days_ago)
    events = []
    for at in range(count):
        time = noon + dt.timedelta(milliseconds=at * 7_001 % 600_000)
        event: Event = {"site": SITE, "url": f"/story/{at % 7}", "time": time.isoformat(), "dimensions": {}, "values": {}}
        if at % 5:
            event["visitor"] = f"reader-{at % 40}"
        if at % 3:
            event["dimensions"] = {"country": "de", "title": "Über 😀", "plan": "paid"}
            event["values"] = {"bytes": 2**40 - at, "load_ms": at}
        if at == 1:
            event["properties"] = {"order": 1017}
        events.append(event)
    return events


def send(node: Server, events: list[Event]) -> None:
    reply = request(node.http, "POST /v1/events", events)
    assert reply["status"] == 200, reply


def views_by_page(node: Server) -> dict[str, int] | None:
    """Returns None if the answer is partial, and may become complete."""
    query = {"site": SITE, "from": "-10d", "groupBy": ["url"], "measures": ["views"]}
    answer = request(node.http, "POST /v1/query", query)["body"]
    if "rows" not in answer:
        return None
    # A restore leaves a gap for good.
    is_restored = {"was restored" in gap["reason"] for gap in answer["facts"]["missing"]} == {True}
    return dict(answer["rows"]) if answer["facts"]["complete"] or is_restored else None
