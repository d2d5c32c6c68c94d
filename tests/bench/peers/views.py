"""Time until whole views of the dashboard are complete in a browser, for a year of one site."""

import contextlib
import os
import pathlib
import subprocess
import tempfile
import time

from bench.measure import cpu_seconds, number, print_table, report
from bench.peers import events, year, year_events
from bench.peers.node import NodeProcess
from bench.peers.year_events import ARCHIVE_URLS, DAY_SECONDS, DAYS, SITE, STORIES_A_DAY

BROWSER_TESTS = pathlib.Path(__file__).resolve().parents[3] / "coordinator" / "dashboard" / "e2e"
RANGES = ("24h", "30d", "1y")
VIEWS = {
    "Traffic": "view=traffic",
    "a story": f"view=url&url={events.url_name(ARCHIVE_URLS + (DAYS - 3) * STORIES_A_DAY)}",
    "the largest page": f"view=url&url={events.url_name(0)}",
    "Homepage": f"view=links&of={events.url_name(0)}",
    "Authors": "view=authors",
    "Sites": "view=sites",
    "Days": "view=days",
}


def measure(count: int, program: pathlib.Path, folder: pathlib.Path) -> None:
    subprocess.run(["npm", "ci", "--silent"], cwd=BROWSER_TESTS, check=True)
    end = int(time.time()) // DAY_SECONDS * DAY_SECONDS
    with tempfile.TemporaryDirectory(prefix="run-", dir=folder) as name:
        run = pathlib.Path(name)
        year.send(program, run, year_events.generate(count, end - DAYS * DAY_SECONDS, with_pages=True))
        report(year.compact(program, run, count, end))
        year.load_into_page_cache(run / "data" / "history")
        rows = [[view, *(open_view(program, run, f"{query}&range={span}") for span in RANGES)] for view, query in VIEWS.items()]
    print_table(f"{count:,} events; {os.cpu_count()} cores. Seconds until the last change, and of the node's CPU.", ["", *RANGES], rows)


def open_view(program: pathlib.Path, folder: pathlib.Path, query: str) -> str:
    """Opens a view as the first request to a node with default settings."""
    with contextlib.closing(NodeProcess(program, folder)) as node:
        year.until_idle(node, 0.5)
        before = cpu_seconds(node.pid)
        command = ["node", "open-view.mjs", f"http://127.0.0.1:{node.coordinator.port}/?site={SITE}&{query}"]
        with subprocess.Popen(command, cwd=BROWSER_TESTS, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as browser:
            if browser.stdout and browser.stdout.readline():
                year.until_idle(node, 1)
            milliseconds = browser.communicate()[0]
        return f"{number(float(milliseconds) / 1000)}, {number(cpu_seconds(node.pid) - before)}" if milliseconds else "incomplete"
