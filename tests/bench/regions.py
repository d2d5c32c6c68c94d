"""Measures what a second region costs: python3 tests/bench/regions.py --help

Two single nodes receive the same load at the same time. One is alone, and a node of another region pulls all events of the other. The run
ends when all events are committed, which takes up to six minutes.
"""

import argparse
import contextlib
import pathlib
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench.measure import cpu_seconds
from bench.versions import ROOT
from nodes import Process, SingleNode, free_port

# Each region, with those from which it pulls.
REGIONS = {"alone": [], "eu": ["us"], "us": ["eu"]}


def start_regions(program: str, stack: contextlib.ExitStack) -> list[SingleNode]:
    folder = stack.enter_context(tempfile.TemporaryDirectory())
    addresses = {region: f"127.0.0.1:{free_port()}" for region in REGIONS}
    nodes = []
    for region, others in REGIONS.items():
        flags = ["--region", region, *(f"--region-nodes={other}={addresses[other]}" for other in others)]
        nodes.append(stack.enter_context(SingleNode(program, f"{folder}/{region}", *flags, grpc=addresses[region])))
    for node in nodes:
        node.until_ready()
    return nodes


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/regions.py", description="Measures what a second region costs (Linux).")
    parser.add_argument("--program", default=str(ROOT / "target" / "release" / "tidemark"), metavar="PATH")
    parser.add_argument("--rate", type=int, default=100_000, metavar="N", help="events per second of each load (default: 100000)")
    parser.add_argument("--seconds", type=int, default=60, metavar="N", help="duration of the loads (default: 60)")
    options = parser.parse_args()
    events = options.rate * options.seconds
    with contextlib.ExitStack() as stack:
        alone, eu, us = nodes = start_regions(options.program, stack)
        loadgen = [options.program, "loadgen", "--run", "regions", "--rate", options.rate, "--for", f"{options.seconds}s"]
        loads = [Process([*loadgen, "--node", node.grpc, "--at", node.address]) for node in (alone, eu)]
        for load in loads:
            if load.wait():
                raise load.failure("a load has failed")
        us.until("all events are pulled", lambda: us.metric("region_events_pulled_total") >= events)
        counted = [cpu_seconds(node.pid) for node in nodes]
        while any(node.metric("journal_blocks") for node in nodes):
            time.sleep(5)
        stored = [cpu_seconds(node.pid) for node in nodes]
        sent_bytes = eu.metric("region_sent_bytes_total")
    print(f"{events} events: CPU time per event in µs and its ratio to a node alone, until all are counted and until all are stored")
    for at, label in enumerate(["alone", "receives the events from senders", "pulls them"]):
        print(*(f"{seconds[at] * 1e6 / events:8.2f} {seconds[at] / seconds[0]:5.2f}" for seconds in (counted, stored)), f" {label}")
    print(f"{sent_bytes / events:8.1f} bytes per event between the regions")


if __name__ == "__main__":
    main()
