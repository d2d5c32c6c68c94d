#!/usr/bin/env python3
"""run.py PROGRAM: upgrades a cluster of the previous release to PROGRAM as the manual says, and counts each event once.

An edge of that release sends all the time, and nodes are killed while they convert the store.
"""

import collections
import contextlib
import datetime as dt
import json
import lzma
import os
import platform
import re
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from nodes import ENVIRONMENT, TIMEOUT, Server, SingleNode, fetch, free_port, until

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
COMMIT = (HERE / "commit").read_text().strip()

ARCHIVE, NEWS, SHOP = "archive.example", "news.example", "shop.example"
DAYS, VIEWS_PER_DAY = 45, 600
TODAY = dt.datetime.now(dt.UTC).replace(hour=0, minute=0, second=0, microsecond=0)
# The store that the cluster starts on has this number of shards.
SHARDS = ["--shards", 16]
NODE_FLAGS = [*SHARDS, "--accept-late", "60d", "--settle", "1s", "--compact-after", "2s"]
CONVERTED_A_DAY = re.compile(r"converted a day.* left=(\d+)")

# Number of events by day and URL.
Counts = collections.Counter[tuple[str, str]]


def unpack_previous_release(folder: Path) -> Path | None:
    name = f"tidemark-{COMMIT}-{platform.machine()}-{platform.system().lower()}.xz"
    for place in (Path(os.environ.get("TIDEMARK_RELEASED", ROOT.parent / "shared/released")), ROOT / "target/released"):
        for packed in place.rglob(name):
            program = folder / "previous"
            program.write_bytes(lzma.decompress(packed.read_bytes()))
            program.chmod(0o755)
            # It may need a newer C library.
            if subprocess.run([program, "--version"], capture_output=True).returncode == 0:
                return program
    print(f"SKIPPED the upgrade: run tests/upgrade/build, or set TIDEMARK_RELEASED to a folder with {name}")
    return None


def run(*command: object) -> str:
    ended = subprocess.run([str(word) for word in command], env=ENVIRONMENT, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode == 0, ended
    return ended.stdout


def start(command: list[object], port_flag: str, port: int = 0, **options: Any) -> Server:
    port = port or free_port()
    return Server([*command, port_flag, f"127.0.0.1:{port}"], port, **options)


def stop(*servers: Server) -> None:
    for server in servers:
        server.terminate()
    for server in servers:
        if server.wait(TIMEOUT) != 0:
            raise server.failure("the process has not stopped cleanly")


def days_ago(days: int) -> dt.datetime:
    return TODAY - dt.timedelta(days=days, hours=-12) if days else dt.datetime.now(dt.UTC)


def is_converted(node_port: int) -> bool:
    return bool(re.search(r"^tidemark_unconverted_days\b.* 0$", fetch(node_port, "/metrics") or "", re.MULTILINE))


def count(port: int, site: str, gap: str | None = None) -> Counts | None:
    """Returns the views and orders of a site, or None unless the answer is complete, but for a gap with this text."""
    query = {"site": site, "from": f"{days_ago(DAYS + 1):%F}", "granularity": "1d", "groupBy": ["url"], "limit": 10_000}
    reply = fetch(port, "/v1/query", json.dumps(query | {"measures": ["count(purchase)" if site == SHOP else "views"]}))
    if reply is None:
        return None
    facts = (answer := json.loads(reply))["facts"]
    if not (facts["complete"] if gap is None else {gap in json.dumps(missing) for missing in facts.get("missing", [])} == {True}):
        return None
    return Counts({(day[:10], url): events for day, url, events in answer["rows"] if events})


def assert_same(counted: Counts, sent: Counts, site: str) -> None:
    assert counted == sent, f"{site} lacks {(sent - counted).most_common(5)}, and has {(counted - sent).most_common(5)} too many"


@contextlib.contextmanager
def repeating(action: Callable[[], None], pause: float) -> Iterator[None]:
    """Repeats an action in a thread during a block. The end of the block raises its failure."""
    has_ended = threading.Event()

    def repeat() -> None:
        while not has_ended.wait(pause):
            action()

    with ThreadPoolExecutor(1) as threads:
        repetitions = threads.submit(repeat)
        try:
            yield
        finally:
            has_ended.set()
        repetitions.result()


class Cluster:
    """Three nodes, a coordinator and an edge, with the events that were sent to them. Each process keeps its port when it restarts."""

    def __init__(self, folder: Path, program: Path) -> None:
        self.folder = folder
        self.store = folder / "history"
        self.node_ports = [free_port() for _ in range(3)]
        self.seeds = ",".join(f"127.0.0.1:{port}" for port in self.node_ports)
        self.nodes = [self.start_node(program, at) for at in range(3)]
        self.coordinator = self.start_coordinator(program)
        self.edge = self.start_edge(program)
        self.sent = {site: Counts() for site in (ARCHIVE, NEWS, SHOP)}
        self.orders = 0
        for server in [*self.nodes, self.coordinator, self.edge]:
            server.until_ready()

    def start_node(self, program: Path, at: int) -> Server:
        folders = ["--data", self.folder / f"n{at}", "--store", self.store]
        return start([program, "node", "--id", f"n{at}", "--seeds", self.seeds, *folders, *NODE_FLAGS], "--listen", self.node_ports[at])

    def start_coordinator(self, program: Path, port: int = 0) -> Server:
        return start([program, "coordinator", "--seeds", self.seeds, *SHARDS, "--query-timeout", "20s"], "--http", port)

    def start_edge(self, program: Path, port: int = 0) -> Server:
        flags = ["--to", self.seeds, "--spool", self.folder / "spool", "--sites", f"{NEWS},{SHOP}", "--address-rate", 0]
        return start([program, "edge", *flags], "--listen", port)

    def post(self, server: Server, site: str, events: list[dict[str, Any]]) -> None:
        """Repeats a post until it is accepted. Its events have ids, so each counts once."""
        path = "/v1/collect" if server.port == self.edge.port else "/v1/events"
        body = json.dumps({"site": site, "events": events}, default=dt.datetime.isoformat)
        until(f"{path} accepts a post", lambda: fetch(server.port, path, body) is not None)

    def expect(self, site: str, events: list[dict[str, Any]]) -> None:
        # A new counter, because another thread may read the old one.
        self.sent[site] = self.sent[site] + Counts((f"{event['time']:%F}", event["url"]) for event in events)

    def fill_past_days(self) -> None:
        for day in range(1, DAYS + 1):
            views = [{"url": f"/{n % 7}", "visitor": f"v{n % 50}", "time": days_ago(day)} for n in range(VIEWS_PER_DAY + day)]
            self.expect(ARCHIVE, views)
            assert fetch(self.coordinator.port, "/v1/events", json.dumps({"site": ARCHIVE, "events": views}, default=dt.datetime.isoformat))

    def are_past_days_compacted(self) -> bool:
        records = b"".join(path.read_bytes() for path in self.store.glob("replacements/" + "[0-9]" * 8))
        return all(f"days/{days_ago(day):%F}/".encode() in records for day in range(1, DAYS + 1))

    def send_view(self) -> None:
        """Posts a view with a URL of its own. Each tenth is late, and belongs to a day that has to be converted."""
        number = self.sent[NEWS].total()
        views = [{"id": f"view-{number}", "url": f"/{number}", "time": days_ago(0 if number % 10 else number // 10 % DAYS)}]
        self.expect(NEWS, views)
        self.post(self.edge, NEWS, views)

    def send_orders(self, server: Server) -> None:
        """Posts new orders of several days, and all earlier orders again with another time and URL."""
        copies = [order(number, f"/again/{number}", 0) for number in range(self.orders)]
        orders = [order(self.orders + n, f"/paid/{self.orders + n}", day) for n, day in enumerate([0, 0, 1, 2, 20])]
        self.orders += len(orders)
        self.expect(SHOP, orders)
        self.post(server, SHOP, copies + orders)

    def check_answers(self) -> None:
        """Checks the answers that say that they are complete. They may lack the events that are in the edge's spool."""
        for site in self.sent:
            if (counted := count(self.coordinator.port, site)) is not None:
                assert_same(counted, self.sent[site] if site == ARCHIVE else self.sent[site] & counted, site)

    def assert_counted(self, *sites: str) -> None:
        self.edge.until("the spool is empty", lambda: self.edge.metric("edge_events_spooled") == 0)
        for site in sites:
            counted = self.coordinator.until(f"the answer about {site} is complete", partial(count, self.coordinator.port, site))
            assert_same(counted, self.sent[site], site)

    def until_converting(self) -> int:
        """Returns a node as soon as it has converted a day. It polls faster than `until`, because a day takes milliseconds."""
        deadline = time.monotonic() + TIMEOUT
        while time.monotonic() < deadline:
            for at, node in enumerate(self.nodes):
                if CONVERTED_A_DAY.search(node.log):
                    return at
                if node.has_ended():
                    raise node.failure("the node has ended")
            time.sleep(0.005)
        raise self.nodes[0].failure("no node converts a day")

    def kill_and_restart(self, program: Path, *killed: int) -> None:
        for at in killed:
            self.nodes[at].kill()
        for at in killed:
            self.nodes[at].wait()
        left = min(int(days) for at in killed for days in CONVERTED_A_DAY.findall(self.nodes[at].log))
        assert left > 0, "the conversion has ended before the kill: raise DAYS or VIEWS_PER_DAY"
        print(f"killed {len(killed)} of 3 nodes with {left} days left", flush=True)
        for at in killed:
            self.nodes[at] = self.start_node(program, at)


def order(number: int, url: str, day: int) -> dict[str, Any]:
    # With a source, an order does not wait at the edge for its visit.
    sale = {"kind": "purchase", "order": True, "values": {"revenue_cents": 990}, "dimensions": {"visit_source": "Google"}}
    return sale | {"id": f"order-{number}", "url": url, "time": days_ago(day)}


def check_upgrade(old: Path, new: Path, folder: Path) -> None:
    # In the store of a still earlier release, the old program writes days that need a conversion.
    with tarfile.open(HERE / "stores/5.tar.gz") as archive:
        archive.extractall(folder)
    cluster = Cluster(folder, old)
    cluster.fill_past_days()
    cluster.send_orders(cluster.edge)
    cluster.assert_counted(ARCHIVE, SHOP)
    cluster.send_orders(cluster.coordinator)
    cluster.coordinator.until("the past days are compacted", cluster.are_past_days_compacted)
    print(f"the previous release has stored {DAYS} days", flush=True)

    with repeating(cluster.send_view, pause=0.05), repeating(cluster.check_answers, pause=0.3):
        run(old, "backup", "--store", cluster.store, "--to", folder / "backups")
        cluster.edge.until("views arrive", lambda: cluster.edge.metric("edge_events_delivered_total") > 40)
        stop(cluster.coordinator, *cluster.nodes)
        cluster.send_orders(cluster.edge)
        cluster.nodes = [cluster.start_node(new, at) for at in range(3)]
        cluster.coordinator = cluster.start_coordinator(new, cluster.coordinator.port)

        cluster.until_converting()
        cluster.kill_and_restart(new, 0, 1, 2)
        cluster.kill_and_restart(new, cluster.until_converting())
        for node in cluster.nodes:
            node.until_ready()
            node.until("the store is converted", partial(is_converted, node.port))
        cluster.assert_counted(ARCHIVE, SHOP)
        cluster.send_orders(cluster.coordinator)

        stop(cluster.edge)
        cluster.edge = cluster.start_edge(new, cluster.edge.port)
        cluster.send_orders(cluster.edge)
    cluster.assert_counted(ARCHIVE, NEWS, SHOP)
    stop(cluster.edge, cluster.coordinator, *cluster.nodes)
    verify(new, cluster.store)
    print(f"each of {sum(sent.total() for sent in cluster.sent.values())} events counts once", flush=True)
    check_restore(new, folder, cluster.sent[ARCHIVE])


def check_restore(new: Path, folder: Path, archived: Counts) -> None:
    store = folder / "restored/history"
    run(new, "restore", "--from", folder / "backups", "--store", store)
    with SingleNode(new, store.parent, *NODE_FLAGS) as node:
        node.until("the backup is converted", lambda: "converted the store" in node.log)
        assert_same(node.until("only the restore is a gap", lambda: count(node.port, ARCHIVE, "was restored")), archived, ARCHIVE)
        stop(node)
    verify(new, store)
    print("the backup from before the upgrade is restored and converted", flush=True)


def verify(program: Path, store: Path) -> None:
    run(program, "verify", "--store", store, "--since", f"{DAYS + 2}d")


def check_refusal(old: Path, new: Path, folder: Path) -> None:
    with start([old, "node", "--data", folder / "refusing"], "--listen") as node:
        node.until_ready()
        with start([new, "coordinator", "--seeds", node.address], "--http") as refused:
            assert refused.wait(TIMEOUT) != 0 and re.search(r"\sprotocol\b", refused.log), refused.log
        node.until_ready()
    with start([new, "node", "--data", folder / "refused"], "--listen") as node:
        node.until_ready()
        known = len(node.log)
        with start([old, "coordinator", "--seeds", node.address], "--http") as refused:
            until("the new node names the protocol", lambda: re.search(r"\sprotocol\b", node.log[known:]))
            assert fetch(refused.port, "/readyz") is None, refused.log
    print("members of the two releases refuse each other", flush=True)


def check_shipped_settings(new: Path, folder: Path) -> None:
    for name in ("tidemark", "coordinator", "edge", "serve"):
        shown = subprocess.run(["git", "show", f"{COMMIT}:deploy/{name}.toml"], cwd=ROOT, capture_output=True)
        if shown.returncode != 0:
            print(f"SKIPPED the shipped configuration files: this checkout lacks the commit {COMMIT}")
            return
        (folder / f"{name}.toml").write_bytes(shown.stdout)
    node = start([new, "node", "--config", "tidemark.toml"], "--listen", cwd=folder)
    servers = [
        start([new, "coordinator", "--config", "coordinator.toml", "--seeds", node.address], "--http", cwd=folder),
        start([new, "edge", "--config", "edge.toml", "--to", node.address], "--listen", cwd=folder),
        start([new, "serve", "--config", "serve.toml", "--data", "serve", "--listen", "127.0.0.1:0"], "--http", cwd=folder),
    ]
    for server in [node, *servers]:
        server.until_ready()
    stop(*servers, node)
    print("the configuration files of the previous release start", flush=True)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    new = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory(prefix="tidemark-upgrade-", ignore_cleanup_errors=True) as temporary:
        folder = Path(temporary)
        check_shipped_settings(new, folder)
        if old := unpack_previous_release(folder):
            check_refusal(old, new, folder)
            check_upgrade(old, new, folder)


if __name__ == "__main__":
    main()
