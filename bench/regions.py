"""Measures what a second region costs: python3 bench/regions.py --help

A single node receives the same load twice: alone, and while a node of another region pulls all its events.
"""

import argparse
import os
import pathlib
import re
import subprocess
import tempfile
from typing import NamedTuple

from versions import ROOT, free_port, request, wait


class Cost(NamedTuple):
    """CPU seconds of each region's node from its start to its last commit, and the bytes between them."""

    cpu_seconds: list[float]
    sent_bytes: float


def metric(port: int, name: str) -> float:
    """Returns the sum of all series of a metric."""
    text = (request(port, "GET", "/metrics") or b"").decode()
    return sum(float(value) for value in re.findall(rf"^tidemark_{name}\b.* (\S+)$", text, re.MULTILINE))


def stop(node: subprocess.Popen) -> float:
    """Stops a node, which commits its events first. Returns its CPU seconds."""
    node.terminate()
    _, status, usage = os.wait4(node.pid, 0)
    node.returncode = os.waitstatus_to_exitcode(status)
    return usage.ru_utime + usage.ru_stime


def measure(program: pathlib.Path, names: list[str], rate: int, seconds: int) -> Cost:
    """Sends the load to the first of these regions."""
    grpc_ports, http_ports = [free_port() for _ in names], [free_port() for _ in names]
    addresses = ",".join(f"{name}=127.0.0.1:{port}" for name, port in zip(names, grpc_ports, strict=True))
    # Settings in the environment would replace the defaults.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMARK_")}
    nodes: list[subprocess.Popen] = []
    with tempfile.TemporaryDirectory() as folder:
        try:
            for name, grpc_port, http_port in zip(names, grpc_ports, http_ports, strict=True):
                ports = ["--listen", f"127.0.0.1:{grpc_port}", "--http", f"127.0.0.1:{http_port}"]
                command = [str(program), "node", "--single", *ports, "--data", f"{folder}/{name}", "--region", name]
                nodes.append(subprocess.Popen([*command, "--region-nodes", addresses], stderr=subprocess.DEVNULL, env=environment))
            wait(lambda: all(request(port, "GET", "/readyz") is not None for port in http_ports), "the nodes are not ready")
            first = ["--node", f"127.0.0.1:{grpc_ports[0]}", "--at", f"127.0.0.1:{http_ports[0]}"]
            load = [str(program), "loadgen", *first, "--rate", str(rate), "--for", f"{seconds}s", "--run", "regions"]
            subprocess.run(load, check=True, stdout=subprocess.DEVNULL, env=environment)
            events = rate * seconds
            wait(lambda: all(metric(port, "region_events_pulled_total") >= events for port in http_ports[1:]), "events are not pulled")
            sent_bytes = metric(http_ports[0], "region_sent_bytes_total")
            return Cost([stop(node) for node in nodes], sent_bytes)
        finally:
            for node in nodes:
                node.kill()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 bench/regions.py", description="Measures what a second region costs (Linux).")
    parser.add_argument("--program", type=pathlib.Path, default=ROOT / "target" / "release" / "tidemark", metavar="PATH")
    parser.add_argument("--rate", type=int, default=100_000, metavar="N", help="events per second (default: 100000)")
    parser.add_argument("--seconds", type=int, default=20, metavar="N", help="duration of each run (default: 20)")
    parser.add_argument("--rounds", type=int, default=3, metavar="N", help="runs of each setup; the fastest counts (default: 3)")
    options = parser.parse_args()
    setups = [["eu"], ["eu", "us"]]
    rounds = [[measure(options.program, names, options.rate, options.seconds) for names in setups] for _ in range(options.rounds)]
    alone, connected = (min(costs) for costs in zip(*rounds, strict=True))
    events = options.rate * options.seconds
    print(f"{events} events: CPU time per event in µs, and the ratio to a node alone")
    labels = ["alone", "receives the events from senders", "pulls them"]
    for label, seconds in zip(labels, alone.cpu_seconds + connected.cpu_seconds, strict=True):
        print(f"{seconds * 1e6 / events:8.2f} {seconds / alone.cpu_seconds[0]:6.2f}  {label}")
    print(f"{connected.sent_bytes / events:8.1f} bytes per event between the regions")


if __name__ == "__main__":
    main()
