"""One hour of page views, in one Arrow file.

The traffic resembles that of `tidemark loadgen`: 50 sites, 200,000 URLs whose popularity has a Zipf distribution, a million returning
visitors, and 30 % new ones. The same number of events gives the same file.
"""

import pathlib
import time
from collections.abc import Iterable, Iterator
from typing import TypeVar

import numpy as np
import pyarrow as pa

# Start of the hour, in seconds since the Unix epoch.
HOUR_START = 1_767_268_800
HOUR_MS = 3_600_000
# Events in each batch that ClickHouse and DuckDB receive.
BATCH_EVENTS = 100_000
# Time for which a producer in service gathers a batch.
BATCH_SECONDS = 0.05
T = TypeVar("T")

SITES, URLS, URL_EXPONENT = 50, 200_000, 1.1
RETURNING_VISITORS, NEW_VISITORS = 1_000_000, 0.3
REFERRERS, COUNTRIES, DEVICES = 200, 60, ("mobile", "desktop", "tablet")
LOAD_MS_MEDIAN, LOAD_MS_SIGMA, LONGEST_ENGAGED_MS = 400, 0.8, 60_000


def site_name(number: int) -> str:
    return f"site-{number}.peers.example"


def url_name(number: int) -> str:
    return f"/stories/2026/some-words-of-a-title-{number}"


def country_name(number: int) -> str:
    return chr(ord("A") + number // 26) + chr(ord("A") + number % 26)


def texts(positions: np.ndarray, names: list[str]) -> pa.DictionaryArray:
    return pa.DictionaryArray.from_arrays(positions.astype(np.int32), names)


def visitors(random: np.random.Generator, count: int) -> np.ndarray:
    """Returns the hash of each event's visitor."""
    returning = random.integers(1, RETURNING_VISITORS, count, dtype=np.uint64)
    new = np.arange(RETURNING_VISITORS, RETURNING_VISITORS + count, dtype=np.uint64)
    numbers = np.where(random.random(count) < NEW_VISITORS, new, returning)
    # Multiplication by an odd number is a bijection, so different visitors have different hashes. The shift spreads the upper bits.
    spread = numbers * np.uint64(0x9E3779B97F4A7C15)
    return (spread ^ (spread >> np.uint64(32))) * np.uint64(0xD6E8FEB86659FD93)


def generate(count: int, duration_ms: int = HOUR_MS) -> pa.Table:
    """Generates the events in the order of their times."""
    random = np.random.default_rng(42)
    popularity = np.cumsum(np.arange(1, URLS + 1, dtype=np.float64) ** -URL_EXPONENT)
    url = np.searchsorted(popularity, random.random(count) * popularity[-1])
    time_ms = HOUR_START * 1000 + np.sort(random.integers(0, duration_ms, count))
    load_ms = random.lognormal(np.log(LOAD_MS_MEDIAN), LOAD_MS_SIGMA, count)
    return pa.table(
        {
            "time": pa.array(time_ms, pa.timestamp("ms")),
            "site": texts(url % SITES, [site_name(number) for number in range(SITES)]),
            "url": texts(url, [url_name(number) for number in range(URLS)]),
            "kind": texts(np.zeros(count), ["view"]),
            "visitor": visitors(random, count),
            "referrer": texts(random.integers(0, REFERRERS, count), [f"www.referrer-{number}.example" for number in range(REFERRERS)]),
            "country": texts(random.integers(0, COUNTRIES, count), [country_name(number) for number in range(COUNTRIES)]),
            "device": texts(random.integers(0, len(DEVICES), count), list(DEVICES)),
            "engaged_ms": random.integers(0, LONGEST_ENGAGED_MS, count, dtype=np.uint32),
            "load_ms": load_ms.astype(np.uint32),
        }
    )


def write(path: pathlib.Path, table: pa.Table, batch_events: int = BATCH_EVENTS) -> None:
    """Writes the events to a file."""
    with pa.ipc.new_file(path, table.schema) as file:
        file.write_table(table, max_chunksize=batch_events)


def read(path: pathlib.Path) -> pa.Table:
    """Maps the file into memory. Each chunk of the table is a batch."""
    return pa.ipc.open_file(pa.memory_map(str(path))).read_all()


def paced(batches: Iterable[T], start: float) -> Iterator[T]:
    """Yields each batch at the end of its 50 ms, counted from `start` on the monotonic clock."""
    for number, batch in enumerate(batches, 1):
        time.sleep(max(0, start + number * BATCH_SECONDS - time.monotonic()))
        yield batch
