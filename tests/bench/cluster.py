"""Nodes and a coordinator on the loopback address, with their data in a temporary folder."""

import contextlib
import json
import pathlib
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from bench.measure import proc_number
from nodes import Server, fetch, free_port, until


@dataclass
class Cluster:
    nodes: list[Server]
    coordinator: Server
    store: pathlib.Path

    def metric(self, name: str, label: str = "") -> float:
        return sum(node.metric(name, label) for node in self.nodes)

    def read_bytes(self) -> int:
        return sum(proc_number(f"{node.pid}/io", "rchar") for node in self.nodes)

    def until_quiet(self) -> None:
        """A node that is ready still reads the blocks of recent days, which would count for the first queries."""

        def is_quiet() -> bool:
            before = self.read_bytes()
            time.sleep(5)
            return self.read_bytes() - before < 100_000

        self.coordinator.until("the nodes read nothing", is_quiet)

    def views(self) -> int | None:
        """Returns the views of all sites, or None without a complete answer."""
        answer = json.loads(fetch(self.coordinator.port, "/v1/query", '{"site": "*", "from": "-24h"}') or "{}")
        return sum(int(row[0]) for row in answer["rows"]) if answer.get("facts", {}).get("complete") else None

    def verify(self, acknowledged: int) -> None:
        """Exits with 1 unless the first complete answer has exactly the acknowledged views."""

        def is_answered() -> bool:
            counted = self.views()
            if counted not in (None, acknowledged):
                sys.exit(f"the cluster has counted {counted} views, and acknowledged {acknowledged}")
            return counted is not None

        until("an answer is complete", is_answered)


@contextlib.contextmanager
def start(
    programs: Sequence[pathlib.Path], shards: int = 64, coordinator_flags: Sequence[object] = (), store: pathlib.Path | None = None
) -> Iterator[Cluster]:
    """Runs a node of each program, and a coordinator of the last one."""
    # A terminated benchmark stops its processes and removes its files, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="tidemark-bench-") as temporary, contextlib.ExitStack() as stack:
        folder = pathlib.Path(temporary)
        is_empty = store is None
        store = store or folder / "store"
        ports = [free_port() for _ in programs]
        shared = ["--seeds", ",".join(f"127.0.0.1:{port}" for port in ports), "--shards", shards]

        def member(port: int, *command: object) -> Server:
            return stack.enter_context(Server([*command, f"127.0.0.1:{port}", *shared], port))

        # Fixed names give each run the same placement.
        nodes = [
            member(port, program, "node", "--id", f"n{at}", "--data", folder / f"n{at}", "--store", store, "--listen")
            for at, (port, program) in enumerate(zip(ports, programs, strict=True))
        ]
        cluster = Cluster(nodes, member(free_port(), programs[-1], "coordinator", *coordinator_flags, "--http"), store)
        for server in [*nodes, cluster.coordinator]:
            server.until_ready()
        if is_empty:
            cluster.verify(0)
        else:
            cluster.until_quiet()
        yield cluster
