"""Measures the CPU time of a group's screens beside its sites one by one, and that of the table of 300 sites."""

import argparse
import datetime
import itertools
import json
import pathlib
import re
import subprocess
import sys
import tempfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench import measure
from bench.measure import cpu_seconds, positive, until_idle
from nodes import SingleNode, fetch

VIEWS = pathlib.Path(__file__).resolve().parents[2] / "docs" / "views.md"
TODAY = datetime.datetime.now(datetime.UTC).date()
DAYS_AGO = [23, 22, 21, 15, 14, 8, 7, 1]
SITES = [f"site-{rank}.bench.example" for rank in range(300)]
GROUP = SITES[:8]
FLAGS = ["--accept-late", "30d", "--verify-every", "off", "--settle", "1s", "--query-timeout", "5min"]
TIMEOUT_SECONDS = 3_600
SEEDS = itertools.count(1_000)
Query = dict[str, Any]


def send(program: pathlib.Path, node: SingleNode, *load: object) -> None:
    command = [program, "loadgen", "--node", f"http://{node.grpc}", "--stories", "--sites", len(SITES), "--late", 0, "--run", "bench"]
    subprocess.run([str(word) for word in [*command, "--retry-for", "1h", *load]], check=True, stdout=subprocess.DEVNULL)


def store_days(program: pathlib.Path, folder: pathlib.Path, events: int) -> None:
    with SingleNode(program, folder, *FLAGS, "--compact-after", "2years") as node:
        node.until_ready()
        for days in DAYS_AGO:
            send(program, node, "--day", TODAY - datetime.timedelta(days), "--rate", events // 2, "--for", "2s")
        for site in SITES:
            fetch(node.port, f"/v1/goals?site={site}", json.dumps({"name": "Subscriptions", "kind": "subscribe"}))
        node.until("all events are committed", lambda: node.metric("unflushed_buckets") == 0, TIMEOUT_SECONDS)
    with SingleNode(program, folder, *FLAGS, "--compact-after", "1s") as node:
        node.until("the days are merged", lambda: node.log.count("compacted a day") >= len(DAYS_AGO), TIMEOUT_SECONDS)


def screen(view: str, sites: list[str]) -> list[Query]:
    """Returns the request of a view for these sites, as the dashboard sends it."""
    text = re.findall(rf"^## {view}$.*?```json(.*?)```", VIEWS.read_text(), re.MULTILINE | re.DOTALL)[0]
    text = text.replace("2026-12-21", str(TODAY)).replace("2026-12-22", str(TODAY + datetime.timedelta(1)))
    queries: list[Query] = json.loads(text)["queries"]
    for query in queries:
        query["site"] = " ".join(sites)
        if len(sites) > 1 and query.get("groupBy", [""])[0] in {"url", "visit_story"}:
            query["groupBy"].insert(0, "site")
    return queries


def table(start: str, end: str) -> list[Query]:
    """Returns the request of the view Sites."""
    day = {"site": "*", "from": start, "to": end, "groupBy": ["site"], "measures": ["views"], "limit": 10_000}
    listed = {"dimension": "site", "rowsOf": {"query": 0}}
    first_page = day | {"groupBy": ["site", "url", "url.title", "url.published_at"], "limitPerSite": 1, "limit": 300}
    pages = [listed, {"dimension": "url", "notIn": ["/"]}]
    return [
        day | {"measures": ["views", "visitors"], "limit": 300},
        day | {"granularity": "1h", "filters": [listed], "limit": 300},
        first_page | {"filters": pages},
        first_page | {"filters": [*pages, {"dimension": "published_at", "notIn": [""]}]},
        day | {"from": "-5m", "to": "now", "measures": ["active"]},
        day | {"versus": "week"},
        day | {"versus": "usual:why"},
        day | {"measures": ["goal.conversions"], "filters": [{"dimension": "goal.position", "in": ["1"]}, listed], "limit": 300},
    ]


def cost(node: SingleNode, screens: list[list[Query]]) -> float:
    before = cpu_seconds(node.pid)
    replies = [fetch(node.port, "/v1/screen", json.dumps({"queries": queries}), TIMEOUT_SECONDS) for queries in screens]
    seconds = cpu_seconds(node.pid) - before
    for reply in replies:
        for answer in json.loads(reply or "{}")["answers"]:
            if not answer.get("facts", {}).get("complete"):
                sys.exit(f"the answer is not complete: {json.dumps(answer)[:500]}")
    return seconds


def first_and_again(program: pathlib.Path, folder: pathlib.Path, screens: list[list[Query]]) -> list[float]:
    with SingleNode(program, folder, *FLAGS, "--compact-after", "2years") as node:
        node.until_ready()
        seconds = []
        for _ in range(2):
            send(program, node, "--rate", 1_000, "--for", "2s", "--seed", next(SEEDS))
            # After its start, a node loads the last day into memory, and looks for garbage in the store.
            until_idle(node.pid, 0.5)
            seconds.append(cost(node, screens))
        return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=pathlib.Path)
    parser.add_argument("--events", type=positive, default=500_000, help="of each day")
    parser.add_argument("--runs", type=positive, default=5)
    arguments = parser.parse_args()
    views = ["Now", "Traffic", "Goals", "Authors"]
    cases = {
        "one by one": [screen(view, [site]) for view in views for site in GROUP],
        "group": [screen(view, GROUP) for view in views],
        "table of 300 sites, yesterday": [table("yesterday", "today")],
        "table of 300 sites, today": [table("today", "now")],
    }
    seconds: dict[str, list[list[float]]] = {name: [] for name in cases}
    with tempfile.TemporaryDirectory(prefix="tidemark-bench-") as temporary:
        folder = pathlib.Path(temporary)
        store_days(arguments.program, folder, arguments.events)
        for _ in range(arguments.runs):
            for name, screens in cases.items():
                seconds[name].append(first_and_again(arguments.program, folder, screens))
    columns = {name: list(zip(*runs, strict=True)) for name, runs in seconds.items()}
    rows = [[name, *map(measure.spread, turns)] for name, turns in columns.items()]
    ratios = map(measure.ratios, columns["group"], columns["one by one"])
    rows.append(["group / one by one", *map(measure.spread, ratios)])
    measure.print_table(f"CPU-seconds on {measure.machine()}", ["", "after a start", "after new events"], rows)


if __name__ == "__main__":
    main()
