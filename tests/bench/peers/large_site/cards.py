"""The main cards of the screens in ClickHouse: from a table of events, and from materialised views by the hour.

They do less than the dashboard: their ranges end at a full hour, they judge no story by its age, and they take any headline of a page.
"""

import json
import pathlib
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import NamedTuple, TypeVar

import pyarrow as pa
from chdb import session

from bench.peers.large_site import newspaper
from bench.peers.large_site.newspaper import DAY, HOUR, SITE, WEEK
from bench.peers.node import rfc3339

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
SYSTEMS = {"ClickHouse, a table": False, "ClickHouse, with views": True}
# Tidemark's names of the measures that both systems count exactly.
EXACT_MEASURES = {"views": "views", "sales": "count(subscribe)"}
STEPS = {"5m": 300, "1h": HOUR}

Result = TypeVar("Result")


class Scope(NamedTuple):
    """The last seconds, and the same ones of earlier weeks."""

    seconds: int
    weeks: int = 1
    filters: tuple[tuple[str, str], ...] = ()


class Card(NamedTuple):
    sql: str
    # Queries of Tidemark whose rows together have the numbers of the first measure. Empty if that is an estimate.
    checks: Sequence[dict] = ()


class Screen(NamedTuple):
    cpu_seconds: float
    # For each card that has checks.
    numbers: list[list[int]]


def comparable(numbers: Sequence[int]) -> list[int]:
    """Drops the order of rows and the empty ones, in which the systems may differ."""
    return sorted(number for number in numbers if number)


class Cards(NamedTuple):
    now: int
    has_rollups: bool

    def ends(self, scope: Scope) -> list[int]:
        return [self.now - week * WEEK for week in range(scope.weeks)]

    def where(self, scope: Scope) -> str:
        ranges = " OR ".join(f"time >= {(end - scope.seconds) * 1000} AND time < {end * 1000}" for end in self.ends(scope))
        return " AND ".join([f"({ranges})", *(f"{name} = '{value}'" for name, value in scope.filters)])

    def checks(self, keys: str, measure: str, scope: Scope, limit: int) -> list[dict]:
        if measure not in EXACT_MEASURES or "1m" in keys:
            return []
        query: dict = {"site": SITE, "measures": [EXACT_MEASURES[measure]]}
        query["filters"] = [{"dimension": name, "in": [value]} for name, value in scope.filters]
        fields = [key for key in keys.split() if key != "week"]
        if keys in STEPS:
            query["granularity"] = keys
        elif fields:
            query |= {"groupBy": fields, "limit": limit}
        return [query | {"from": rfc3339(end - scope.seconds), "to": rfc3339(end)} for end in self.ends(scope)]

    def sql(self, rollup: str, keys: str, measures: str, where: str, limit: int = 10_000) -> str:
        """Returns a query with the first measure as `m0`. Without rollups, a filter on the kind lets the table's index skip events."""
        names = measures.split()
        if self.has_rollups:
            table, columns = f"by_{rollup}", {name: f"sum({name})" for name in SUMS} | {"visitors": "uniqCombinedMerge(14)(visitors)"}
        else:
            table, columns = "events", {name: f"sum({value})" for name, value in SUMS.items()} | {"visitors": "uniq(visitor)"}
            if set(names) <= {"views", "sales"}:
                where += f" AND ({' OR '.join(SUMS[name] for name in names)})"
        times = {name: f"intDiv(time, {seconds * 1000})" for name, seconds in (STEPS | {"1m": 60}).items()}
        times["week"] = f"intDiv({self.now * 1000} - 1 - time, {WEEK * 1000})"
        groups = ", ".join(times.get(key, key) for key in keys.split())
        chosen = ", ".join(f"{columns.get(name, name)} AS m{at}" for at, name in enumerate(names))
        return f"SELECT {groups}, {chosen} FROM {table} WHERE {where} GROUP BY {groups} ORDER BY m0 DESC LIMIT {limit}"

    def select(self, rollup: str, keys: str, measures: str, scope: Scope, limit: int = 10_000) -> Card:
        return Card(self.sql(rollup, keys, measures, self.where(scope), limit), self.checks(keys, measures.split()[0], scope, limit))

    def pages(self, scope: Scope, urls: str) -> str:
        measures = "views visitors engaged any(title) any(author) any(published_at)"
        return self.sql("url", "url", measures, f"{self.where(scope)} AND url IN ({urls})")

    def top_pages(self, scope: Scope, limit: int) -> Card:
        top = self.select("url", "url", "views", scope, limit)
        return Card(self.pages(scope, f"SELECT url FROM ({top.sql})"), top.checks)

    def traffic(self, **filters: str) -> list[Card]:
        day = Scope(DAY, filters=tuple(filters.items()))
        days = day._replace(weeks=4)
        return [
            self.select("site", "week", " ".join([*SUMS, "visitors"]), days),
            self.select("site", "1h", "views", days),
            Card(f"SELECT uniq(visitor) FROM events WHERE {self.where(day._replace(seconds=300))}"),
            self.top_pages(day, 10),
            self.select("site", "reader", "views", day),
            *(self.select(name, name, "views", day, 16) for name in DIMENSIONS[:4]),
        ]

    def screens(self) -> dict[str, list[Card]]:
        # The last minutes, one story and the sales are few events, which the table's index finds.
        table = self._replace(has_rollups=False)
        story, day, minutes = newspaper.top_story(self.now), Scope(DAY), Scope(1_800)
        sold = f"{self.where(day)} AND {SALE}"
        sales = Card(table.sql("", "visit_story", "sales visitors", sold), self.checks("visit_story", "sales", day, 10_000))
        selling = f"{self.where(day)} AND url IN (SELECT visit_story FROM events WHERE {sold})"
        authors_of_sales = Card(self.sql("url", "url", "any(author)", selling))
        readers = f"SELECT argMax(url, time) AS page FROM events WHERE {self.where(Scope(300))} GROUP BY visitor"
        return {
            "Now": [
                *(table.select("", keys, "views", minutes, 1_000) for keys in ("1m", "visit_source", "url visit_source")),
                *(table.select("", name, "visitors", Scope(300)) for name in ("reader", "loyalty", "device")),
                table.top_pages(minutes, 200),
                Card(f"SELECT page, count() FROM ({readers}) GROUP BY page ORDER BY 2 DESC LIMIT 200"),
                self.select("site", "5m", "views sales", Scope(DAY, 4)),
                sales,
            ],
            "Traffic": self.traffic(),
            "Traffic of subscribers": self.traffic(reader="subscriber"),
            "A story": [*table.traffic(url=story), table.select("", "url", "views", Scope(DAY, 1, (("previous_url", story),)), 5)],
            "Goals": [
                self.select("site", "week", "sales visitors", Scope(DAY, 4)),
                *(self.select(name, name, "sales visitors", day) for name in ("visit_source", "country", "author")),
                Card(self.pages(day, f"SELECT visit_story FROM ({sales.sql}) ORDER BY m0 DESC LIMIT 20")),
                authors_of_sales,
                sales,
            ],
            "Authors": [
                self.select("author", "author", "views visitors engaged", day),
                self.select("url", "author", "uniqExact(url)", day),
                self.select("author", "author week", "views", Scope(DAY, 2)),
                authors_of_sales,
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


def fill(folder: pathlib.Path, now: int, per_day: int) -> None:
    hours = [*newspaper.earlier_hours(now), *range(now - 25 * HOUR, now, HOUR)]
    store(folder, hours, per_day, ["site", "url", *DIMENSIONS]).close()


def ask(folder: pathlib.Path, now: int, has_rollups: bool) -> dict[str, Screen]:
    database = session.Session(str(folder / "clickhouse"))
    database.query("USE paper")
    # Tables load at their first use, which belongs to the start.
    for name in ["events", "by_site", "by_url", *(f"by_{name}" for name in DIMENSIONS)]:
        database.query(f"SYSTEM STOP MERGES {name}")
    screens = {}
    for screen, cards in Cards(now, has_rollups).screens().items():
        before = time.process_time()
        replies = [database.query(card.sql, "JSON").bytes() for card in cards]
        seconds = time.process_time() - before
        checked = [json.loads(reply)["data"] for card, reply in zip(cards, replies, strict=True) if card.checks]
        screens[screen] = Screen(seconds, [comparable([int(row["m0"]) for row in rows]) for rows in checked])
    database.close()
    return screens


def in_new_process(function: Callable[..., Result], *arguments: object) -> Result:
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        return pool.submit(function, *arguments).result()


def measure(folder: pathlib.Path, now: int, per_day: int) -> dict[str, dict[str, Screen]]:
    """Stores the events up to a full hour. The table and the views then get the screens, each after a start, so neither warms the other."""
    in_new_process(fill, folder, now, per_day)
    return {system: in_new_process(ask, folder, now, has_rollups) for system, has_rollups in SYSTEMS.items()}
