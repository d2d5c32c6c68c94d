"""A year of page views of one site, a day at a time.

Half of the views go to the 60 new stories of each day, which fade within days. The others go to an archive of 200,000 URLs with a Zipf
distribution. Visitors change every day, as with the default of an edge. Events fall into the first five minutes of each hour, so that a
node commits 24 tables a day and not 288.
"""

import pathlib
import time
from collections.abc import Iterator

import numpy as np
import pyarrow as pa

from bench.peers import events

DAYS, DAY_SECONDS = 365, 86_400
STORIES_A_DAY, STORY_DAYS, ARCHIVE_URLS = 60, 1.5, 200_000
REFERRERS, VISITORS_PER_VIEW = 2_000, 0.45
AUTHORS, SECTIONS, SOURCES, INTERNAL_SHARE = 120, 12, 40, 0.4
SUBSCRIPTION_SHARE = 0.001
READERS = {"anonymous": 0.8, "registered": 0.1, "subscriber": 0.1}
SITE = events.site_name(0)


def referrer_name(number: int) -> str:
    return f"www.referrer-{number}.example"


def zipf(random: np.random.Generator, values: int, exponent: float, count: int) -> np.ndarray:
    popularity = np.cumsum(np.arange(1, values + 1, dtype=np.float64) ** -exponent)
    return np.searchsorted(popularity, random.random(count) * popularity[-1])


def write(path: pathlib.Path, count: int, start: int) -> None:
    """Writes about `count` events from the midnight `start` on. Each batch of the file is a day."""
    days = generate(count, start)
    first = next(days)
    with pa.ipc.new_file(path, first.schema) as file:
        file.write_batch(first)
        for day in days:
            file.write_batch(day)


def page_names(start: int) -> dict[str, list[str]]:
    """Returns the texts of the dimensions that a tracker and an edge add."""
    pages = range(ARCHIVE_URLS + DAYS * STORIES_A_DAY)
    published = (time.gmtime(start + (page - ARCHIVE_URLS) * DAY_SECONDS // STORIES_A_DAY) for page in pages)
    return {
        "title": [f"Some words of a title, number {page}" for page in pages],
        "published_at": [time.strftime("%Y-%m-%dT%H:%M:%SZ", moment) for moment in published],
        "author": [f"Author {number}" for number in range(AUTHORS)],
        "section": [f"Section {number}" for number in range(SECTIONS)],
        "source": ["", *(f"Source {number}" for number in range(SOURCES))],
        "channel": ["internal", "search", "social", "referral"],
        "previous_url": ["", *map(events.url_name, pages)],
    }


def page_columns(random: np.random.Generator, url: np.ndarray, referrer: np.ndarray) -> dict[str, np.ndarray]:
    is_internal = random.random(len(url)) < INTERNAL_SHARE
    source = np.where(is_internal, 0, referrer % SOURCES + 1)
    return {
        "title": url,
        "published_at": url,
        "author": url % AUTHORS,
        "section": url % SECTIONS,
        "source": source,
        "channel": np.minimum(source, 3),
        "previous_url": np.where(is_internal, random.permutation(url) + 1, 0),
        "visit_start": (~is_internal).astype(np.uint32),
        "visit_view": np.ones(len(url), np.uint32),
    }


def generate(count: int, start: int, with_pages: bool = False) -> Iterator[pa.RecordBatch]:
    """Yields the days. `with_pages` adds the headlines, bylines, sources and visits that the dashboard shows."""
    random = np.random.default_rng(42)
    count = max(count // DAYS, 1)
    names = {
        "site": [SITE],
        "url": [events.url_name(number) for number in range(ARCHIVE_URLS + DAYS * STORIES_A_DAY)],
        "kind": ["view"],
        "referrer": [referrer_name(number) for number in range(REFERRERS)],
        "country": [events.country_name(number) for number in range(events.COUNTRIES)],
        "device": list(events.DEVICES),
        **(page_names(start) if with_pages else {}),
    }
    dictionaries = {name: pa.array(texts) for name, texts in names.items()}

    def batch(day: int) -> pa.RecordBatch:
        story_day = np.maximum(day - random.exponential(STORY_DAYS, count).astype(np.int64), 0)
        stories = ARCHIVE_URLS + story_day * STORIES_A_DAY + zipf(random, STORIES_A_DAY, 1.0, count)
        # A visitor has one country and one device.
        visitors = int(count * VISITORS_PER_VIEW) + 1
        visitor = random.integers(0, visitors, count)
        time_ms = random.integers(0, 24, count) * events.HOUR_MS + random.integers(0, 300_000, count)
        columns = {
            "time": pa.array((start + day * DAY_SECONDS) * 1000 + np.sort(time_ms), pa.timestamp("ms")),
            "site": np.zeros(count),
            "url": np.where(random.random(count) < 0.5, stories, zipf(random, ARCHIVE_URLS, 1.1, count)),
            "kind": np.zeros(count),
            "visitor": random.integers(1, 2**64, visitors, dtype=np.uint64)[visitor],
            "referrer": zipf(random, REFERRERS, 1.5, count),
            "country": zipf(random, events.COUNTRIES, 1.3, visitors)[visitor],
            "device": zipf(random, len(events.DEVICES), 1.0, visitors)[visitor],
            "engaged_ms": random.integers(0, events.LONGEST_ENGAGED_MS, count, dtype=np.uint32),
            "load_ms": random.lognormal(np.log(events.LOAD_MS_MEDIAN), events.LOAD_MS_SIGMA, count).astype(np.uint32),
        }
        if with_pages:
            columns |= page_columns(random, columns["url"], columns["referrer"])
        # Plain texts: each batch would carry the dictionary of the whole year into each system.
        for name, dictionary in dictionaries.items():
            columns[name] = dictionary.take(columns[name].astype(np.int32))
        return pa.record_batch(columns)

    return map(batch, range(DAYS))


def newspaper(count: int, start: int) -> Iterator[pa.RecordBatch]:
    """Yields the days with pages, and with subscriptions. The stories and first pages of visits are as popular as pages."""
    random = np.random.default_rng(1)
    for day in generate(count, start, with_pages=True):
        columns, rows = dict(zip(day.schema.names, day.columns, strict=True)), len(day)
        columns["kind"] = pa.array(["view", "subscribe"]).take((random.random(rows) < SUBSCRIPTION_SHARE).astype(np.int32))
        columns["visit_story"] = columns["url"].take(random.permutation(rows))
        columns["visit_entry"] = columns["url"].take(random.permutation(rows))
        columns["visit_source"] = columns["source"]
        columns["reader"] = pa.array(list(READERS)).take(random.choice(len(READERS), rows, p=list(READERS.values())))
        yield pa.record_batch(columns)
