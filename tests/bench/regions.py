"""Measures what a second region costs: python3 tests/bench/regions.py --help

Two single nodes receive the same load at the same time. One is alone, and a node of another region pulls all events of the other. The run
ends when all events are committed, which takes up to six minutes.
"""

import argparse
import contextlib
import os
import re
import subprocess
import tempfile
import time

from versions import ROOT, cpu_seconds, free_port, request, wait

# Settings in the environment would replace the defaults.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMARK_")}


class Node:
    """Single node that is a region."""

    def __init__(self, region: str) -> None:
        self.region, self.address, self.http_port = region, f"127.0.0.1:{free_port()}", free_port()

    def start(self, program: str, folder: str, others: list["Node"]) -> subprocess.Popen:
        command = [program, "node", "--single", "--listen", self.address, "--http", f"127.0.0.1:{self.http_port}"]
        command += ["--data", f"{folder}/{self.region}", "--region", self.region]
        command += [f"--region-nodes={other.region}={other.address}" for other in others]
        return subprocess.Popen(command, stderr=subprocess.DEVNULL, env=ENVIRONMENT)

    def load(self, program: str, rate: int, seconds: int) -> subprocess.Popen:
        command = [program, "loadgen", "--node", self.address, "--at", f"127.0.0.1:{self.http_port}", "--run", "regions"]
        return subprocess.Popen([*command, "--rate", str(rate), "--for", f"{seconds}s"], stdout=subprocess.DEVNULL, env=ENVIRONMENT)

    def metric(self, name: str) -> float:
        """Returns the sum of all series of a metric."""
        text = request(self.http_port, "GET", "/metrics")
        if text is None:
            raise SystemExit(f"the node of region {self.region} does not answer")
        return sum(float(value) for value in re.findall(rf"^tidemark_{name}\b.* (\S+)$", text.decode(), re.MULTILINE))


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/regions.py", description="Measures what a second region costs (Linux).")
    parser.add_argument("--program", default=str(ROOT / "target" / "release" / "tidemark"), metavar="PATH")
    parser.add_argument("--rate", type=int, default=100_000, metavar="N", help="events per second of each load (default: 100000)")
    parser.add_argument("--seconds", type=int, default=60, metavar="N", help="duration of the loads (default: 60)")
    options = parser.parse_args()
    events = options.rate * options.seconds
    alone, eu, us = nodes = [Node("alone"), Node("eu"), Node("us")]
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        pids = []
        for node, others in [(alone, []), (eu, [us]), (us, [eu])]:
            process = stack.enter_context(node.start(options.program, folder, others))
            stack.callback(process.kill)
            pids.append(process.pid)
        wait(lambda: all(request(node.http_port, "GET", "/readyz") is not None for node in nodes), "the nodes are not ready")
        loads = [node.load(options.program, options.rate, options.seconds) for node in (alone, eu)]
        if any(load.wait() for load in loads):
            raise SystemExit("a load has failed")
        wait(lambda: us.metric("region_events_pulled_total") >= events, "not all events are pulled")
        counted = [cpu_seconds(pid) for pid in pids]
        while any(node.metric("journal_blocks") for node in nodes):
            time.sleep(5)
        stored = [cpu_seconds(pid) for pid in pids]
        sent_bytes = eu.metric("region_sent_bytes_total")
    print(f"{events} events: CPU time per event in µs and its ratio to a node alone, until all are counted and until all are stored")
    for at, label in enumerate(["alone", "receives the events from senders", "pulls them"]):
        print(*(f"{seconds[at] * 1e6 / events:8.2f} {seconds[at] / seconds[0]:5.2f}" for seconds in (counted, stored)), f" {label}")
    print(f"{sent_bytes / events:8.1f} bytes per event between the regions")


if __name__ == "__main__":
    main()
