"""Gives all systems the same events and questions, checks the answers, and prints a table of ratios."""

import contextlib
import os
import pathlib
import signal
import statistics
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from multiprocessing import get_context

import pyarrow as pa

from bench.peers import events
from bench.peers.clickhouse import ClickHouse, write_batches
from bench.peers.duck import DuckDb
from bench.peers.node import Node
from bench.peers.questions import QUESTIONS
from bench.peers.reference import Reference
from bench.peers.system import System, Worker, memory_bytes
from bench.versions import cpu_seconds

# Repetitions of each question.
ROUNDS = 100


@dataclass
class Contestant:
    """System and its measurements."""

    name: str
    system: System
    pid: int
    # CPU time until all events were acknowledged, and until all were committed or merged.
    received_cpu_s: float = 0
    settled_cpu_s: float = 0
    disk_bytes: int = 0
    memory_bytes: int = 0
    # Times of the answers, in seconds, by question.
    answer_times: dict[str, list[float]] = field(default_factory=dict)

    def load(self) -> None:
        """Sends all events, and measures their costs."""
        before = cpu_seconds(self.pid)
        self.system.receive()
        # Few events may take less than one tick of the clock.
        self.received_cpu_s = max(cpu_seconds(self.pid) - before, 0.01)
        self.system.settle()
        self.settled_cpu_s = max(cpu_seconds(self.pid) - before, 0.01)
        self.disk_bytes = self.system.disk_bytes()


def compare(count: int, program: pathlib.Path, folder: pathlib.Path) -> None:
    """Runs the whole comparison. Exits with 1 if an answer is wrong."""
    # A terminated comparison stops its processes and removes its files, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="run-", dir=folder) as run, contextlib.ExitStack() as stack:
        report(f"generating {count:,} events")
        file = pathlib.Path(run) / "events.arrow"
        events.write(file, count)
        table = events.read(file)
        contestants = []
        for contestant in start(program, file, table, pathlib.Path(run)):
            stack.callback(contestant.system.close)
            report(f"sending events to {contestant.name}")
            contestant.load()
            contestants.append(contestant)
        check(contestants, table)
        ask(contestants)
        print_table(contestants, count)


def report(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def start(program: pathlib.Path, file: pathlib.Path, table: pa.Table, run: pathlib.Path) -> Iterator[Contestant]:
    """Starts one system after another."""
    folders = {name: run / name for name in ("tidemark", "batches", "table", "rollups", "duckdb")}
    for folder in folders.values():
        folder.mkdir()
    node = Node(program, table, folders["tidemark"])
    yield Contestant("Tidemark", node, node.pid)
    # A process of its own, because each process can open only one database of ClickHouse.
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        pool.submit(write_batches, file, folders["batches"]).result()
    for kind in ("table", "rollups"):
        worker = Worker(ClickHouse, folders["batches"], folders[kind], kind == "rollups")
        yield Contestant(f"ClickHouse, {kind}", worker, worker.pid)
    worker = Worker(DuckDb, file, folders["duckdb"])
    yield Contestant("DuckDB", worker, worker.pid)


def check(contestants: list[Contestant], table: pa.Table) -> None:
    """Compares the answers of all systems with exact ones."""
    report("comparing answers")
    wrong = []
    for question in QUESTIONS:
        reference = Reference(table, question)
        for contestant in contestants:
            differences = reference.differences(contestant.system.ask(question))
            wrong += [f"{contestant.name}: {question.name}: {difference}" for difference in differences]
    if wrong:
        sys.exit("\n".join([*wrong[:20], f"{len(wrong)} wrong numbers"]))


def ask(contestants: list[Contestant]) -> None:
    """Asks each question in turn, so that load from outside affects all systems alike."""
    report(f"asking {len(QUESTIONS)} questions {ROUNDS} times")
    for _ in range(ROUNDS):
        for question in QUESTIONS:
            for contestant in contestants:
                seconds = contestant.system.ask(question).seconds
                contestant.answer_times.setdefault(question.name, []).append(seconds)
    for contestant in contestants:
        contestant.memory_bytes = memory_bytes(contestant.pid)


def percentile_ms(contestant: Contestant, question: str, percent: int) -> float:
    return statistics.quantiles(contestant.answer_times[question], n=100, method="inclusive")[percent - 1] * 1000


def measurements(contestants: list[Contestant], count: int) -> Iterator[tuple[str, list[float], bool]]:
    """Yields the name of each measurement, its value for each system, and true if more is better."""
    yield "events per CPU-second, received", [count / one.received_cpu_s for one in contestants], True
    yield "events per CPU-second, until committed or merged", [count / one.settled_cpu_s for one in contestants], True
    yield "memory, MB", [one.memory_bytes / 1e6 for one in contestants], False
    yield "disk, MB", [one.disk_bytes / 1e6 for one in contestants], False
    for question in QUESTIONS:
        for percent in (50, 99):
            yield f"{question.name}, p{percent} ms", [percentile_ms(one, question.name, percent) for one in contestants], False


def print_table(contestants: list[Contestant], count: int) -> None:
    print(f"\n{count:,} events of one hour; {os.cpu_count()} cores. In parentheses: how many times better Tidemark is.\n")
    print("| |", " | ".join(contestant.name for contestant in contestants), "|")
    print("| --- |", " | ".join("---" for _ in contestants), "|")
    for name, (ours, *theirs), more_is_better in measurements(contestants, count):
        ratios = [ours / value if more_is_better else value / ours for value in theirs]
        cells = [number(ours)] + [f"{number(value)} ({ratio:.2g})" for value, ratio in zip(theirs, ratios, strict=True)]
        print(f"| {name} |", " | ".join(cells), "|")


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"
