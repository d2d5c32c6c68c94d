"""Measures the requests that one core answers for the list of most read pages: python3 tests/bench/most_read.py --help

Starts a single node with tokens on one core, sends it readers of stories, and requests the list from the other cores. Exits with 1 if a
reply is wrong, or if a CPU minute answers fewer than 20,000 requests.
"""

import argparse
import http.client
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench.measure import cpu_seconds
from bench.versions import ROOT, SITE
from nodes import SingleNode, fetch

TARGET_PER_MINUTE = 20_000
STORIES = 200
CONNECTIONS = 8


def make_token(program: str, tokens: pathlib.Path, *arguments: str) -> str:
    command = [program, "token", *arguments, "--tokens", str(tokens), "--site", SITE]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def send_readers(port: int, token: str) -> None:
    events = []
    for story in range(STORIES):
        dimensions = {"title": f"A headline of the usual length for story {story}", "published_at": "2026-01-01T08:00:00Z"}
        for reader in range(10 + 500 // (story + 1)):
            events.append({"site": SITE, "url": f"/news/story-{story}", "visitor": f"reader {reader}", "dimensions": dimensions})
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("POST", "/v1/events", json.dumps(events), {"Authorization": f"Bearer {token}"})
    if json.load(connection.getresponse()).get("accepted") != len(events):
        sys.exit("the node did not accept the events")


def load(port: int, path: str, seconds: float, keeps_alive: bool) -> list[float]:
    """Requests the list again and again. Returns the latencies."""
    connection = http.client.HTTPConnection("127.0.0.1", port)
    latencies = []
    end = time.monotonic() + seconds
    while (start := time.monotonic()) < end:
        connection.request("GET", path)
        reply = connection.getresponse()
        body = reply.read()
        if reply.status != 200 or body.count(b'"title"') != 10:
            sys.exit(f"wrong reply: {reply.status} {body!r}")
        latencies.append(time.monotonic() - start)
        if not keeps_alive:
            connection.close()
    return latencies


def measure(pid: int, port: int, path: str, seconds: float, keeps_alive: bool) -> float:
    """Prints the result of one load. Returns the requests per CPU minute."""
    cpu_before = cpu_seconds(pid)
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        loads = [pool.submit(load, port, path, seconds, keeps_alive) for _ in range(CONNECTIONS)]
        latencies = sorted(latency for finished in loads for latency in finished.result())
    per_cpu_minute = len(latencies) * 60 / max(cpu_seconds(pid) - cpu_before, 0.01)
    name = "connections stay open" if keeps_alive else "a connection for each request"
    p99_ms = latencies[len(latencies) * 99 // 100] * 1_000
    print(f"{name}: {len(latencies) * 60 / seconds:,.0f} requests a minute, {per_cpu_minute:,.0f} per CPU minute, p99 {p99_ms:.1f} ms")
    return per_cpu_minute


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", default=str(ROOT / "target/release/tidemark"))
    parser.add_argument("--seconds", type=float, default=35, help="length of each of the two loads; the list is refreshed every 30")
    options = parser.parse_args()
    first_core, *other_cores = sorted(os.sched_getaffinity(0))
    with tempfile.TemporaryDirectory() as folder:
        tokens = pathlib.Path(folder, "tokens")
        sender = make_token(options.program, tokens, "make", "--scope", "ingest")
        path = "/v1/" + make_token(options.program, tokens, "most-read").partition("/v1/")[2]
        os.sched_setaffinity(0, [first_core])
        with SingleNode(options.program, f"{folder}/data", "--tokens", tokens, "--log", "warn") as node:
            os.sched_setaffinity(0, other_cores or [first_core])
            node.until_ready()
            send_readers(node.port, sender)
            node.until("there is a list", lambda: fetch(node.port, path))
            rates = [measure(node.pid, node.port, path, options.seconds, keeps_alive) for keeps_alive in (True, False)]
    sys.exit(min(rates) < TARGET_PER_MINUTE)


if __name__ == "__main__":
    main()
