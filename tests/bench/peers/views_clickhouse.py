"""The main cards of the dashboard's views as SQL, over one table of ClickHouse. They lack the comparison with the usual."""

import itertools
import pathlib
import time
from collections.abc import Iterator

import pyarrow as pa
from chdb import session

from bench.peers import clickhouse, events

FEW = "LowCardinality(String)"
COLUMNS = f"""{clickhouse.COLUMNS}, title String, published_at String, author {FEW}, section {FEW}, source {FEW}, channel {FEW},
previous_url String, visit_start UInt32, visit_view UInt32, visit_story String, visit_entry String, visit_source {FEW}, reader {FEW}"""
DAYS_PER_INSERT = 15


def traffic(where: str = "true") -> list[str]:
    views = f"FROM events WHERE kind = 'view' AND {where}"
    top = f"SELECT url {views} GROUP BY url ORDER BY count() DESC LIMIT 10"
    return [
        *figures(views, "source", "section", "country", "device"),
        f"SELECT url, any(title), any(author), count(), uniq(visitor), sum(engaged_ms) {views} AND url IN ({top}) GROUP BY url",
    ]


def largest_page() -> list[str]:
    url = events.url_name(0)
    return [
        *figures(f"FROM events WHERE kind = 'view' AND url = '{url}'", "source", "previous_url", "country", "device"),
        f"SELECT url, count() FROM events WHERE previous_url = '{url}' GROUP BY 1 ORDER BY 2 DESC LIMIT 8",
    ]


def figures(views: str, *cards: str) -> list[str]:
    return [
        f"SELECT count(), uniq(visitor), sum(engaged_ms), sum(visit_start) {views}",
        f"SELECT toDate(time), count() {views} GROUP BY 1",
        *(f"SELECT {card}, count() {views} GROUP BY 1 ORDER BY 2 DESC LIMIT 8" for card in cards),
    ]


def authors() -> list[str]:
    return ["SELECT author, count(), uniq(visitor), sum(engaged_ms), uniqExact(url) FROM events WHERE kind = 'view' GROUP BY 1"]


def goals(days: int) -> list[str]:
    recent = f"FROM events WHERE toDate(time) > today() - {days}"
    won, views = f"{recent} AND kind = 'subscribe'", f"{recent} AND kind = 'view'"
    top = f"SELECT visit_story {won} GROUP BY 1 ORDER BY count() DESC LIMIT 20"
    bylines = f"SELECT url, any(author) AS author {views} AND url IN (SELECT visit_story {won}) GROUP BY url"
    return [
        f"SELECT count(), uniq(visitor) {won}",
        f"SELECT toDate(time), count() {won} GROUP BY 1",
        f"SELECT visit_source, uniq(visitor), uniqIf(visitor, kind = 'subscribe') {recent} GROUP BY ROLLUP(visit_source)",
        f"SELECT url, any(title), uniq(visitor) {views} AND url IN ({top}) GROUP BY url",
        f"SELECT author, count(), uniq(visitor) FROM (SELECT visit_story url, visitor {won}) w JOIN ({bylines}) b USING url GROUP BY 1",
        f"SELECT author, uniq(visitor) {views} GROUP BY 1",
    ]


def cpu_of_views(days: Iterator[pa.RecordBatch], folder: pathlib.Path, views: list[list[str]]) -> list[float]:
    """Stores the days, and returns the CPU-seconds of each list of queries."""
    database = session.Session(str(folder / "clickhouse"))
    database.query("CREATE DATABASE year")
    database.query("USE year")
    layout = "ENGINE = MergeTree PARTITION BY toYYYYMM(time) ORDER BY (site, toDate(time), kind, url)"
    database.query(f"CREATE TABLE events ({COLUMNS}) {layout}")
    while batches := list(itertools.islice(days, DAYS_PER_INSERT)):
        with pa.ipc.new_file(folder / "days.arrow", batches[0].schema) as file:
            file.write_table(pa.Table.from_batches(batches))
        database.query(f"INSERT INTO events SELECT * FROM file('{folder}/days.arrow', Arrow, '{COLUMNS}')")
    database.query("OPTIMIZE TABLE events FINAL")
    seconds = []
    for queries in views:
        before = time.process_time()
        for query in queries:
            database.query(query)
        seconds.append(time.process_time() - before)
    database.close()
    return seconds
