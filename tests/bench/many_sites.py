"""Measures what a day of 3,000 sites costs: from receipt to its merged form, for one late event, and for queries."""

import argparse
import contextlib
import datetime
import json
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench import cluster, measure
from bench.measure import cpu_seconds, positive, proc_number
from nodes import Server, SingleNode, fetch

DAY = datetime.datetime.now(datetime.UTC).date() - datetime.timedelta(days=2)
FLAGS = ["--id", "n0", "--shards", 64, "--memory-budget", "1GiB", "--verify-every", "off", "--settle", "1s", "--query-timeout", "5min"]
SITES = {"the largest site": 0, "a small site": 2_000}
TIMEOUT_SECONDS = 4 * 3_600
Figures = dict[str, float]


@contextlib.contextmanager
def single_node(program: pathlib.Path, folder: pathlib.Path, compact_after: str) -> Iterator[SingleNode]:
    with SingleNode(program, folder / "data", "--store", folder / "store", *FLAGS, "--compact-after", compact_after) as node:
        node.until_ready()
        yield node


def until_merged(node: Server, times: int) -> float:
    """Returns the CPU time of the node once it has finished the day so many times."""
    node.until("the day is merged", lambda: node.log.count("compacted a day") >= times, TIMEOUT_SECONDS)
    return cpu_seconds(node.pid)


def site(rank: int) -> str:
    return f"site-{rank}.bench.example"


def ask(coordinator: Server, **query: object) -> list[list[int]]:
    day = {"from": str(DAY), "to": str(DAY + datetime.timedelta(days=1))}
    answer = json.loads(fetch(coordinator.port, "/v1/query", json.dumps(day | query)) or "{}")
    if not answer.get("facts", {}).get("complete"):
        sys.exit(f"the answer is not complete: {answer}")
    return list(answer["rows"])


def peak_mib(node: Server) -> float:
    return proc_number(f"{node.pid}/status", "VmHWM") / 1024


def store_day(program: pathlib.Path, generator: pathlib.Path, folder: pathlib.Path, events: int) -> Figures:
    with single_node(program, folder, "2years") as node:
        load = ["--stories", "--sites", 3_000, "--day", DAY, "--rate", events // 10, "--for", "10s", "--retry-for", "1h", "--late", 0]
        command = [generator, "loadgen", "--node", f"http://{node.grpc}", *load, "--run", "bench"]
        subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)
        node.until("all events are committed", lambda: node.metric("unflushed_buckets") == 0, TIMEOUT_SECONDS)
        figures = {"until committed, CPU µs an event": cpu_seconds(node.pid) * 1e6 / events, "until committed, peak MiB": peak_mib(node)}
    with single_node(program, folder, "1s") as node:
        merge = until_merged(node, 1)
        figures |= {"merge, CPU µs an event": merge * 1e6 / events, "merge, peak MiB": peak_mib(node)}
        fetch(node.port, "/v1/events", json.dumps({"site": site(2_000), "url": "/late", "time": f"{DAY}T12:00:00Z"}))
        figures["a late event, % of the merge's CPU"] = 100 * (until_merged(node, 2) - merge) / merge
        figures["counted events, without marks of visits"] = ask(node, site="*", measures=["count()"])[0][0]
    return figures


def query_day(program: pathlib.Path, folder: pathlib.Path, nodes: int) -> Figures:
    figures = {}
    with cluster.start([program] * nodes, coordinator_flags=["--query-timeout", "5min"], store=folder / "store") as members:
        for name, rank in SITES.items():
            for field in ["url", "country"]:
                before = members.read_bytes()
                ask(members.coordinator, site=site(rank), groupBy=[field], measures=["views", "visitors"])
                figures[f"{name} by {field}, KB that {nodes} read"] = (members.read_bytes() - before) / 1e3
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", nargs="+", type=pathlib.Path, help="the first one also makes the events")
    parser.add_argument("--events", type=positive, default=10_000_000)
    arguments = parser.parse_args()
    columns = []
    for program in arguments.programs:
        with tempfile.TemporaryDirectory(prefix="tidemark-bench-") as temporary:
            folder = pathlib.Path(temporary)
            figures = store_day(program, arguments.programs[0], folder, arguments.events)
            measure.report(f"{program}: {figures}")
            columns.append(figures | query_day(program, folder, 1) | query_day(program, folder, 3))
    rows = [[name, *(measure.number(column[name]) for column in columns)] for name in columns[0]]
    measure.print_table(f"{arguments.events:,} events on {measure.machine()}", ["", *map(str, arguments.programs)], rows)


if __name__ == "__main__":
    main()
