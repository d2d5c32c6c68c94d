"""Asks a running node for the default screens of a newspaper, and prints their CPU time beside that of ClickHouse."""

import contextlib
import json
import pathlib
import tempfile
import time

from bench.measure import cpu_seconds, machine, number, print_table, report
from bench.peers.blocks import BlockMaker, unpack
from bench.peers.large_site import cards, newspaper
from bench.peers.large_site.newspaper import HOUR, SITE
from bench.peers.node import NodeProcess
from bench.service.dashboard import view_queries

SCREENS = ["Now", "Traffic", "Traffic of subscribers", "A story", "Goals", "Authors"]
# Longer than the pause after which a node merges an import.
MERGE_SECONDS = 15
MAX_JOURNAL_BLOCKS = 3_000


def send(node: NodeProcess, start: int, end: int, per_day: int) -> None:
    blocks = unpack(BlockMaker(newspaper.events(start, end, per_day), node.shard_count).batches())
    node.wait(lambda status: status.journal_blocks < MAX_JOURNAL_BLOCKS)
    node.send(blocks)


def until_idle(node: NodeProcess, seconds: int) -> None:
    before = -1.0
    while (now := cpu_seconds(node.pid)) - before > seconds / 30:
        before = now
        time.sleep(seconds)


def catch_up(node: NodeProcess, sent: int, per_day: int) -> int:
    """Sends the events since `sent`, and returns their end when the node is idle."""
    now = int(time.time())
    for start in range(sent, now, HOUR):
        send(node, start, min(start + HOUR, now), per_day)
    until_idle(node, MERGE_SECONDS if now - sent > HOUR else 2)
    return now


def post(node: NodeProcess, path: str, body: dict) -> dict:
    node.coordinator.request("POST", path, json.dumps(body))
    return json.loads(node.coordinator.getresponse().read())


def ask(node: NodeProcess, screen: str, story: str) -> float:
    view = screen.removesuffix(" of subscribers")
    more = [] if view == screen else [{"dimension": "reader", "in": ["subscriber"]}]
    queries = json.loads(json.dumps(view_queries(view)).replace("/bridge", story))
    before = cpu_seconds(node.pid)
    reply = post(node, "/v1/screen", {"queries": [query | {"filters": query.get("filters", []) + more} for query in queries]})
    for answer in reply["answers"]:
        if not answer.get("facts", {}).get("complete"):
            raise RuntimeError(f"an answer of {screen} is not complete: {answer.get('facts', answer)}")
    return cpu_seconds(node.pid) - before


def measure(program: pathlib.Path, folder: pathlib.Path, now: int, per_day: int) -> dict[str, float]:
    """Lets one process store the earlier weeks. The next one receives the last 25 hours, and then gets each screen once."""
    with contextlib.closing(NodeProcess(program, folder, ["--accept-late", "2years", "--settle", "1s", "--keep", "0s"])) as node:
        for start in newspaper.earlier_hours(now):
            send(node, start, start + HOUR, per_day)
        node.settle()
        until_idle(node, MERGE_SECONDS)
    seconds = {}
    with contextlib.closing(NodeProcess(program, folder, ["--query-timeout", "5min", "--settle", "1s"])) as node:
        sent = catch_up(node, now - 25 * HOUR, per_day)
        post(node, f"/v1/goals?site={SITE}", {"name": "Subscriptions", "kind": "subscribe"})
        for screen in SCREENS:
            sent = catch_up(node, sent, per_day)
            seconds[screen] = ask(node, screen, newspaper.top_story(now))
    return seconds


def compare(programs: dict[str, pathlib.Path], parent: pathlib.Path, per_day: int) -> None:
    now = int(time.time()) // HOUR * HOUR
    seconds = {}
    for name, program in programs.items():
        report(f"{name}: storing four days of events")
        with tempfile.TemporaryDirectory(prefix="run-", dir=parent) as folder:
            seconds[name] = measure(program, pathlib.Path(folder), now, per_day)
    report("ClickHouse: storing the same hours")
    with tempfile.TemporaryDirectory(prefix="run-", dir=parent) as folder:
        seconds |= cards.measure(pathlib.Path(folder), now, per_day)
    rows = [[screen, *(number(system[screen]) for system in seconds.values())] for screen in SCREENS]
    print_table(f"CPU-seconds at {per_day:,} events a day, on {machine()}", ["screen", *seconds], rows)
