"""Asks a running node for the default screens of a newspaper, and prints their CPU time beside that of ClickHouse."""

import contextlib
import json
import pathlib
import sys
import tempfile
import time
import urllib.request

from bench import cluster
from bench.measure import cpu_seconds, machine, number, print_table, report, until_idle
from bench.peers.blocks import BlockMaker, unpack
from bench.peers.large_site import cards, newspaper
from bench.peers.large_site.newspaper import HOUR, SITE
from bench.peers.node import TIMEOUT_SECONDS, NodeProcess
from bench.service.dashboard import view_subscriptions

SCREENS = ["Now", "Traffic", "Traffic of subscribers", "A story", "Goals", "Authors"]
# Longer than the pause after which a node merges an import.
MERGE_SECONDS = 15
MAX_JOURNAL_BLOCKS = 3_000


def send(node: NodeProcess, start: int, end: int, per_day: int) -> None:
    blocks = unpack(BlockMaker(newspaper.events(start, end, per_day), node.shard_count).batches())
    node.wait(lambda status: status.journal_blocks < MAX_JOURNAL_BLOCKS)
    node.send(blocks)


def catch_up(node: NodeProcess, sent: int, per_day: int) -> int:
    """Sends the events since `sent`, and returns their end when the node is idle."""
    now = int(time.time())
    for start in range(sent, now, HOUR):
        send(node, start, min(start + HOUR, now), per_day)
    until_idle(node.pid, MERGE_SECONDS if now - sent > HOUR else 2)
    return now


def post(port: int, path: str, body: dict) -> dict:
    with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", json.dumps(body).encode(), TIMEOUT_SECONDS) as reply:
        return json.load(reply)


def ask(port: int, screen: str, story: str) -> None:
    view = screen.removesuffix(" of subscribers")
    more = [] if view == screen else [{"dimension": "reader", "in": ["subscriber"]}]
    queries = json.loads(json.dumps([card["query"] for card in view_subscriptions(view)]).replace("/bridge", story))
    reply = post(port, "/v1/screen", {"queries": [query | {"filters": query.get("filters", []) + more} for query in queries]})
    for answer in reply["answers"]:
        if not answer.get("facts", {}).get("complete"):
            raise RuntimeError(f"an answer of {screen} is not complete: {answer.get('facts', answer)}")


def card_numbers(port: int, card: cards.Card) -> list[int]:
    answers = post(port, "/v1/screen", {"queries": card.checks})["answers"]
    return cards.comparable([row[-1] for answer in answers for row in answer["rows"]])


def measure(program: pathlib.Path, folder: pathlib.Path, now: int, per_day: int) -> dict[str, cards.Screen]:
    """Lets one process store the earlier weeks. The next one receives the last 25 hours, and then gets each screen once."""
    with contextlib.closing(NodeProcess(program, folder, ["--accept-late", "2years", "--settle", "1s", "--keep", "0s"])) as node:
        for start in newspaper.earlier_hours(now):
            send(node, start, start + HOUR, per_day)
        node.settle()
        until_idle(node.pid, MERGE_SECONDS)
    seconds, story = {}, newspaper.top_story(now)
    with contextlib.closing(NodeProcess(program, folder, ["--query-timeout", "5min", "--settle", "1s"])) as node:
        sent = catch_up(node, now - 25 * HOUR, per_day)
        post(node.process.port, f"/v1/goals?site={SITE}", {"name": "Subscriptions", "kind": "subscribe"})
        for screen in SCREENS:
            sent = catch_up(node, sent, per_day)
            before = cpu_seconds(node.pid)
            ask(node.process.port, screen, story)
            seconds[screen] = cpu_seconds(node.pid) - before
        # The checks come last, because they fill caches.
        return {
            screen: cards.Screen(seconds[screen], [card_numbers(node.process.port, card) for card in its_cards if card.checks])
            for screen, its_cards in cards.Cards(now, has_rollups=False).screens().items()
        }


def check_numbers(systems: dict[str, dict[str, cards.Screen]]) -> None:
    ours = systems["Tidemark"]
    differences = [
        f"{screen}, checked card {at}: {system} has {len(numbers)} rows with {sum(numbers)}, Tidemark {len(expected)} with {sum(expected)}"
        for system, screens in systems.items()
        for screen in SCREENS
        for at, (numbers, expected) in enumerate(zip(screens[screen].numbers, ours[screen].numbers, strict=True), 1)
        if numbers != expected
    ]
    if differences:
        sys.exit("\n".join(differences))
    print(f"All systems have the same numbers in {sum(len(screen.numbers) for screen in ours.values())} cards.")


def read_megabytes(programs: list[pathlib.Path], store: pathlib.Path, story: str) -> dict[str, float]:
    """Starts a node of each program on a store, and returns what they read from files for each screen."""
    megabytes = {}
    with cluster.start(programs, coordinator_flags=["--query-timeout", "5min"], store=store) as members:
        for screen in SCREENS:
            before = members.read_bytes()
            ask(members.coordinator.port, screen, story)
            megabytes[screen] = (members.read_bytes() - before) / 1e6
    return megabytes


def print_screens(title: str, columns: dict[str, dict[str, float]]) -> None:
    rows = [[screen, *(number(column[screen]) for column in columns.values())] for screen in SCREENS]
    print_table(title, ["screen", *columns], rows)


def compare_clusters(program: pathlib.Path, folder: pathlib.Path, story: str) -> None:
    """Merges the ended hours first: the commits of a single node have all shards, so each of three nodes would read them."""
    with contextlib.closing(NodeProcess(program, folder, ["--compact-after", "0s"])) as node:
        until_idle(node.pid, MERGE_SECONDS)
    columns = {f"a cluster of {nodes}": read_megabytes([program] * nodes, folder / "data" / "history", story) for nodes in (1, 3)}
    print_screens("MB that nodes read from the store after a start", columns)


def compare(programs: dict[str, pathlib.Path], parent: pathlib.Path, per_day: int) -> None:
    now = int(time.time()) // HOUR * HOUR
    systems = {}
    for name, program in programs.items():
        report(f"{name}: storing four days of events")
        with tempfile.TemporaryDirectory(prefix="run-", dir=parent) as folder:
            systems[name] = measure(program, pathlib.Path(folder), now, per_day)
            if name == "Tidemark":
                compare_clusters(program, pathlib.Path(folder), newspaper.top_story(now))
    report("ClickHouse: storing the same hours")
    with tempfile.TemporaryDirectory(prefix="run-", dir=parent) as folder:
        systems |= cards.measure(pathlib.Path(folder), now, per_day)
    seconds = {name: {screen: screens[screen].cpu_seconds for screen in SCREENS} for name, screens in systems.items()}
    print_screens(f"CPU-seconds at {per_day:,} events a day, on {machine()}", seconds)
    check_numbers(systems)
