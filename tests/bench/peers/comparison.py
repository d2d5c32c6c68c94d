"""Gives all systems the same events in bulk and the same questions, checks the answers, and prints a table of ratios."""

import contextlib
import pathlib
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

import numpy as np

from bench.measure import cpu_seconds, machine, memory_bytes, number, print_table, ratios, report, spread
from bench.peers import events
from bench.peers.blocks import Batch, BlockMaker
from bench.peers.clickhouse import ClickHouse, convert
from bench.peers.duck import DuckDb
from bench.peers.node import SHARDS, Node
from bench.peers.questions import QUESTIONS, Question
from bench.peers.reference import Reference
from bench.peers.system import System, Worker

# Values of all runs, by figure and system. Less is better.
Figures = dict[str, dict[str, list[float]]]


@dataclass
class Contestant:
    """System and its measurements in one run."""

    name: str
    system: System
    pid: int
    received_s: float = 0
    # CPU time until all events were acknowledged, and until all were committed or merged.
    received_cpu_s: float = 0
    settled_cpu_s: float = 0
    disk_bytes: int = 0
    answer_ms: dict[str, list[float]] = field(default_factory=dict)

    def load(self) -> None:
        """Sends all events, and measures their costs."""
        before, begin = cpu_seconds(self.pid), time.monotonic()
        self.system.receive()
        self.received_cpu_s, self.received_s = cpu_seconds(self.pid) - before, time.monotonic() - begin
        self.system.settle()
        self.settled_cpu_s = cpu_seconds(self.pid) - before
        self.disk_bytes = self.system.disk_bytes()

    def cpu_costs(self, count: int) -> dict[str, float]:
        return {
            "CPU per event until received, µs": self.received_cpu_s / count * 1e6,
            "CPU per event until committed or merged, µs": self.settled_cpu_s / count * 1e6,
        }

    def record(self, figures: Figures, values: dict[str, float]) -> None:
        for name, value in values.items():
            figures.setdefault(name, {}).setdefault(self.name, []).append(value)


def compare(programs: dict[str, pathlib.Path], folder: pathlib.Path, count: int, runs: int, rounds: int) -> None:
    """Runs the whole comparison. Exits with 1 if an answer is wrong."""
    report(f"generating {count:,} events")
    file = folder / "events.arrow"
    events.write(file, events.generate(count))
    table = events.read(file)
    batches = list(BlockMaker(table, SHARDS).batches())
    convert(file, folder)
    references = [(question, Reference(table, question)) for question in QUESTIONS]
    figures: Figures = {}
    answer_ms: Figures = {question.name: {} for question in QUESTIONS}
    for turn in range(runs):
        report(f"in bulk: run {turn + 1} of {runs}")
        with tempfile.TemporaryDirectory(dir=folder) as run, contextlib.ExitStack() as stack:
            contestants = []
            for contestant in start(programs, batches, file, pathlib.Path(run)):
                stack.callback(contestant.system.close)
                contestant.load()
                contestants.append(contestant)
            check(contestants, references)
            ask(contestants, rounds)
            for one in contestants:
                one.record(figures, {**one.cpu_costs(count), "memory, MB": memory_bytes(one.pid) / 1e6, "disk, MB": one.disk_bytes / 1e6})
                for question, times in one.answer_ms.items():
                    one.record(figures, {f"{question}, p50 ms": statistics.median(times)})
                    answer_ms[question].setdefault(one.name, []).extend(times)
    # One run has too few answers for a p99.
    for question, systems in answer_ms.items():
        figures[f"{question}, p99 ms of all runs"] = {name: [float(np.percentile(times, 99))] for name, times in systems.items()}
    print_figures(f"In bulk: {count:,} events of one hour, on {machine()}.", figures, runs)


def start(programs: dict[str, pathlib.Path], batches: list[Batch], file: pathlib.Path, run: pathlib.Path) -> Iterator[Contestant]:
    """Starts one system after another."""
    for name, program in programs.items():
        node = Node(program, batches, pathlib.Path(tempfile.mkdtemp(dir=run)))
        yield Contestant(name, node, node.pid)
    for kind in ("table", "rollups"):
        worker = Worker(ClickHouse, file.parent, run / kind, kind == "rollups")
        yield Contestant(f"ClickHouse, {kind}", worker, worker.pid)
    worker = Worker(DuckDb, file, run)
    yield Contestant("DuckDB", worker, worker.pid)


def check(contestants: list[Contestant], references: list[tuple[Question, Reference]]) -> None:
    """Compares the answers of all systems with exact ones."""
    wrong = []
    for question, reference in references:
        for contestant in contestants:
            differences = reference.differences(contestant.system.ask(question))
            wrong += [f"{contestant.name}: {question.name}: {difference}" for difference in differences]
    if wrong:
        sys.exit("\n".join([*wrong[:20], f"{len(wrong)} wrong numbers"]))


def ask(contestants: list[Contestant], rounds: int) -> None:
    """Asks each question in turn, so that load from outside affects all systems alike."""
    for _ in range(rounds):
        for question in QUESTIONS:
            for contestant in contestants:
                contestant.answer_ms.setdefault(question.name, []).append(contestant.system.ask(question).seconds * 1000)


def print_figures(title: str, figures: Figures, runs: int) -> None:
    rows = []
    for name, systems in figures.items():
        ours, *others = systems.values()
        rows.append([name, spread(ours), *(f"{number(statistics.median(theirs))}: {spread(ratios(theirs, ours))}" for theirs in others)])
    legend = f"Median and range of {runs} runs. After the colon: how many times better Tidemark is."
    print_table(f"{title}\n{legend}", ["", *next(iter(figures.values()))], rows)
