"""Measures a node beside the catalog of two years at 20,000 events a second. Only the records exist: the files would take terabytes."""

import argparse
import datetime
import itertools
import json
import math
import pathlib
import struct
import sys
import tempfile
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench import measure
from bench.peers import environment
from nodes import SingleNode, fetch

SITES, DAYS, RAW_DAYS, BUCKETS = 3_000, 730, 30, 288
DAY_EVENTS = 20_000 * 86_400
# These are the sizes that nodes with the default budget write.
TABLES_PER_BUCKET, DAY_PART_EVENTS, MONTH_PART_EVENTS, SITES_PER_PART = 40, 1_500_000, 6_000_000, 16
IDLE_SECONDS = 60


def site(rank: int) -> str:
    return f"site-{rank}.bench.example"


def divide_sites(most_events: int) -> Iterator[tuple[list[int], float]]:
    """Yields the ranks and events of the sites that share parts. Their sizes are those of `loadgen --stories`."""
    ranks, events = [], 0.0
    for rank in range(SITES):
        ranks.append(rank)
        events += DAY_EVENTS * math.log((rank + 2) / (rank + 1), SITES + 1)
        if events >= most_events / 2 or len(ranks) == SITES_PER_PART or rank == SITES - 1:
            yield ranks, events
            ranks, events = [], 0.0


def make_replacement(age: int) -> bytes:
    from tidemark.v1 import history_pb2
    from xxhash import xxh3_64_intdigest

    def entry(path: str, events: float) -> dict:
        checksum = xxh3_64_intdigest(path.encode())
        return {"path": path, "rows": int(events), "size_bytes": int(20 * events), "checksum": checksum, "footer_bytes": 9_999}

    start = (int(time.time()) // 86_400 - age) * 86_400
    date, is_raw = datetime.datetime.fromtimestamp(start, datetime.UTC).date(), age <= RAW_DAYS
    message = history_pb2.Replacement(shard_count=64, writer="n0", attempt=age, committed_at_ms=start * 1_000, reason="compaction")
    day = message.days.add(day_start_s=start, format=7, coverage=entry(f"coverage/{date}/{age:016x}", BUCKETS))
    for at in range(BUCKETS):
        bucket = day.buckets.add(bucket_start_s=start + 300 * at, through=TABLES_PER_BUCKET)
        for number in range(TABLES_PER_BUCKET if is_raw else 0):
            path = f"raw/{date}/{at // 12:02}-{at % 12 * 5:02}/n0-{number:016x}.parquet"
            day.five_minutes.append(bucket.raw.add(**entry(path, DAY_EVENTS / BUCKETS / TABLES_PER_BUCKET), table_blocks=1))
    folder, most_events = ("days", DAY_PART_EVENTS) if is_raw else ("months", MONTH_PART_EVENTS)
    for ranks, events in divide_sites(most_events):
        count = math.ceil(events / most_events)
        for first, end in itertools.pairwise(start + BUCKETS * at // count * 300 for at in range(count + 1)):
            part = day.cold.add(**entry(f"{folder}/{date}/n0-{age:016x}-{len(day.cold)}.cold", events / count))
            part.first_bucket_s, part.last_bucket_s, part.expires_with_day_s = first, end - 300, start if is_raw else 0
            part.site_hashes.extend(xxh3_64_intdigest(site(rank).encode()) for rank in ranks)
    body = message.SerializeToString()
    return b"TMRK" + struct.pack("<BBIQ", 2, 2, len(body), xxh3_64_intdigest(body)) + body


def plan_year(node: SingleNode, rank: int) -> dict:
    """Returns the step that selects the files. The later ones fail."""
    reply = fetch(node.port, "/v1/explain", json.dumps({"site": site(rank), "from": "-365d"}))
    return next(step for step in json.loads(reply or "{}")["plan"] if step["name"] == "select files")


def measure_node(program: pathlib.Path, data: pathlib.Path) -> dict[str, float]:
    with SingleNode(program, data, "--id", "n0", "--shards", 64) as node:
        node.until_ready()
        node.stop()
    records = data / "history" / "replacements"
    records.mkdir(exist_ok=True)
    size = sum((records / f"{DAYS + 1 - age:08}").write_bytes(make_replacement(age)) for age in range(1, DAYS + 1))
    figures, started = {"records, MB": size / 1e6}, time.monotonic()
    with SingleNode(program, data, "--id", "n0", "--shards", 64, "--query-timeout", "2min") as node:
        node.until("the catalog is loaded", lambda: '"complete":true' in (fetch(node.port, "/v1/query?site=*&from=today") or ""))
        figures |= {"start, s": time.monotonic() - started, "start, CPU s": measure.cpu_seconds(node.pid)}
        # Retention runs at the start.
        time.sleep(IDLE_SECONDS / 2)
        before = measure.cpu_seconds(node.pid)
        time.sleep(IDLE_SECONDS)
        figures["idle, % of a core"] = 100 * (measure.cpu_seconds(node.pid) - before) / IDLE_SECONDS
        figures["memory, MiB"] = measure.memory_bytes(node.pid) / (1 << 20)
        figures["peak memory, MiB"] = measure.proc_number(f"{node.pid}/status", "VmHWM") / 1024
        for name, rank in {"a small site": 2_000, "the largest site": 0}.items():
            step = plan_year(node, rank)
            figures |= {f"a year of {name}, parts": step["counts"]["files"], f"a year of {name}, ms to plan": step["timeUs"] / 1e3}
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=environment.program)
    program = parser.parse_args().program
    environment.enter(__file__)
    with tempfile.TemporaryDirectory(prefix="tidemark-bench-") as folder:
        figures = measure_node(program, pathlib.Path(folder))
    measure.print_table(measure.machine(), ["", str(program)], [[name, measure.number(value)] for name, value in figures.items()])


if __name__ == "__main__":
    main()
