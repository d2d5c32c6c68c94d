"""ClickHouse: a table of events, optionally with four materialised views that answer the questions."""

import json
import pathlib
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import pyarrow as pa
from chdb import session

from bench.peers import events
from bench.peers.questions import STEP_SECONDS, Answer, Question, row_of, sql

COLUMNS = """time DateTime64(3), site LowCardinality(String), url String, kind LowCardinality(String), visitor UInt64,
referrer LowCardinality(String), country LowCardinality(String), device LowCardinality(String), engaged_ms UInt32, load_ms UInt32"""

# Keys and measures of each view. A view has only the measures that its questions need, because each further one makes inserts slower.
VIEWS = "sumSimpleState(1) AS views"
VISITORS = "uniqCombinedState(14)(visitor) AS visitors"
ROLLUPS = {
    "sites": ("site, step", f"{VIEWS}, {VISITORS}, quantileTDigestState(0.95)(load_ms) AS load_ms"),
    "site_urls": ("site, step, url", f"{VIEWS}, {VISITORS}"),
    "urls": ("site, url, step", f"{VIEWS}, {VISITORS}"),
    "referrers": ("site, country, step, referrer", VIEWS),
}

STEP = "intDiv(toUnixTimestamp(time), {seconds}) * {seconds}"
OF_EVENTS = {
    "time": STEP,
    "since": "time >= toDateTime({seconds})",
    "views": "count()",
    "visitors": "uniq(visitor)",
    "load_ms.p95": "quantileTDigest(0.95)(load_ms)",
}
OF_ROLLUPS = {
    "time": "step",
    "views": "sum(views)",
    "visitors": "uniqCombinedMerge(14)(visitors)",
    "load_ms.p95": "quantileTDigestMerge(0.95)(load_ms)",
}
# Standard errors: 1/sqrt(65536) for the sample of `uniq`, 1.04/sqrt(2^14) for the registers of `uniqCombined(14)`.
VISITOR_ERROR, ROLLUP_VISITOR_ERROR = 0.004, 0.0082
LOAD_MS_ERROR = 0.01

# Merges are finished when none has run for this long.
QUIET_SECONDS = 3


def convert(file: pathlib.Path, folder: pathlib.Path) -> None:
    """Runs `write_batches` in a process of its own, because each process can open only one database of ClickHouse."""
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        pool.submit(write_batches, file, folder).result()


def write_batches(file: pathlib.Path, folder: pathlib.Path) -> None:
    """Writes the events in ClickHouse's own format, one file per batch."""
    database = session.Session()
    for number, batch in enumerate(events.read(file).to_batches()):
        arrow = folder / "batch.arrow"
        # With dictionaries, each small batch would carry the URLs of all batches.
        schema = pa.schema(field.with_type(pa.string()) if pa.types.is_dictionary(field.type) else field for field in batch.schema)
        with pa.ipc.new_file(arrow, schema) as output:
            output.write_batch(batch.cast(schema))
        native = folder / f"{number:04}.native"
        database.query(f"INSERT INTO FUNCTION file('{native}', Native, '{COLUMNS}') SELECT * FROM file('{arrow}', Arrow, '{COLUMNS}')")
        arrow.unlink()
    database.close()


class ClickHouse:
    def __init__(self, batches: pathlib.Path, folder: pathlib.Path, with_rollups: bool) -> None:
        self.batches = sorted(batches.glob("*.native"))
        self.with_rollups = with_rollups
        self.database = session.Session(str(folder))
        self.database.query("CREATE DATABASE peers")
        self.database.query("USE peers")
        self.database.query(f"CREATE TABLE events ({COLUMNS}) ENGINE = MergeTree ORDER BY (site, toStartOfHour(time), url)")
        for name, (keys, measures) in ROLLUPS.items() if with_rollups else ():
            columns = keys.replace("step", f"{STEP.format(seconds=STEP_SECONDS)} AS step")
            self.database.query(
                f"CREATE MATERIALIZED VIEW {name} ENGINE = AggregatingMergeTree ORDER BY ({keys}) "
                f"AS SELECT {columns}, {measures} FROM events GROUP BY {keys}"
            )

    def receive(self) -> None:
        for batch in self.batches:
            self.insert(batch)

    def insert(self, batch: pathlib.Path) -> None:
        self.database.query(f"INSERT INTO events SELECT * FROM file('{batch}', Native, '{COLUMNS}')")

    def settle(self) -> None:
        quiet_since = time.monotonic()
        while time.monotonic() - quiet_since < QUIET_SECONDS:
            time.sleep(0.2)
            if self.number("SELECT count() FROM system.merges"):
                quiet_since = time.monotonic()

    def ask(self, question: Question) -> Answer:
        if self.with_rollups:
            query, visitor_error = sql(question, question.rollup, OF_ROLLUPS), ROLLUP_VISITOR_ERROR
        else:
            query, visitor_error = sql(question, "events", OF_EVENTS), VISITOR_ERROR
        begin = time.perf_counter()
        reply = self.database.query(query, "JSONCompact").bytes()
        seconds = time.perf_counter() - begin
        rows = [row_of(question, row) for row in json.loads(reply)["data"]]
        return Answer(rows, {"visitors": visitor_error, "load_ms.p95": LOAD_MS_ERROR}, seconds)

    def disk_bytes(self) -> int:
        return self.number("SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND database = 'peers'")

    def number(self, query: str) -> int:
        return int(self.database.query(query, "TabSeparated").bytes())

    def close(self) -> None:
        self.database.close()


class PacedClickHouse(ClickHouse):
    def receive(self) -> None:
        for batch in events.paced(self.batches, time.monotonic()):
            self.insert(batch)
