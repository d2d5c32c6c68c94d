"""Gives one node and ClickHouse the same events as a service receives them: 20,000 a second, in batches of 50 ms."""

import contextlib
import pathlib
import tempfile
import time
from collections.abc import Iterator

from bench.measure import machine, report
from bench.peers import events
from bench.peers.blocks import Batch, BlockMaker
from bench.peers.clickhouse import PacedClickHouse, convert
from bench.peers.comparison import Contestant, Figures, check, print_figures
from bench.peers.node import SHARDS, Node
from bench.peers.producer import Producer
from bench.peers.questions import QUESTIONS, Question
from bench.peers.reference import Reference
from bench.peers.system import Worker

RATE = 20_000
BATCH_EVENTS = round(RATE * events.BATCH_SECONDS)
COUNTS = Question("views of each site", ("site",), ("views",))
INCLUDED = """Tidemark: gRPC, a journal with fsync, and the commit to a store in a folder. The events belong to a bucket that has closed.
ClickHouse: one INSERT per batch from a file in its own format, and merges. No network, no fsync, no asynchronous inserts."""


class PacedNode(Node):
    def __init__(self, program: pathlib.Path, batches: list[Batch], folder: pathlib.Path) -> None:
        # A node in service does not idle for the default ten seconds before a commit.
        super().__init__(program, batches, folder, ["--settle", "1s"])

    def receive(self) -> None:
        Producer(self.address, self.batches, lambda at: self.batches[at].time_ms + self.shift * 1000).run(time.monotonic())


def compare(programs: dict[str, pathlib.Path], folder: pathlib.Path, seconds: int, runs: int) -> None:
    """Prints the CPU time per event. Exits with 1 if an answer is wrong."""
    count, file = RATE * seconds, folder / "events.arrow"
    events.write(file, events.generate(count, seconds * 1000), BATCH_EVENTS)
    table = events.read(file)
    batches = list(BlockMaker(table, SHARDS).batches(BATCH_EVENTS))
    convert(file, folder)
    references = [(question, Reference(table, question)) for question in (COUNTS, QUESTIONS[0])]
    figures: Figures = {}
    for turn in range(runs):
        report(f"in service: run {turn + 1} of {runs}")
        with tempfile.TemporaryDirectory(dir=folder) as run:
            for contestant in start(programs, batches, folder, pathlib.Path(run)):
                with contextlib.closing(contestant.system):
                    contestant.load()
                    check([contestant], references)
                contestant.record(figures, {**contestant.cpu_costs(count), "seconds until all are received": contestant.received_s})
    title = f"In service: {RATE:,} events a second in batches of 50 ms for {seconds} s, on {machine()}.\n{INCLUDED}"
    print_figures(title, figures, runs)


def start(programs: dict[str, pathlib.Path], batches: list[Batch], inputs: pathlib.Path, run: pathlib.Path) -> Iterator[Contestant]:
    for name, program in programs.items():
        node = PacedNode(program, batches, pathlib.Path(tempfile.mkdtemp(dir=run)))
        yield Contestant(name, node, node.pid)
    worker = Worker(PacedClickHouse, inputs, run / "table", False)
    yield Contestant("ClickHouse, table", worker, worker.pid)
