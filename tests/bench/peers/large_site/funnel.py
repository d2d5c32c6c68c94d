"""Asks for the funnel of one merged day of the newspaper, and prints its CPU time beside that of ClickHouse's `windowFunnel`."""

import contextlib
import json
import pathlib
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import Any, NamedTuple

from chdb import session

from bench.measure import cpu_seconds, machine, print_table, ratios, report, spread, until_idle
from bench.peers.large_site import cards
from bench.peers.large_site.newspaper import DAY, HOUR, SITE
from bench.peers.large_site.screens import MERGE_SECONDS, post, send
from bench.peers.node import NodeProcess, rfc3339

# Any story, and then one of a tenth of the stories.
PATTERNS = ["/news/*", "/news/*7"]
GOAL = {"name": "Subscriptions", "kind": "subscribe", "steps": [{"url": pattern} for pattern in PATTERNS]}


class Funnel(NamedTuple):
    visitors: list[int]
    cpu_seconds: float
    # Precision of the times that decided the order of steps.
    step_ms: int


def in_new_process(function: Callable, *arguments: Any) -> Any:
    """ClickHouse is a library, so only a new process restarts it."""
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        return pool.submit(function, *arguments).result()


def store_in_tidemark(program: pathlib.Path, folder: pathlib.Path, day: int, per_day: int) -> None:
    with contextlib.closing(NodeProcess(program, folder, ["--accept-late", "2years", "--settle", "1s", "--keep", "0s"])) as node:
        for start in range(day, day + DAY, HOUR):
            send(node, start, start + HOUR, per_day)
        post(node.process.port, f"/v1/goals?site={SITE}", GOAL)
        node.settle()
        until_idle(node.pid, MERGE_SECONDS)


def store_in_clickhouse(folder: pathlib.Path, day: int, per_day: int) -> None:
    with contextlib.closing(cards.store(folder, range(day, day + DAY, HOUR), per_day)) as database:
        database.query("SYSTEM START MERGES")
        database.query("OPTIMIZE TABLE events FINAL")


def ask_tidemark(program: pathlib.Path, folder: pathlib.Path, day: int) -> Funnel:
    query = {
        "site": SITE,
        "from": rfc3339(day),
        "to": rfc3339(day + DAY),
        "filters": [{"dimension": "goal", "in": [GOAL["name"]]}],
        "groupBy": ["goal.step"],
        "measures": ["visitors"],
    }
    with contextlib.closing(NodeProcess(program, folder, ["--query-timeout", "5min"])) as node:
        until_idle(node.pid, 2)
        before = cpu_seconds(node.pid)
        answer = post(node.process.port, "/v1/query", query)
        seconds = cpu_seconds(node.pid) - before
    if not answer["facts"]["complete"]:
        raise RuntimeError(f"the funnel is not complete: {answer['facts']}")
    return Funnel([visitors for _, visitors in answer["rows"]], seconds, 300_000 if answer["facts"].get("fiveMinuteTimes") else 1)


def ask_clickhouse(folder: pathlib.Path, day: int, step_ms: int) -> Funnel:
    ends = [pattern.split("*") for pattern in PATTERNS]
    steps = [*(f"{cards.VIEW} AND startsWith(url, '{prefix}') AND endsWith(url, '{suffix}')" for prefix, suffix in ends), cards.SALE]
    levels = (
        f"SELECT windowFunnel({DAY * 1000})(toUInt32(intDiv(time - {day * 1000}, {step_ms})), {', '.join(steps)}) AS level "
        f"FROM paper.events WHERE site = '{SITE}' AND time >= {day * 1000} AND time < {(day + DAY) * 1000} "
        f"AND ({steps[0]} OR {cards.SALE}) GROUP BY visitor"
    )
    counts = ", ".join(f"countIf(level > {at})" for at in range(len(steps)))
    with contextlib.closing(session.Session(str(folder / "clickhouse"))) as database:
        # Loading the table belongs to the start.
        database.query("SELECT count() FROM paper.events")
        before = time.process_time()
        reply = database.query(f"SELECT {counts} FROM ({levels})", "JSONCompact").bytes()
        seconds = time.process_time() - before
    return Funnel([int(count) for count in json.loads(reply)["data"][0]], seconds, step_ms)


def compare(program: pathlib.Path, folder: pathlib.Path, per_day: int, runs: int) -> None:
    day = (int(time.time()) // DAY - 7) * DAY
    report("Tidemark: storing a day of events")
    store_in_tidemark(program, folder, day, per_day)
    report("ClickHouse: storing the same day")
    in_new_process(store_in_clickhouse, folder, day, per_day)
    ours, theirs = [], []
    for _ in range(runs):
        funnel = ask_tidemark(program, folder, day)
        other = in_new_process(ask_clickhouse, folder, day, funnel.step_ms)
        if funnel.visitors != other.visitors:
            raise RuntimeError(f"the funnels differ: Tidemark has {funnel.visitors}, and ClickHouse {other.visitors}")
        ours.append(funnel.cpu_seconds)
        theirs.append(other.cpu_seconds)
    print_table(
        f"CPU-seconds of the first funnel after a start, for a day of {per_day:,} events, on {machine()}",
        ["Tidemark", "ClickHouse", "ratio", "visitors by step, in both", "precision of times"],
        [[spread(ours), spread(theirs), spread(ratios(ours, theirs)), str(funnel.visitors), f"{funnel.step_ms / 1000:g} s"]],
    )
