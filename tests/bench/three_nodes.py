"""Measures the cost of events in small batches on three nodes: python3 tests/bench/three_nodes.py --help

Each run of a load has a new cluster with default settings. Two programs take turns, so that load from outside affects both alike.
"""

import argparse
import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import sys
from typing import NamedTuple

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench import cluster, measure
from bench.measure import positive, ratios, spread
from nodes import Process

BATCHES_PER_SECOND = 20
# Shards still move for a moment after all nodes are ready, and buffers grow to the size that the load needs.
WARM_UP_SECONDS = 3
CPU = "CPU of all nodes per event, µs"


class Load(NamedTuple):
    generators: int
    shards: int


class Setup(NamedTuple):
    name: str
    nodes: list[pathlib.Path]
    sender: pathlib.Path


LOADS = {"one": Load(1, 64), "ten": Load(10, 64), "8-shards": Load(1, 8)}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/three_nodes.py", description="Measures small batches (Linux).")
    parser.add_argument("new", type=pathlib.Path, metavar="NEW", help="program to measure")
    parser.add_argument("old", type=pathlib.Path, metavar="OLD", nargs="?", help="program to compare with")
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS), help="default: all")
    parser.add_argument("--runs", type=positive, default=5, metavar="N", help="default: 5")
    parser.add_argument("--seconds", type=positive, default=10, metavar="N", help="duration of a run (default: 10)")
    parser.add_argument("--rate", type=positive, default=20_000, metavar="N", help="events per second in all (default: 20000)")
    parser.add_argument("--producers", type=positive, default=2, metavar="N", help="producers of each generator (default: 2, as loadgen)")
    parser.add_argument("--sender", choices=["same", "other", "new", "old"], default="same", help="program whose loadgen sends")
    parser.add_argument("--mixed", action="store_true", help="run one node of each cluster with the other program")
    options = parser.parse_args()
    if not options.old and (options.mixed or options.sender != "same"):
        parser.error("--mixed and --sender need two programs")
    for program in filter(None, [options.new, options.old]):
        if not os.access(program, os.X_OK):
            parser.error(f"{program} is not a program")
    return options


def make_setups(options: argparse.Namespace) -> list[Setup]:
    programs = {"new": options.new.resolve(), "old": options.old and options.old.resolve()}
    setups = []
    for same, other in [("new", "old"), ("old", "new")]:
        if programs[same]:
            sender = {"same": same, "other": other}.get(options.sender, options.sender)
            nodes = [other if options.mixed else same, same, same]
            name = f"{sender} to {', '.join(nodes) if options.mixed else same}"
            setups.append(Setup(name, [programs[node] for node in nodes], programs[sender]))
    return setups


def send(loadgen: list[object], seeds: range, rate: int, seconds: int) -> list[dict]:
    """Runs a generator for each seed, and returns their reports."""
    command = [*loadgen, "--rate", max(rate // len(seeds), 1), "--for", f"{seconds}s", "--run", "bench", "--json"]
    with contextlib.ExitStack() as stack:
        processes = [stack.enter_context(Process([*command, "--seed", seed], stdout=subprocess.PIPE)) for seed in seeds]
        reports = []
        for process in processes:
            output, _ = process.communicate()
            if process.returncode:
                raise process.failure(f"a generator has failed with {output!r}")
            reports.append(json.loads(output))
        return reports


class Usage:
    """Resources that processes have used until now."""

    def __init__(self, pids: list[int]) -> None:
        self.cpu_seconds = sum(map(measure.cpu_seconds, pids))
        self.memory_bytes = sum(map(measure.memory_bytes, pids))
        self.writes = sum(map(measure.write_calls, pids))
        self.switches = {thread: count for pid in pids for thread, count in measure.context_switches(pid).items()}


def run(setup: Setup, load: Load, options: argparse.Namespace) -> dict[str, float]:
    with cluster.start(setup.nodes, load.shards) as members:
        addresses = ["--node", members.nodes[0].address, "--at", members.coordinator.address]
        loadgen = [setup.sender, "loadgen", *addresses, "--producers", options.producers]
        pids = [node.pid for node in members.nodes]
        warm_up = send(loadgen, range(load.generators), options.rate, WARM_UP_SECONDS)
        before = Usage(pids)
        reports = send(loadgen, range(load.generators, 2 * load.generators), options.rate, options.seconds)
        after = Usage(pids)
        events = sum(report["accepted"] for report in reports)
        members.verify(sum(report["accepted"] for report in warm_up) + events)
    batches = load.generators * options.producers * BATCHES_PER_SECOND * options.seconds
    return {
        CPU: (after.cpu_seconds - before.cpu_seconds) / events * 1e6,
        "acknowledgement p50, ms": statistics.median(report["acknowledgedMs"]["p50"] for report in reports),
        "acknowledgement p99, ms": max(report["acknowledgedMs"]["p99"] for report in reports),
        "memory of all nodes at the end, MB": after.memory_bytes / 1e6,
        "growth of memory per event, bytes": (after.memory_bytes - before.memory_bytes) / events,
        "context switches per batch": sum(count - before.switches.get(thread, 0) for thread, count in after.switches.items()) / batches,
        "write calls per batch": (after.writes - before.writes) / batches,
    }


def main() -> None:
    options = parse_options()
    setups = make_setups(options)
    results: dict[str, dict[str, list[list[float]]]] = {load: {} for load in options.loads}
    for turn in range(options.runs):
        measure.report(f"run {turn + 1} of {options.runs}")
        for load, figures in results.items():
            for at, setup in enumerate(setups):
                for name, value in run(setup, LOADS[load], options).items():
                    figures.setdefault(name, [[] for _ in setups])[at].append(value)
    print(f"{options.rate:,} events a second for {options.seconds} s on {measure.machine()}. All counts are verified.")
    print(f"Median and range of {options.runs} runs.")
    heads = ["", *(setup.name for setup in setups), *(["ratio"] if options.old else [])]
    for load, figures in results.items():
        generators, shards = LOADS[load]
        rows = [[name, *map(spread, [*runs, ratios(*runs)] if options.old else runs)] for name, runs in figures.items()]
        measure.print_table(f"Generators: {generators}. Producers: {generators * options.producers}. Shards: {shards}.", heads, rows)
    if {"one", "8-shards"} <= results.keys():
        print()
        for setup, many, few in zip(setups, results["one"][CPU], results["8-shards"][CPU], strict=True):
            print(f"CPU with 64 shards beside 8, {setup.name}: {spread(ratios(many, few))}")


if __name__ == "__main__":
    main()
