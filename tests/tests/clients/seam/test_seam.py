"""Runs the views of docs/live-sql.md in DuckDB and ClickHouse at random moments, while events arrive, commit and are compacted.

    TIDEMARK_PROGRAM=target/debug/tidemark python test_seam.py [SECONDS]

Two nodes and a coordinator run with TLS and tokens. Each URL gets one batch with a known number of events, so a doubled or lost one shows.
"""

import contextlib
import json
import os
import random
import re
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import duckdb
import duckdb_extensions
from chdb.session import Session

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))

from nodes import TIMEOUT, Process, free_port, until

PAGE = Path(__file__).resolve().parents[4] / "docs" / "live-sql.md"
PROGRAM = os.environ.get("TIDEMARK_PROGRAM", "tidemark")
SITE = "example.com"
# Events of a URL. Marks of visits and other kinds are events, but no views.
KINDS = ["view", "view", "view", "engage", "view_continued"]
# Ages in seconds: current, committed within seconds, and of a day that is compacted after each commit.
AGES = [0, 0, 0, 400, 1_500, 86_400, 90_000]

Rows = list[Any]


class Cluster:
    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        self.folder = folder
        self.store = folder / "history"
        self.token = self.make_token("*", "ingest,query,events")
        self.other_site_token = self.make_token("other.example", "query,events")
        self.query_token = self.make_token("*", "query")
        *nodes, coordinator = (f"127.0.0.1:{free_port()}" for _ in range(3))
        self.url = f"https://{coordinator}"
        certificates = [PROGRAM, "certs", "--ca", str(folder / "ca"), "--out", str(folder / "tls"), "--name", "127.0.0.1"]
        subprocess.run(certificates, check=True, capture_output=True)
        self.ca = str(folder / "tls" / "ca.crt")
        self.tls = ssl.create_default_context(cafile=self.ca)
        shared = ["--seeds", ",".join(nodes), "--shards", "8", "--query-timeout", "20s"]
        shared += ["--tls", str(folder / "tls"), "--tokens", str(folder / "tokens")]
        storage = ["--store", str(self.store), "--tables", "rows,raw", "--settle", "1s", "--compact-after", "1s"]
        commands = [["node", "--listen", node, "--data", str(folder / f"n{at}"), *storage] for at, node in enumerate(nodes)]
        for command in [*commands, ["coordinator", "--http", coordinator]]:
            stack.enter_context(Process([PROGRAM, *command, *shared, "--log", "warn"], stderr=sys.stderr))
        until("answers are complete", lambda: self.status("/v1/receipts?site=*&format=arrow", self.token) == 200)
        until("the tables exist", lambda: self.versions("raw") > 0)

    def make_token(self, site: str, scopes: str) -> str:
        command = [PROGRAM, "token", "make", "--tokens", str(self.folder / "tokens"), "--site", site, "--scope", scopes]
        return re.search(r"tmk_\S+", subprocess.run(command, check=True, capture_output=True, text=True).stdout)[0]

    def open(self, path: str, token: str, body: bytes | None = None, method: str | None = None) -> bytes:
        request = urllib.request.Request(self.url + path, body, {"Authorization": f"Bearer {token}"}, method=method)
        with urllib.request.urlopen(request, timeout=TIMEOUT, context=self.tls) as response:
            return response.read()

    def status(self, path: str, token: str, method: str = "GET") -> int | None:
        try:
            self.open(path, token, method=method)
        except OSError as error:
            return error.code if isinstance(error, urllib.error.HTTPError) else None
        return 200

    def versions(self, table: str) -> int:
        return len(list((self.store / table / "_delta_log").glob("*.json")))

    def compactions(self) -> int:
        return len(list((self.store / "replacements").glob("*")))


def send(cluster: Cluster, acknowledged: list[str], stop: threading.Event) -> None:
    """Posts events until it is stopped. Late ones come in bursts, because they are committed after a pause."""
    chance = random.Random()
    while not stop.wait(chance.random() / 10):
        age = chance.choice(AGES) if time.monotonic() % 4 < 2 else 0
        url = f"/{'late' if age else 'now'}/{len(acknowledged)}"
        common = {"site": SITE, "url": url, "time": int((time.time() - age) * 1000), "dimensions": {"country": "DE", "plan": "gold"}}
        events = [
            {**common, "kind": kind, "visitor": f"v{at}", "values": {"load_ms": at}, "properties": {"at": at}}
            for at, kind in enumerate(KINDS)
        ]
        reply = json.loads(cluster.open("/v1/events", cluster.token, json.dumps(events).encode()))
        assert reply["accepted"] == len(KINDS), reply
        acknowledged.append(url)


def documented(heading: str, block: int, cluster: Cluster) -> list[str]:
    """Returns the statements of a block of SQL, with the address, the folder and the token of the cluster."""
    sql = PAGE.read_text().split(f"## {heading}\n")[1].split("```sql\n")[1 + block].split("```")[0]
    header = re.search(r"`(ArrowStream, headers.*?)`", PAGE.read_text())[1]
    sql = re.sub(r"(?m)^--.*$", "", sql).replace("ArrowStream", header).replace("tmk_...", cluster.token)
    sql = re.sub(r"'(/srv/tidemark/)?history/", f"'{cluster.store}/", sql)
    sql = re.sub(r"https?://127.0.0.1:8100", cluster.url, sql).replace("/etc/tidemark/tls/ca.crt", cluster.ca)
    return [statement for statement in sql.split(";") if statement.strip()]


class DuckDb:
    name = "DuckDB"
    behind = "SELECT len(getvariable('behind'))"

    def __init__(self, cluster: Cluster) -> None:
        self.connection = duckdb.connect(config={"autoinstall_known_extensions": False})
        for extension in ("delta", "httpfs"):
            duckdb_extensions.import_extension(extension, con=self.connection)
        for statement in documented("With a token", 0, cluster):
            self.connection.execute(statement)
        self.cut = f"FROM read_parquet('{cluster.url}/v1/events?site=%2A&limit=1&format=parquet')"

    def run(self, sql: str) -> Rows:
        return self.connection.sql(f"SELECT COLUMNS(*)::VARCHAR FROM ({sql})").fetchall() if is_select(sql) else self.execute(sql)

    def execute(self, sql: str) -> Rows:
        self.connection.execute(sql)
        return []


class ClickHouse:
    name = "ClickHouse"
    behind = "SELECT length(behind) FROM plan"

    def __init__(self, cluster: Cluster) -> None:
        config = cluster.folder / "clickhouse.xml"
        config.write_text(f"<clickhouse><openSSL><client><caConfig>{cluster.ca}</caConfig></client></openSSL></clickhouse>")
        self.session = Session(f":memory:?config-file={config}")
        header = f"headers('Authorization' = 'Bearer {cluster.token}')"
        self.cut = f"SELECT * FROM url('{cluster.url}/v1/events?site=%2A&limit=1&format=arrow', ArrowStream, {header})"

    def run(self, sql: str) -> Rows:
        return [json.loads(line) for line in str(self.session.query(sql, "JSONCompactStringsEachRow")).splitlines()]


def is_select(sql: str) -> bool:
    return sql.lstrip().startswith(("SELECT", "FROM"))


def read(engine: DuckDb | ClickHouse, cluster: Cluster, acknowledged: list[str]) -> bool:
    """Makes the views with pauses between the statements, and checks them. Returns true if the table lacked earlier events."""
    before_views = acknowledged[:]
    for statement in documented(f"In {engine.name}", 0, cluster):
        engine.run(statement)
        time.sleep(random.choice([0] * 9 + [random.random()]))
    for sql, expected in [
        ("SELECT url, count(*), count(DISTINCT visitor) FROM events GROUP BY url", len(KINDS)),
        ("SELECT url, sum(views) FROM totals GROUP BY url", KINDS.count("view")),
    ]:
        wanted = {*before_views, *(url for url in acknowledged[:] if url.startswith("/now"))}
        counts = {url: {int(number) for number in numbers} for url, *numbers in engine.run(sql)}
        wrong = {url: counts.get(url) for url in wanted | counts.keys() if counts.get(url) != {expected}}
        assert not wrong, f"{engine.name}: {sql}: expected {expected} of each URL, got {wrong}"
    return int(engine.run(engine.behind)[0][0]) > 0


def check_refusals(cluster: Cluster, engines: list[DuckDb | ClickHouse]) -> None:
    for engine in engines:
        try:
            engine.run(engine.cut)
        except (duckdb.Error, RuntimeError) as error:
            assert "400" in str(error), error
        else:
            raise AssertionError(f"{engine.name} has accepted a cut answer")
    for method in ("GET", "HEAD"):
        for route in ("query", "events", "receipts"):
            path = f"/v1/{route}?site={SITE}&format=parquet"
            statuses = [cluster.status(path, token, method) for token in ("", cluster.other_site_token, cluster.query_token)]
            assert statuses == [401, 403, 403 if route == "events" else 200], (method, route, statuses)


def check_columns(duck: DuckDb, cluster: Cluster) -> None:
    """Checks that the coordinator gives each committed event as the table has it."""
    fetched = f"SELECT * EXCLUDE (id) FROM read_parquet('{cluster.url}/v1/events?site=%2A&from=-3d&format=parquet')"
    stored = f"FROM delta_scan('{cluster.store}/raw')"
    assert int(duck.run(f"SELECT count(more) {stored}")[0][0]) > 0
    assert not duck.run(f"{stored} EXCEPT ALL {fetched}")


def main() -> None:
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 15
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # ClickHouse reads only files below its working folder.
        stack.enter_context(contextlib.chdir(folder))
        cluster = Cluster(folder, stack)
        duck = DuckDb(cluster)
        engines: list[DuckDb | ClickHouse] = [duck, ClickHouse(cluster)]
        acknowledged: list[str] = []
        for engine in engines:
            assert not read(engine, cluster, acknowledged), "an empty cluster has nothing more than its table"
        stop = threading.Event()
        sender = stack.enter_context(ThreadPoolExecutor(1)).submit(send, cluster, acknowledged, stop)
        stack.callback(stop.set)
        start = time.monotonic()
        were_behind: dict[str, list[bool]] = {engine.name: [] for engine in engines}
        while (
            time.monotonic() < start + seconds
            or not all(any(readings) for readings in were_behind.values())
            or min(cluster.compactions(), cluster.versions("raw") - 1) < 2
        ):
            assert time.monotonic() < start + seconds + TIMEOUT and not sender.done(), (sender.done() and sender.result(), were_behind)
            for engine in engines:
                were_behind[engine.name].append(read(engine, cluster, acknowledged))
        stop.set()
        sender.result()
        for engine in engines:
            for example in documented("In DuckDB", 1, cluster):
                assert len(engine.run(example)) == 10, example
        check_columns(duck, cluster)
        check_refusals(cluster, engines)
        for name, readings in were_behind.items():
            print(f"{name}: {len(readings)} readings, {sum(readings)} of them with late events that the table lacked")
        print(f"{len(acknowledged) * len(KINDS)} events, {cluster.versions('raw')} versions, {cluster.compactions()} compactions")


if __name__ == "__main__":
    main()
