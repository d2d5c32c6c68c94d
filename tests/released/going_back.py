"""The previous release works with the cold tables that this program writes during the time for going back."""

import shutil
from pathlib import Path

from cases import at
from session import Server, Session, request

SITE = "large.example"
# The fewest events for which a day gets totals and copies.
EVENTS = 16_384
SUBSCRIBERS = 10
QUESTION = {"site": SITE, "from": "-20d", "measures": ["subscriptions", "subscribers"]}
SETTINGS = "--shards 2 --dimensions country --measures 'subscriptions=count(subscribe)' --measures 'subscribers=unique(visitor,subscribe)'"


def start(session: Session, program: Path, data: str, flags: str = "") -> Server:
    node = f"node --single --id n --listen 127.0.0.1:0 --http 127.0.0.1:0 --site-old-events {SITE}=returning"
    return session.serve(f"{node} {SETTINGS} --data {data} {flags}", program=program)


def until_records(session: Session, node: Server, data: str, kind: str, count: int) -> None:
    folder = session.folder / data / "history" / kind
    node.until(f"there are {count} {kind}", lambda: sum(path.is_file() and "#" not in path.name for path in folder.rglob("*")) >= count)


def store_day(session: Session, old: Path) -> None:
    """Lets this program compact a day of a release, during the time for going back."""
    with start(session, old, "day", "--accept-late 30d --settle 100ms --compact-after 30d") as node:
        event = {"site": SITE, "url": "/", "time": at(-10 * 86_400)}
        events = [event | {"kind": "subscribe", "visitor": f"v{number}"} for number in range(SUBSCRIBERS)]
        assert request(node.http, "POST /v1/events", events + [event] * (EVENTS - SUBSCRIBERS))["body"]["accepted"] == EVENTS
        node.terminate()
        node.wait()
    with start(session, session.program, "day", "--compact-after 0s") as node:
        until_records(session, node, "day", "replacements", 1)
        question = QUESTION | {"filters": [{"dimension": "kind", "in": ["subscribe"]}]}

        def reads_copies() -> bool:
            plan = request(node.http, "POST /v1/explain", question)["body"]["plan"]
            return any(step["counts"].get("events decoded") == SUBSCRIBERS for step in plan)

        node.until("a query reads only the copies", reads_copies)


def merge_month(session: Session, program: Path, data: str) -> None:
    shutil.copytree(session.folder / "day", session.folder / data)
    with start(session, program, data, "--keep-raw 2d") as node:
        # Compaction, expiry and the month each write one.
        until_records(session, node, data, "replacements", 3)
        until_records(session, node, data, "months", 1)


def run(session: Session, program: Path, data: str, line: str) -> None:
    ended = session.run(f"{line} {SETTINGS} --data {data}", program)
    assert ended.returncode == 0, ended


def check(session: Session, program: Path, data: str, subscribers: int) -> None:
    run(session, program, data, "verify --from -20d")
    with start(session, program, data) as node:
        node.until("answers are complete", lambda: request(node.http, "POST /v1/query", QUESTION)["body"]["facts"]["complete"])
        # Totals have one field, so this reads the events.
        rows = request(node.http, "POST /v1/query", QUESTION | {"groupBy": ["url", "country"]})["body"]["rows"]
        assert rows == [["/", "", SUBSCRIBERS, subscribers]], (program, data, rows)


def going_back(session: Session) -> None:
    old = session.releases.get("0.5.0")
    if old is None or old == session.program:
        return
    store_day(session, old)
    merge_month(session, session.program, "month")
    merge_month(session, old, "merged")
    check(session, session.program, "merged", SUBSCRIBERS)
    for data in ("day", "month"):
        check(session, old, data, SUBSCRIBERS)
        run(session, old, data, f"forget --site {SITE} --visitor v0")
        # `verify` would find a copy that still has the visitor.
        check(session, session.program, data, SUBSCRIBERS - 1)


ALL = [going_back]
