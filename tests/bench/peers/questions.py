"""The five questions about an hour, and the form of questions and answers that all systems share."""

from dataclasses import dataclass, field
from typing import NamedTuple

from bench.peers.events import country_name, site_name, url_name

STEP_SECONDS = 300


@dataclass(frozen=True)
class Question:
    """Measures of page views by group.

    Groups and filters are columns of the events. The group `time` is the start of a step.
    """

    name: str
    groups: tuple[str, ...]
    # The first one orders the rows, unless the first group is `time`.
    measures: tuple[str, ...]
    # ClickHouse's rollup that answers the question.
    rollup: str = ""
    filters: dict[str, str] = field(default_factory=dict)
    limit: int = 1_000
    step_seconds: int = STEP_SECONDS
    # Start of the range in seconds since the Unix epoch; all events if it is 0.
    since: int = 0

    @property
    def by_time(self) -> bool:
        return self.groups[0] == "time"


class Row(NamedTuple):
    """Row of an answer. The time is in seconds since the Unix epoch."""

    key: tuple[str | int, ...]
    values: tuple[float, ...]


class Answer(NamedTuple):
    rows: list[Row]
    # Standard or relative error of each estimated measure.
    errors: dict[str, float]
    # Time from the question to the last byte of the answer.
    seconds: float


SITE, COUNTRY, URL = site_name(0), country_name(2), url_name(0)
QUESTIONS = [
    Question("top 10 URLs of a site", ("url",), ("views",), "site_urls", {"site": SITE}, limit=10),
    Question("a site's hour in 12 steps, with visitors and p95", ("time",), ("views", "visitors", "load_ms.p95"), "sites", {"site": SITE}),
    Question("top 100 URLs of all sites by visitors", ("site", "url"), ("visitors",), "site_urls", limit=100),
    Question("referrers of a site's views from one country", ("referrer",), ("views",), "referrers", {"site": SITE, "country": COUNTRY}),
    Question("a URL's views and visitors by five minutes", ("time",), ("views", "visitors"), "urls", {"site": SITE, "url": URL}),
]


def row_of(question: Question, columns: list) -> Row:
    """Makes a row from the columns of a SQL result."""
    groups = len(question.groups)
    key = tuple(int(text) if name == "time" else str(text) for name, text in zip(question.groups, columns, strict=False))
    return Row(key, tuple(float(value) for value in columns[groups:]))


def sql(question: Question, table: str, expressions: dict[str, str]) -> str:
    """Writes the question in SQL. `expressions` has the expression of each measure, of a `time` step, and of the condition `since`."""
    step = expressions["time"].format(seconds=question.step_seconds)
    groups = ", ".join(f"{step} AS step" if name == "time" else name for name in question.groups)
    measures = ", ".join(f"{expressions[name]} AS m{at}" for at, name in enumerate(question.measures))
    since = [expressions["since"].format(seconds=question.since)] if question.since else []
    conditions = " AND ".join([*(f"{name} = '{value}'" for name, value in question.filters.items()), *since]) or "true"
    names = ", ".join("step" if name == "time" else name for name in question.groups)
    order = names if question.by_time else f"m0 DESC, {names}"
    return f"SELECT {groups}, {measures} FROM {table} WHERE {conditions} GROUP BY {names} ORDER BY {order} LIMIT {question.limit}"
