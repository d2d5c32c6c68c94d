#!/usr/bin/env python3
"""make.py FORMAT PROGRAM: lets a released program write FORMAT.tar.gz, and computes the answers in FORMAT.json from the sent events."""

import collections
import datetime as dt
import json
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1]))
from nodes import ENVIRONMENT, SingleNode, fetch  # noqa: E402

FORMAT, PROGRAM = int(sys.argv[1]), Path(sys.argv[2]).resolve()
WORK = tempfile.TemporaryDirectory()
DATA, CONFIG = Path(WORK.name, "node"), Path(WORK.name, "node.toml")
SHOP, YORK, SMALL = "shop.example", "york.example", "small.example"
ZONES = {SHOP: ZoneInfo("UTC"), YORK: ZoneInfo("America/New_York"), SMALL: ZoneInfo("UTC")}
# The clocks of New York changed on 1 November.
EXPIRED, THINNED, REBUILT, COMPACTED, COMMITTED = ["2026-11-01", "2026-11-02"], "2026-12-08", "2026-12-10", "2026-12-12", "2026-12-21"
MEASURES = ["views", "shares", "visitors", "likes", "price.count", "price.max"]
events: list[dict[str, Any]] = []


def midnight(day: str, zone: dt.tzinfo = dt.UTC) -> dt.datetime:
    return dt.datetime.fromisoformat(day).replace(tzinfo=zone)


def day_after(day: str) -> str:
    return f"{midnight(day) + dt.timedelta(days=1):%F}"


def send(node: SingleNode, day: str, is_late: bool = False) -> None:
    """Posts events before and after the midnight of New York. Only the visitors of the shop return on other days."""
    for hour in [18] if is_late else [3, 18]:
        start = midnight(day) + dt.timedelta(hours=hour)
        batch: list[dict[str, Any]] = []
        for site, count in ((SHOP, 31), (YORK, 17), (SMALL, 7)):
            for n in range(len(events), len(events) + count):
                event: dict[str, Any] = {"site": site, "url": f"/page/{n % 4}", "kind": "view" if n % 7 else "share"}
                event["time"] = start + dt.timedelta(seconds=n * 7 % 300)
                event["visitor"] = f"{n % 9} {is_late} {'' if site == SHOP else start}"
                event["dimensions"] = {"country": ["de", "us", "日本"][n % 3], **({"plan": "paid"} if n % 5 else {})}
                event["values"] = {"likes": n % 6, **({"price": 100 + n} if n % 2 else {})}
                batch.append(event)
        events.extend(event | {"late": is_late} for event in batch)
        sealed = start + (dt.timedelta(days=1) if is_late else dt.timedelta(minutes=5))
        body = json.dumps(batch, default=dt.datetime.isoformat)
        url = f"http://{node.address}/v1/events?sealedAt={int(sealed.timestamp()) * 1000}"
        with urllib.request.urlopen(urllib.request.Request(url, body.encode(), {"Idempotency-Key": f"post-{len(events)}"})) as reply:
            assert json.load(reply)["accepted"] == len(batch)


def start_node(compact_after: str = "20years") -> SingleNode:
    node = SingleNode(PROGRAM, DATA, "--config", CONFIG, "--accept-late", "20years", "--settle", "1s", "--compact-after", compact_after)
    node.until_ready()
    return node


def until_committed(node: SingleNode) -> None:
    def is_journal_empty() -> bool:
        lines = (fetch(int(node.grpc.split(":")[1]), "/metrics") or "").splitlines()
        return any(line.startswith("tidemark_journal_blocks{") and line.endswith(" 0") for line in lines)

    node.until("the journal has blocks", lambda: not is_journal_empty())
    node.until("all blocks are committed", is_journal_empty)


def is_compacted(day: str) -> bool:
    records = b"".join(path.read_bytes() for path in DATA.glob("history/replacements/" + "[0-9]" * 8))
    return f"{'rollup/1d' if FORMAT == 2 else 'days'}/{day}/".encode() in records


def run(*arguments: str) -> None:
    subprocess.run([PROGRAM, *arguments, "--config", CONFIG, "--data", DATA], env=ENVIRONMENT, check=True)


def retention_since(day: str) -> str:
    return f"{(dt.datetime.now(dt.UTC) - midnight(day)) // dt.timedelta(hours=1) - 1}h"


def write_store() -> None:
    CONFIG.write_text((HERE / "node.toml").read_text() + (f'[sites."{SMALL}"]\nold_events = "totals"\n' if FORMAT > 2 else ""))
    compacted = [*EXPIRED, THINNED, REBUILT, COMPACTED]
    with start_node() as node:
        for day in compacted:
            send(node, day)
        until_committed(node)
        assert node.stop() == 0
    with start_node(compact_after="3s") as node:
        node.until("the days are compacted", lambda: all(map(is_compacted, compacted)))
        assert node.stop() == 0
    for site, day in (("*", THINNED), (SHOP, REBUILT)):
        run("rebuild", "--site", site, "--from", day, "--to", day_after(day))
    run("retain", "--delete", "--keep-raw", retention_since("2026-12-04"), "--keep-five-minutes", retention_since(day_after(THINNED)))
    with start_node() as node:
        send(node, COMMITTED)
        until_committed(node)
        for day in (EXPIRED[0], COMPACTED, COMMITTED):
            send(node, day, is_late=True)
        until_committed(node)
        assert node.stop() == 0
    with tarfile.open(HERE / f"{FORMAT}.tar.gz", "w:gz") as archive:
        archive.add(DATA / "history", "history", filter=lambda file: file.replace(uid=0, gid=0, uname="", gname="", deep=False))


def question(site: str, first: str, last: str, granularity: str, *fields: str) -> dict[str, Any]:
    zone = ZONES[site]
    start, end = midnight(first, zone), midnight(day_after(last), zone)
    selected = [event for event in events if event["site"] == site and start <= event["time"] < end]
    groups = collections.defaultdict(list)
    for event in selected:
        time = event["time"].astimezone(zone).replace(second=0)
        step = time.replace(hour=0, minute=0) if granularity == "1d" else time.replace(minute=time.minute // 5 * 5)
        values = {"url": event["url"], **event["dimensions"]}
        groups[(step.isoformat().replace("+00:00", "Z"), *(values.get(field, "") for field in fields))].append(event)
    rows = []
    for key, group in groups.items():
        kinds = [event["kind"] for event in group]
        prices = [event["values"]["price"] for event in group if "price" in event["values"]]
        visitors, likes = len({event["visitor"] for event in group}), sum(event["values"]["likes"] for event in group)
        rows.append([*key, kinds.count("view"), kinds.count("share"), visitors, likes, len(prices), max(prices, default=None)])
    rows.sort(key=lambda row: (row[0], -row[1 + len(fields)], row[1 : 1 + len(fields)]))
    measures = MEASURES
    if site == SMALL:  # Totals have no distributions.
        measures, rows = MEASURES[:-2], [row[:-2] for row in rows]
    query = {"site": site, "from": first, "to": day_after(last), "granularity": granularity, "groupBy": fields, "measures": measures}
    return {"query": query, "late": sum(event["late"] for event in selected), "rows": rows}


write_store()
questions = [
    *(question(site, "2026-10-30", COMMITTED, "1d") for site in ZONES),
    question(SHOP, "2026-10-30", COMMITTED, "1d", "url"),
    question(SHOP, EXPIRED[0], THINNED, "1d", "country", "plan"),
    question(YORK, "2026-10-31", EXPIRED[1], "1d", "country"),
    question(SMALL, EXPIRED[1], EXPIRED[1], "1d", "url"),
    # Days of rows lose their steps of five minutes.
    question(SHOP, REBUILT if FORMAT <= 3 else EXPIRED[0], COMMITTED, "5m", "plan"),
]
(HERE / f"{FORMAT}.json").write_text("[\n" + ",\n".join(json.dumps(one, ensure_ascii=False) for one in questions) + "\n]\n")
