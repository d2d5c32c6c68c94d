"""Time and CPU until whole views of the dashboard are complete in a browser, for a year of one site, beside ClickHouse."""

import contextlib
import json
import os
import pathlib
import subprocess
import tempfile
import time
import urllib.request
from typing import NamedTuple

from bench.measure import cpu_seconds, number, print_table, report
from bench.peers import events, year, year_events
from bench.peers import views_clickhouse as sql
from bench.peers.node import NodeProcess
from bench.peers.year_events import ARCHIVE_URLS, DAY_SECONDS, DAYS, SITE, STORIES_A_DAY

BROWSER_TESTS = pathlib.Path(__file__).resolve().parents[3] / "coordinator" / "dashboard" / "e2e"


class View(NamedTuple):
    name: str
    address: str
    queries: list[str]
    # Only the last tab is measured.
    tabs: int = 1


VIEWS = [
    View("Goals", "view=goals&range=1y", sql.goals(DAYS)),
    View("Goals, second tab", "view=goals&range=1y", sql.goals(DAYS), tabs=2),
    View("Goals, 30 days", "view=goals&range=30d", sql.goals(30)),
    View("Traffic", "view=traffic&range=1y", sql.traffic()),
    View("Traffic of subscribers", "view=traffic&range=1y&where.reader=subscriber", sql.traffic("reader = 'subscriber'")),
    View("Traffic of one author", "view=traffic&range=1y&where.author=Author%205", sql.traffic("author = 'Author 5'")),
    View("the largest page", f"view=url&url={events.url_name(0)}&range=1y", sql.largest_page()),
    View("Authors", "view=authors&range=1y", sql.authors()),
    View("Traffic, 24 hours", "view=traffic&range=24h", []),
    View("Traffic, 30 days", "view=traffic&range=30d", []),
    View("a story", f"view=url&url={events.url_name(ARCHIVE_URLS + (DAYS - 3) * STORIES_A_DAY)}&range=1y", []),
    View("Homepage", f"view=links&of={events.url_name(0)}&range=1y", []),
    View("Sites", "view=sites&range=1y", []),
    View("Traffic, today beside a week before", "view=traffic&range=today&versus=week", []),
]


def measure(count: int, program: pathlib.Path, beside: pathlib.Path | None, folder: pathlib.Path) -> None:
    subprocess.run(["npm", "ci", "--silent"], cwd=BROWSER_TESTS, check=True)
    end = int(time.time()) // DAY_SECONDS * DAY_SECONDS
    with tempfile.TemporaryDirectory(prefix="run-", dir=folder) as name:
        run = pathlib.Path(name)
        systems = {"Tidemark": (program, store(program, run / "own", count, end))}
        if beside:
            other = store(beside, run / "other", count, end)
            # A newer version may leave the folder in a state that the other one refuses.
            subprocess.run(["cp", "-a", other, run / "copy"], check=True)
            systems |= {"on the other's store": (program, run / "copy"), "other version": (beside, other)}
        rows = [[view.name, *(open_view(*system, view) for system in systems.values())] for view in VIEWS]
        report("asking ClickHouse")
        rival = sql.cpu_of_views(year_events.newspaper(count, end - DAYS * DAY_SECONDS), run, [view.queries for view in VIEWS])
    for row, view, seconds in zip(rows, VIEWS, rival, strict=True):
        row.append(number(seconds) if view.queries else "")
    title = f"A year of {count:,} events; {os.cpu_count()} cores. CPU-seconds (seconds until the last change)."
    print_table(title, ["", *systems, "ClickHouse"], rows)


def store(program: pathlib.Path, folder: pathlib.Path, count: int, end: int) -> pathlib.Path:
    folder.mkdir()
    year.send(program, folder, year_events.newspaper(count, end - DAYS * DAY_SECONDS))
    report(year.compact(program, folder, count, end))
    year.load_into_page_cache(folder / "data" / "history")
    with contextlib.closing(NodeProcess(program, folder)) as node:
        year.until_idle(node, 1)
        report(f"Start of a node: {number(cpu_seconds(node.pid))} CPU-seconds.")
        goal = json.dumps({"name": "Subscriptions", "kind": "subscribe"}).encode()
        urllib.request.urlopen(f"http://127.0.0.1:{node.coordinator.port}/v1/goals?site={SITE}", goal).close()
    return folder


def open_view(program: pathlib.Path, folder: pathlib.Path, view: View) -> str:
    """Opens a view as the first request to a node with default settings."""
    with contextlib.closing(NodeProcess(program, folder)) as node:
        return [open_tab(node, view.address) for _ in range(view.tabs)][-1]


def open_tab(node: NodeProcess, address: str) -> str:
    year.until_idle(node, 0.5)
    before = cpu_seconds(node.pid)
    command = ["node", "open-view.mjs", f"http://127.0.0.1:{node.coordinator.port}/?site={SITE}&{address}"]
    with subprocess.Popen(command, cwd=BROWSER_TESTS, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as browser:
        if browser.stdout and browser.stdout.readline():
            year.until_idle(node, 1)
        milliseconds = browser.communicate()[0]
    return f"{number(cpu_seconds(node.pid) - before)} ({number(float(milliseconds) / 1000)})" if milliseconds else "incomplete"
