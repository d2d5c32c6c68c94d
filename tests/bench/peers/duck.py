"""DuckDB: one table in a file, filled from Arrow batches."""

import pathlib
import time

import duckdb
import pyarrow as pa

from bench.peers import events
from bench.peers.questions import Answer, Question, row_of, sql

# Visitors are counted exactly: `approx_count_distinct` has errors of several percent.
EXPRESSIONS = {
    "time": "epoch_ms(time) // ({seconds} * 1000) * {seconds}",
    "since": "time >= epoch_ms({seconds}000)",
    "views": "count(*)",
    "visitors": "count(DISTINCT visitor)",
    "load_ms.p95": "quantile_disc(load_ms, 0.95)",
}
TABLE = """CREATE TABLE events (time TIMESTAMP, site VARCHAR, url VARCHAR, kind VARCHAR, visitor UBIGINT, referrer VARCHAR,
country VARCHAR, device VARCHAR, engaged_ms UINTEGER, load_ms UINTEGER)"""


class DuckDb:
    def __init__(self, file: pathlib.Path, folder: pathlib.Path) -> None:
        self.batches = events.read(file).to_batches()
        self.file = folder / "events.duckdb"
        self.connection = duckdb.connect(str(self.file))
        # A progress bar would disturb the output.
        self.connection.execute("SET enable_progress_bar = false")
        self.connection.execute(TABLE)

    def receive(self) -> None:
        for batch in self.batches:
            self.connection.register("batch", pa.Table.from_batches([batch]))
            self.connection.execute("INSERT INTO events SELECT * FROM batch")
        self.connection.unregister("batch")

    def settle(self) -> None:
        self.connection.execute("CHECKPOINT")

    def ask(self, question: Question) -> Answer:
        query = sql(question, "events", EXPRESSIONS)
        begin = time.perf_counter()
        rows = self.connection.execute(query).fetchall()
        seconds = time.perf_counter() - begin
        return Answer([row_of(question, row) for row in rows], {}, seconds)

    def disk_bytes(self) -> int:
        return self.file.stat().st_size

    def close(self) -> None:
        self.connection.close()
