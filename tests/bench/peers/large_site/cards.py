"""The main cards of the screens in ClickHouse: from a table of events, and from materialised views by the hour.

They do less than the dashboard: their ranges end at a full hour, they judge no story by its age, and they take any headline of a page.
"""

import pathlib
import time
from collections.abc import Sequence
from typing import NamedTuple

import pyarrow as pa
from chdb import session

from bench.peers.large_site import newspaper
from bench.peers.large_site.newspaper import DAY, HOUR, WEEK

MANY_TEXTS = {"url", "previous_url", "visit_entry", "visit_story", "title", "published_at"}
VIEW, SALE = "kind = 'view'", "kind = 'subscribe'"
SUMS = {
    "views": VIEW,
    "sales": SALE,
    "visits": "visit_start = 1",
    "continued": "kind = 'visit_continued'",
    "engaged": "greatest(engaged_ms, 0)",
    "stayed": "greatest(visit_ms, 0)",
}
FACTS = ["title", "author", "published_at"]
DIMENSIONS = ["visit_source", "section", "country", "device", "author"]


class Cards(NamedTuple):
    now: int
    has_rollups: bool

    def last(self, seconds: int, weeks: int = 1) -> str:
        ends = [(self.now - week * WEEK) * 1000 for week in range(weeks)]
        return "(" + " OR ".join(f"time >= {end - seconds * 1000} AND time < {end}" for end in ends) + ")"

    def select(self, rollup: str, keys: str, measures: str, where: str, limit: int = 10_000) -> str:
        """Returns a query with the first measure as `m0`. Without rollups, a filter on the kind lets the table's index skip events."""
        names = measures.split()
        if self.has_rollups:
            table, columns = f"by_{rollup}", {name: f"sum({name})" for name in SUMS} | {"visitors": "uniqCombinedMerge(14)(visitors)"}
        else:
            table, columns = "events", {name: f"sum({value})" for name, value in SUMS.items()} | {"visitors": "uniq(visitor)"}
            if set(names) <= {"views", "sales"}:
                where += f" AND ({' OR '.join(SUMS[name] for name in names)})"
        chosen = ", ".join(f"{columns.get(name, name)} AS m{at}" for at, name in enumerate(names))
        return f"SELECT {keys}, {chosen} FROM {table} WHERE {where} GROUP BY {keys} ORDER BY m0 DESC LIMIT {limit}"

    def pages(self, where: str, urls: str) -> str:
        return self.select("url", "url", "views visitors engaged any(title) any(author) any(published_at)", f"{where} AND url IN ({urls})")

    def top_pages(self, where: str, limit: int) -> str:
        return self.pages(where, f"SELECT url FROM ({self.select('url', 'url', 'views', where, limit)})")

    def week(self) -> str:
        return f"intDiv({self.now * 1000} - time, {WEEK * 1000})"

    def traffic(self, only: str) -> list[str]:
        day, days = f"{self.last(DAY)} AND {only}", f"{self.last(DAY, 4)} AND {only}"
        return [
            self.select("site", self.week(), " ".join([*SUMS, "visitors"]), days),
            self.select("site", f"intDiv(time, {HOUR * 1000})", "views", days),
            f"SELECT uniq(visitor) FROM events WHERE {self.last(300)} AND {only}",
            self.top_pages(day, 10),
            self.select("site", "reader", "views", day),
            *(self.select(name, name, "views", day, 16) for name in DIMENSIONS[:4]),
        ]

    def screens(self) -> dict[str, list[str]]:
        # The last minutes, one story and the sales are few events, which the table's index finds.
        table = self._replace(has_rollups=False)
        story, day, minutes = newspaper.top_story(self.now), self.last(DAY), self.last(1_800)
        sales = table.select("", "visit_story", "sales visitors", f"{day} AND {SALE}")
        selling = f"SELECT visit_story FROM events WHERE {day} AND {SALE}"
        readers = f"SELECT argMax(url, time) AS page FROM events WHERE {self.last(300)} GROUP BY visitor"
        return {
            "Now": [
                *(table.select("", keys, "views", minutes, 1_000) for keys in ("intDiv(time, 60000)", "visit_source", "url, visit_source")),
                *(table.select("", name, "visitors", self.last(300)) for name in ("reader", "loyalty", "device")),
                table.top_pages(minutes, 200),
                f"SELECT page, count() FROM ({readers}) GROUP BY page ORDER BY 2 DESC LIMIT 200",
                self.select("site", "intDiv(time, 300000)", "views sales", self.last(DAY, 4)),
                sales,
            ],
            "Traffic": self.traffic("true"),
            "Traffic of subscribers": self.traffic("reader = 'subscriber'"),
            "A story": [*table.traffic(f"url = '{story}'"), table.select("", "url", "views", f"{day} AND previous_url = '{story}'", 5)],
            "Goals": [
                self.select("site", self.week(), "sales visitors", self.last(DAY, 4)),
                *(self.select(name, name, "sales visitors", day) for name in ("visit_source", "country", "author")),
                self.pages(day, f"SELECT visit_story FROM ({sales}) ORDER BY m0 DESC LIMIT 20"),
                self.select("url", "url", "any(author)", f"{day} AND url IN ({selling})"),
                sales,
            ],
            "Authors": [
                self.select("author", "author", "views visitors engaged", day),
                self.select("url", "author", "uniqExact(url)", day),
                self.select("author", f"author, {self.week()}", "views", self.last(DAY, 2)),
                self.select("url", "url", "any(author)", f"{day} AND url IN ({selling})"),
            ],
        }


def column_type(field: pa.Field) -> str:
    if pa.types.is_dictionary(field.type):
        return "String" if field.name in MANY_TEXTS else "LowCardinality(String)"
    return {"time": "Int64", "visitor": "UInt64"}.get(field.name, "Int32")


def create_rollup(name: str) -> str:
    """Each view also has the type of reader, which is the filter of a screen. That of the whole site has steps of five minutes."""
    step_ms = 300_000 if name == "site" else HOUR * 1000
    keys = ", ".join({"site": ["reader"], "url": ["url", "reader", *FACTS]}.get(name, ["reader", name]))
    sums = ", ".join(f"sumSimpleState({value}) AS {measure}" for measure, value in SUMS.items())
    steps = f"SELECT * REPLACE (intDiv(time, {step_ms}) * {step_ms} AS time) FROM events"
    return (
        f"CREATE MATERIALIZED VIEW by_{name} ENGINE = AggregatingMergeTree ORDER BY (site, time, {keys}) AS "
        f"SELECT site, time, {keys}, {sums}, uniqCombinedState(14)(visitor) AS visitors FROM ({steps}) GROUP BY site, time, {keys}"
    )


def store(folder: pathlib.Path, hours: Sequence[int], per_day: int, rollups: Sequence[str] = ()) -> session.Session:
    database = session.Session(str(folder / "clickhouse"))
    database.query("CREATE DATABASE paper")
    database.query("USE paper")
    columns = ", ".join(f"{field.name} {column_type(field)}" for field in newspaper.events(hours[0], hours[0] + 60, per_day).schema)
    layout = f"PARTITION BY intDiv(time, {DAY * 1000}) ORDER BY (site, kind, intDiv(time, {HOUR * 1000}), url)"
    database.query(f"CREATE TABLE events ({columns}) ENGINE = MergeTree {layout}")
    for name in rollups:
        database.query(create_rollup(name))
    for start in hours:
        table = newspaper.events(start, start + HOUR, per_day)
        with pa.ipc.new_file(folder / "hour.arrow", table.schema) as file:
            file.write_table(table)
        database.query(f"INSERT INTO events SELECT * FROM file('{folder}/hour.arrow', Arrow, '{columns}')")
    while int(database.query("SELECT count() FROM system.merges", "TabSeparated").bytes()):
        time.sleep(1)
    database.query("SYSTEM STOP MERGES")
    return database


def measure(folder: pathlib.Path, now: int, per_day: int) -> dict[str, dict[str, float]]:
    """Stores the events up to a full hour, and returns the CPU-seconds of each screen, without and with the views."""
    hours = [*newspaper.earlier_hours(now), *range(now - 25 * HOUR, now, HOUR)]
    database = store(folder, hours, per_day, ["site", "url", *DIMENSIONS])
    seconds: dict[str, dict[str, float]] = {}
    for system, has_rollups in ("ClickHouse, a table", False), ("ClickHouse, with views", True):
        for screen, queries in Cards(now, has_rollups).screens().items():
            before = time.process_time()
            for query in queries:
                database.query(query)
            seconds.setdefault(system, {})[screen] = time.process_time() - before
    database.close()
    return seconds
