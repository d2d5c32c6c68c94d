"""Nodes and a coordinator on the loopback address, with their data in a temporary folder."""

import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from bench.versions import free_port, request, wait

# Settings in the environment would replace the defaults.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("TIDEMARK_", "AWS_"))}


@dataclass
class Member:
    process: subprocess.Popen
    port: int
    log: pathlib.Path

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def is_ready(self) -> bool:
        if self.process.poll() is not None:
            sys.exit(f"a member has exited:\n{self.log.read_text()}")
        return request(self.port, "GET", "/readyz") is not None

    def metric(self, name: str, label: str = "") -> float:
        """Returns the sum of a metric's series, or of those with a label like `read="since"`."""
        text = request(self.port, "GET", "/metrics")
        if text is None:
            sys.exit(f"a member does not answer:\n{self.log.read_text()}")
        return sum(float(value) for value in re.findall(rf"^tidemark_{name}\b.*{label}.* (\S+)$", text.decode(), re.MULTILINE))


@dataclass
class Cluster:
    nodes: list[Member]
    coordinator: Member
    store: pathlib.Path

    def metric(self, name: str, label: str = "") -> float:
        return sum(node.metric(name, label) for node in self.nodes)

    def views(self) -> int | None:
        """Returns the views of all sites, or None without a complete answer."""
        answer = json.loads(request(self.coordinator.port, "POST", "/v1/query", '{"site": "*", "from": "-24h"}') or "{}")
        return sum(int(row[0]) for row in answer["rows"]) if answer.get("facts", {}).get("complete") else None

    def verify(self, acknowledged: int) -> None:
        """Exits with 1 unless the first complete answer has exactly the acknowledged views."""

        def is_answered() -> bool:
            counted = self.views()
            if counted not in (None, acknowledged):
                sys.exit(f"the cluster has counted {counted} views, and acknowledged {acknowledged}")
            return counted is not None

        wait(is_answered, "no answer is complete")


@contextlib.contextmanager
def running(command: Sequence[object], **streams) -> Iterator[subprocess.Popen]:
    with subprocess.Popen([str(word) for word in command], env=ENVIRONMENT, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def start(programs: Sequence[pathlib.Path], shards: int = 64) -> Iterator[Cluster]:
    """Runs a node of each program, and a coordinator of the last one."""
    # A terminated benchmark stops its processes and removes its files, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="tidemark-bench-") as temporary, contextlib.ExitStack() as stack:
        folder = pathlib.Path(temporary)
        ports = [free_port() for _ in programs]
        shared = ["--seeds", ",".join(f"127.0.0.1:{port}" for port in ports), "--shards", shards]

        def member(port: int, *command: object) -> Member:
            log = folder / f"{port}.log"
            output = stack.enter_context(log.open("w"))
            return Member(stack.enter_context(running([*command, f"127.0.0.1:{port}", *shared], stdout=output, stderr=output)), port, log)

        # Fixed names give each run the same placement.
        nodes = [
            member(port, program, "node", "--id", f"n{at}", "--data", folder / f"n{at}", "--store", folder / "store", "--listen")
            for at, (port, program) in enumerate(zip(ports, programs, strict=True))
        ]
        cluster = Cluster(nodes, member(free_port(), programs[-1], "coordinator", "--http"), folder / "store")
        wait(lambda: all(one.is_ready() for one in [*nodes, cluster.coordinator]), "the cluster is not ready")
        cluster.verify(0)
        yield cluster
