"""Questions about 30 days and about a year of one site: Tidemark cold and warm, from a disk and from a distant store, beside the others."""

import contextlib
import math
import os
import pathlib
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterable

import pyarrow as pa

from bench.measure import cpu_seconds, number, report
from bench.peers import events, year_events
from bench.peers.blocks import BlockMaker, unpack
from bench.peers.clickhouse import ClickHouse, convert
from bench.peers.distant_store import BUCKET, DistantStore
from bench.peers.duck import DuckDb
from bench.peers.node import NodeProcess
from bench.peers.questions import Answer, Question
from bench.peers.reference import STANDARD_ERRORS
from bench.peers.system import Worker, folder_bytes
from bench.peers.year_events import DAY_SECONDS, DAYS, SITE

# Repetitions of each question after the first one.
ROUNDS = 3
# Blocks in the journal from which the next day waits for commits.
JOURNAL_BLOCKS = 5_000
# The default of --keep-raw: these days are not in their months yet.
RAW_DAYS = 30


def questions(end: int) -> list[Question]:
    def question(name: str, days: int, group: str, measures: str, step_seconds: int = DAY_SECONDS, **filters: str) -> Question:
        limit = 10_000 if group == "time" else 10
        since = end - days * DAY_SECONDS
        return Question(name, (group,), tuple(measures.split()), "", {"site": SITE, **filters}, limit, step_seconds, since)

    return [
        question("a week by five minutes, views and visitors", 7, "time", "views visitors", step_seconds=300),
        question("30 days: top URLs", 30, "url", "views"),
        question("a year: top URLs", DAYS, "url", "views"),
        question("top URLs by visitors", DAYS, "url", "visitors"),
        question("top referrers", DAYS, "referrer", "views"),
        question("days with views and visitors", DAYS, "time", "views visitors"),
        question("one URL by day", DAYS, "time", "views", url=events.url_name(0)),
        question("top URLs from one referrer", DAYS, "url", "views", referrer=year_events.referrer_name(0)),
        question("referrers of one country", DAYS, "referrer", "views", country=events.country_name(0)),
    ]


def compare(count: int, program: pathlib.Path, beside: pathlib.Path | None, folder: pathlib.Path) -> None:
    """Runs the whole comparison. Exits with 1 if an answer differs from the exact one of DuckDB."""
    end = int(time.time()) // DAY_SECONDS * DAY_SECONDS
    with tempfile.TemporaryDirectory(prefix="run-", dir=folder) as name:
        run = pathlib.Path(name)
        for part in ("tidemark", "distant", "batches", "table", "duckdb"):
            (run / part).mkdir()
        report(f"generating {count:,} events")
        file = run / "events.arrow"
        year_events.write(file, count, end - DAYS * DAY_SECONDS)
        send(program, run / "tidemark", events.read(file).to_batches())
        costs = compact(program, run / "tidemark", count, end)
        report(costs)
        answers = ask_tidemark(program, beside, run, end) | ask_running_node(program, run, end) | ask_others(file, run, end)
    for at, question in enumerate(questions(end)):
        for system, of_system in answers.items():
            check(f"{system}: {question.name}", question, of_system[at][0], answers["DuckDB"][at][0])
    print(f"\n{count:,} events of a year; {os.cpu_count()} cores. {costs}\n\nMilliseconds: first answer, median of the next {ROUNDS}.\n")
    print("| |", " | ".join(answers), "|\n| --- |", " | ".join("---" for _ in answers), "|")
    for at, question in enumerate(questions(end)):
        print(f"| {question.name} |", " | ".join(of_system[at][1] for of_system in answers.values()), "|")


def send(program: pathlib.Path, folder: pathlib.Path, days: Iterable[pa.RecordBatch]) -> None:
    report("sending events to Tidemark")
    flags = ["--accept-late", "2years", "--compact-after", "2years", "--settle", "1s", "--keep", "0s"]
    with contextlib.closing(NodeProcess(program, folder, flags)) as node:
        for day in days:
            columns = [column.dictionary_encode() if pa.types.is_string(column.type) else column for column in day.columns]
            blocks = unpack(BlockMaker(pa.table(columns, names=day.schema.names), node.shard_count).batches())
            node.wait(lambda status: status.journal_blocks < JOURNAL_BLOCKS)
            node.send(blocks)
        node.settle()


def compact(program: pathlib.Path, folder: pathlib.Path, count: int, end: int) -> str:
    """Lets a node compact the events. Returns a text about the costs."""
    report("compacting days and months")
    with contextlib.closing(NodeProcess(program, folder, ["--compact-after", "0s"])) as node:
        until_idle(node, 3)
        cpu_us = cpu_seconds(node.pid) * 1e6 / count
        status = pathlib.Path(f"/proc/{node.pid}/status").read_text().splitlines()
        peak_mb = next(int(line.split()[1]) for line in status if line.startswith("VmHWM:")) // 1024
    history = folder / "data" / "history"
    day_events = count / DAYS
    yesterday = time.strftime("%Y-%m-%d", time.gmtime(end - DAY_SECONDS))
    month = folder_bytes(history / "months") / (day_events * (DAYS - RAW_DAYS))
    cold = folder_bytes(history / "days" / yesterday) / day_events
    raw = sum(file.stat().st_size for file in (history / "raw" / yesterday).glob("*.parquet")) / day_events
    return (
        f"Compaction into days and months: {cpu_us:.2f} µs of CPU per event, {peak_mb} MB at most. "
        f"Bytes per event: {month:.1f} in months; in the last {RAW_DAYS} days {cold:.1f} in cold tables and {raw:.1f} in tables."
    )


def until_idle(node: NodeProcess, seconds: float) -> None:
    """Waits until the node uses next to no CPU for this long."""
    before = -math.inf
    while (now := cpu_seconds(node.pid)) - before > seconds / 10:
        before = now
        time.sleep(seconds)


def timed(ask: Callable[[Question], Answer], question: Question) -> tuple[Answer, str]:
    first = ask(question)
    warm = statistics.median(ask(question).seconds for _ in range(ROUNDS))
    return first, f"{number(first.seconds * 1000)}, {number(warm * 1000)}"


def ask_tidemark(program: pathlib.Path, beside: pathlib.Path | None, run: pathlib.Path, end: int) -> dict[str, list[tuple[Answer, str]]]:
    """Asks each question of a node that has just started, without anything in a cache of the node or of the system."""
    report("asking Tidemark")
    history = run / "tidemark" / "data" / "history"
    store = DistantStore(history)
    settings = ["--query-timeout", "60s"]

    def first_answers(node: NodeProcess, question: Question) -> tuple[Answer, str]:
        with contextlib.closing(node):
            until_idle(node, 1)
            return timed(lambda asked: node.ask_between(asked, asked.since, end), question)

    local, distant, other = [], [], []
    for question in questions(end):
        if beside:
            drop_from_page_cache(history)
            other.append(first_answers(NodeProcess(beside, run / "tidemark", settings), question))
        drop_from_page_cache(history)
        local.append(first_answers(NodeProcess(program, run / "tidemark", settings), question))
        shutil.rmtree(run / "distant" / "data", ignore_errors=True)
        before = store.range_requests
        node = NodeProcess(program, run / "distant", [*settings, "--store", f"s3://{BUCKET}"], store.variables())
        answer, times = first_answers(node, question)
        distant.append((answer, f"{times} ({store.range_requests - before})"))
        report(f"{question.name}: {local[-1][1]}; {distant[-1][1]}")
    store.shutdown()
    return {"Tidemark, disk": local, "50 ms away (requests)": distant} | ({"other version, disk": other} if beside else {})


def ask_running_node(program: pathlib.Path, run: pathlib.Path, end: int) -> dict[str, list[tuple[Answer, str]]]:
    """Asks one node all questions in turn, with the files in the page cache, as the other systems are asked."""
    load_into_page_cache(run / "tidemark" / "data" / "history")
    with contextlib.closing(NodeProcess(program, run / "tidemark", ["--query-timeout", "60s"])) as node:
        until_idle(node, 1)
        return {"running": [timed(lambda asked: node.ask_between(asked, asked.since, end), question) for question in questions(end)]}


def load_into_page_cache(history: pathlib.Path) -> None:
    for path in (*history.rglob("*.cold"), *history.glob("raw/*/*.parquet")):
        path.read_bytes()


def drop_from_page_cache(folder: pathlib.Path) -> None:
    for path in folder.rglob("*"):
        if path.suffix in (".cold", ".parquet"):
            with open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def ask_others(file: pathlib.Path, run: pathlib.Path, end: int) -> dict[str, list[tuple[Answer, str]]]:
    convert(file, run / "batches")
    systems: dict[str, Callable[[], Worker]] = {
        "ClickHouse": lambda: Worker(ClickHouse, run / "batches", run / "table", False),
        "DuckDB": lambda: Worker(DuckDb, file, run / "duckdb"),
    }
    answers = {}
    for name, start in systems.items():
        report(f"sending events to {name}, and asking")
        with contextlib.closing(start()) as worker:
            worker.receive()
            worker.settle()
            answers[name] = [timed(worker.ask, question) for question in questions(end)]
    return answers


def check(name: str, question: Question, answer: Answer, exact: Answer) -> None:
    """Compares the numbers row by row. Estimates may order similar rows differently, so only exact lists must have the same keys."""
    if len(answer.rows) != len(exact.rows):
        sys.exit(f"{name}: {len(answer.rows)} rows instead of {len(exact.rows)}")
    has_exact_order = question.by_time or question.measures[0] == "views"
    for row, exact_row in zip(answer.rows, exact.rows, strict=True):
        numbers = zip(question.measures, row.values, exact_row.values, strict=True)
        is_close = all(abs(value - right) <= STANDARD_ERRORS * answer.errors.get(measure, 0) * right for measure, value, right in numbers)
        if not is_close or (has_exact_order and row.key != exact_row.key):
            sys.exit(f"{name}: {row} instead of {exact_row}")
