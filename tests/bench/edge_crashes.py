"""Kills the owner of a site again and again, and counts the posts that are lost or doubled: python3 tests/bench/edge_crashes.py PROGRAM

Senders post to any of three edges. They repeat a failed post at once, which is the worst case: the tracker waits ten seconds.
"""

import argparse
import contextlib
import itertools
import json
import pathlib
import random
import sys
import tempfile
import threading
import time
from http.client import HTTPException

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench.versions import SITE, UNLIMITED, views
from nodes import Server, SingleNode, fetch, free_port

SENDERS = 30


def send(ports: list[int], sender: int, stop: threading.Event, confirmed: list[int], repeated: list[int]) -> None:
    for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        post = json.dumps({"site": SITE, "id": f"{sender}-{number}", "events": [{"url": "/", "visitor": str(sender)}]})
        for attempt in itertools.count():
            with contextlib.suppress(HTTPException):
                if fetch(random.choice(ports), "/v1/collect", post) is not None:
                    repeated[sender] += attempt > 0
                    break
        confirmed[sender] += 1


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/edge_crashes.py", description="Counts posts around crashes of edges.")
    parser.add_argument("program", type=pathlib.Path)
    parser.add_argument("--kills", type=int, default=50, metavar="N", help="default: 50")
    options = parser.parse_args()
    ports = [free_port() for _ in range(3)]
    with tempfile.TemporaryDirectory() as folder, SingleNode(options.program, f"{folder}/data") as node:

        def start(port: int) -> Server:
            flags = ["--sites", SITE, "--address-rate", UNLIMITED, "--listen", f"127.0.0.1:{port}", "--spool", f"{folder}/{port}"]
            edge = Server([options.program, "edge", "--to", node.grpc, *flags], port)
            edge.until_ready()
            return edge

        edges = [start(port) for port in ports]
        stop, confirmed, repeated = threading.Event(), [0] * SENDERS, [0] * SENDERS
        senders = [threading.Thread(target=send, args=(ports, sender, stop, confirmed, repeated)) for sender in range(SENDERS)]
        began = time.monotonic()
        for sender in senders:
            sender.start()
        for _ in range(options.kills):
            before = [edge.metric("edge_events_taken") for edge in edges]
            time.sleep(1 + random.random())
            owner = max(range(3), key=lambda at: edges[at].metric("edge_events_taken") - before[at])
            edges[owner].kill()
            edges[owner].wait()
            time.sleep(0.3)
            edges[owner] = start(ports[owner])
        stop.set()
        for sender in senders:
            sender.join()
        seconds, posts = time.monotonic() - began, sum(confirmed)
        node.until("no confirmed post is missing", lambda: views(node.port) >= posts)
        for edge in edges:
            edge.stop()
        print(f"{posts} posts, {posts / seconds:.0f} a second; {sum(repeated)} were repeated by their senders")
        print(f"{options.kills} kills: {views(node.port) - posts} more views than posts")


if __name__ == "__main__":
    main()
