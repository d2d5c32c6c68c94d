"""Loads three nodes and SeaweedFS for a long time, and kills one node. Checks that each event counts once, and that merges keep up."""

import argparse
import json
import pathlib
import shutil
import signal
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench import measure
from bench.measure import cpu_seconds, positive, proc_number
from bench.peers import environment
from neighbours import seaweedfs
from nodes import Process, Server, fetch, free_port
from session import Session

# With the default of an hour, hardly any merge would fall into a run.
COMPACT_AFTER_SECONDS = 300
NODE_FLAGS = ["--store", "s3://history", "--memory-budget", "2GiB", "--compact-after", f"{COMPACT_AFTER_SECONDS}s"]
LOAD = ["--stories", "--sites", 3_000, "--late", 0.00005, "--linger", "250ms", "--run", "bench", "--retry-for", "10min", "--json"]
WATCHED_RANKS = [0, 2_000]
ALL_KINDS = ["count()", "count(visit_continued)", "count(view_continued)"]
HEADS = ["minute", "cores", "most memory, MiB", "journals, MiB", "merge due for, s", "updates of Now (partial)", "conditions"]
MIB = 1 << 20


class Cluster:
    def __init__(self, session: Session) -> None:
        self.session = session
        self.ports = [free_port() for _ in range(3)]
        self.seeds = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        self.nodes = [self.start_node(at) for at in range(len(self.ports))]
        self.coordinator = self.start_coordinator()
        self.cpu_by_pid: dict[int, float] = {}
        self.started = time.time()
        self.is_merge_behind = False

    def start(self, name: str, port: int, *words: object) -> Server:
        command = [self.session.program, *words, f"127.0.0.1:{port}", "--seeds", self.seeds]
        log = self.session.folder / f"{name}-{time.time():.0f}.log"
        return self.session.enter_context(Server(command, port, log=log, env=self.session.environment, cwd=self.session.folder))

    def start_node(self, at: int) -> Server:
        return self.start(f"n{at}", self.ports[at], "node", "--id", f"n{at}", "--data", f"n{at}", *NODE_FLAGS, "--listen")

    def start_coordinator(self, *flags: object) -> Server:
        coordinator = self.start("coordinator", free_port(), "coordinator", *flags, "--http")
        coordinator.until_ready()
        return coordinator

    def serving(self) -> list[Server]:
        return [node for node in self.nodes if fetch(node.port, "/metrics") is not None]

    def merge_due_seconds(self) -> float:
        since = [node.metric("merge_due_since_timestamp_seconds") for node in self.serving()]
        seconds = max((time.time() - start for start in since if start), default=0)
        # A merge keeps up if it is faster than its events have arrived. The first hour of a run is a short one.
        arrival_seconds = time.time() - seconds - COMPACT_AFTER_SECONDS - self.started
        self.is_merge_behind |= seconds > min(max(arrival_seconds, 120), 3_600)
        return seconds

    def last_minute(self) -> list[float]:
        nodes, before = self.serving(), sum(self.cpu_by_pid.values())
        self.cpu_by_pid |= {member.pid: cpu_seconds(member.pid) for member in [*nodes, self.coordinator]}
        return [
            (sum(self.cpu_by_pid.values()) - before) / 60,
            max(measure.memory_bytes(node.pid) for node in nodes) / MIB,
            sum(node.metric("journal_bytes") for node in nodes) / MIB,
            self.merge_due_seconds(),
        ]

    def conditions(self) -> list[str]:
        findings = json.loads(fetch(self.coordinator.port, "/v1/flow") or "{}").get("findings", [])
        return sorted({finding["condition"] for finding in findings})

    def count(self) -> int:
        patient = self.start_coordinator("--query-timeout", "5min")
        query = json.dumps({"site": "*", "from": "-48h", "measures": ALL_KINDS})

        def complete_answer() -> dict | None:
            answer = json.loads(fetch(patient.port, "/v1/query", query, timeout=360) or "{}")
            return answer if answer.get("facts", {}).get("complete") else None

        return sum(map(sum, patient.until("an answer is complete", complete_answer, 900)["rows"]))


def watch(cluster: Cluster, minutes: int) -> None:
    """Prints a row for each minute. One node is away for two minutes, after a third of the time."""
    from bench.service.dashboard import Dashboard, screen_subscriptions

    port = cluster.coordinator.port
    screens = [Dashboard(port, rank, screen_subscriptions("Now", f"site-{rank}.bench.example")) for rank in WATCHED_RANKS]
    measure.print_table(measure.machine(), HEADS, [])
    start = time.monotonic()
    for minute in range(1, minutes + 1):
        time.sleep(max(0, start + 60 * minute - time.monotonic()))
        updates = "; ".join(screen.error or f"{screen.updates} ({screen.partial_updates})" for screen in screens)
        measure.print_row([str(minute), *map(measure.number, cluster.last_minute()), updates, ", ".join(cluster.conditions())])
        if minute == minutes // 3:
            cluster.nodes[1].kill()
        if minute == minutes // 3 + 2:
            cluster.nodes[1] = cluster.start_node(1)
    for screen in screens:
        screen.reading.cancel()


def run(session: Session, rate: int, minutes: int) -> None:
    seaweedfs.SeaweedFs(session, volume_mb=2_000)
    cluster = Cluster(session)
    cluster.count()
    command = [session.program, "loadgen", "--node", cluster.seeds, "--rate", rate, "--for", f"{minutes}min", *LOAD]
    with (session.folder / "load.json").open("w+") as output, Process(command, stdout=output) as generator:
        generator.until("events arrive", lambda: cluster.nodes[0].metric("journal_blocks"))
        watch(cluster, minutes)
        generator.wait()
        output.seek(0)
        report = json.load(output)
    print("\nacknowledged within, ms:", report["acknowledgedMs"])
    print("peak memory, MiB:", [proc_number(f"{node.pid}/status", "VmHWM") // 1024 for node in cluster.nodes], flush=True)
    counts = {"due": report["due"], "acknowledged": report["accepted"], "counted": cluster.count()}
    print("events:", counts)
    if len(set(counts.values())) > 1:
        sys.exit("the numbers of events differ")
    if cluster.is_merge_behind:
        sys.exit("the merges do not keep up: lower --rate")


def keep_logs(folder: pathlib.Path, logs: pathlib.Path) -> None:
    for log in folder.glob("*.log"):
        shutil.copy(log, logs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=environment.program)
    parser.add_argument("--rate", type=positive, default=20_000)
    parser.add_argument("--minutes", type=positive, default=90)
    parser.add_argument("--logs", type=pathlib.Path, help="folder that keeps the logs of all processes")
    arguments = parser.parse_args()
    if arguments.minutes < 3:
        parser.error("--minutes must be at least 3, so that the killed node returns")
    environment.enter(__file__)
    seaweedfs.install()
    # A terminated benchmark stops its processes and removes its files, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="tidemark-bench-") as folder, Session(arguments.program, pathlib.Path(folder)) as session:
        if arguments.logs:
            arguments.logs.mkdir(parents=True, exist_ok=True)
            session.callback(keep_logs, session.folder, arguments.logs)
        run(session, arguments.rate, arguments.minutes)


if __name__ == "__main__":
    main()
