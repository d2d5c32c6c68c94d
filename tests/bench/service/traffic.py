"""Page views with a value in 20 dimensions and 6 values, alone or with the further events of an edge."""

import numpy as np
import pyarrow as pa

from bench.peers import events
from bench.peers.blocks import Batch, BlockMaker
from bench.peers.events import BATCH_SECONDS, HOUR_START, SITES, URLS, texts
from bench.peers.node import SHARDS

# Blocks store a value plus one, and 0 for none.
NO_VALUE = -1


def numbered(pattern: str, count: int) -> list[str]:
    return [pattern.format(number) for number in range(count)]


def fill_schema(table: pa.Table) -> pa.Table:
    """Adds the columns that the events of `bench.peers` lack. Most follow from the page, the referrer or the visitor, as in life."""
    random, count = np.random.default_rng(7), len(table)
    url, referrer = (table[name].chunk(0).indices.to_numpy() for name in ("url", "referrer"))
    story, visitor = url // SITES, table["visitor"].to_numpy() >> np.uint64(40)
    link = referrer + events.REFERRERS * random.integers(0, 10, count, dtype=np.int32)
    dimensions = {
        "channel": (referrer, ["search", "social", "internal", "referral", "email"]),
        "campaign": (link, numbered("campaign-{}", 40)),
        "browser": (visitor, numbered("Browser {}", 7)),
        "section": (story, numbered("section-{}", 12)),
        "visitor_type": (visitor, ["new", "returning"]),
        "status": (story, ["200"] * 99 + ["404"]),
        "source": (referrer, numbered("Source {}", 100)),
        "referrer_url": (link, numbered("www.referrer.example/threads/{}", 2_000)),
        "os": (visitor, numbered("System {}", 5)),
        "request": (story, ["page"]),
        "visit_source": (visitor, numbered("Source {}", 100)),
        "visit_campaign": (visitor, numbered("campaign-{}", 40)),
        "title": (url, numbered("Some words of a title, as long as a headline {}", URLS)),
        "author": (story, numbered("Author Number {}", 80)),
        "published_at": (story, [f"{np.datetime64(HOUR_START - hour * 3600, 's')}Z" for hour in range(URLS // SITES)]),
        "previous_url": (np.roll(story, 1) * SITES + url % SITES, [events.url_name(number) for number in range(URLS)]),
        "link_place": (np.roll(link, 1), numbered("main:{}", 20)),
    }
    for name, (numbers, names) in dimensions.items():
        table = table.append_column(name, texts(numbers % len(names), names))
    for name, low, high in [("bytes", 10_000, 200_000), ("visit_start", 0, 2), ("visit_view", 1, 2), ("visit_ms", 0, 60_000)]:
        table = table.append_column(name, pa.array(random.integers(low, high, count, dtype=np.uint32)))
    return table


def with_reading(views: pa.Table, rate: int) -> pa.Table:
    """Keeps two of seven events as views. The others repeat an earlier view: as two reports of reading for each, and a mark for one."""
    group, place = np.divmod(np.arange(len(views)), 7)
    kind = np.array([0, 0, 1, 1, 1, 1, 2])[place]
    seconds_later = np.array([0, 0, 15, 15, 30, 30, 30])[place]
    view = (group - seconds_later * rate // 7) % (len(views) // 7) * 7 + place % 2
    columns = dict(zip(views.column_names, views.take(view).columns, strict=True))
    visitor = columns["visitor"].to_numpy()
    columns |= {
        "kind": texts(kind, ["view", "engage", "visit_continued"]),
        "visitor": pa.array(np.where(kind == 2, np.uint64(0), visitor)),
        "visit_entry": columns["previous_url"],
        "visit_story": columns["previous_url"],
        "reader": texts(visitor % np.uint64(3), ["anonymous", "registered", "subscriber"]),
        "loyalty": texts(visitor // np.uint64(3) % np.uint64(3), ["new", "returning", "loyal"]),
        "depth_gain": pa.array(view % 50),
        "depth_start": pa.array(seconds_later == 15),
    }
    del columns["bytes"]
    for wanted, names in enumerate([["load_ms", "visit_start", "visit_view"], ["engaged_ms", "visit_ms", "depth_gain", "depth_start"]]):
        for name in names:
            columns[name] = pa.array(np.where(kind == wanted, columns[name].cast(pa.int32()).to_numpy(), NO_VALUE))
    return pa.table(columns)


class Traffic:
    """Batches of all producers. They are made before the run, so that sending takes little CPU time from the cluster."""

    def __init__(self, rate: int, seconds: int, producers: int, as_edge: bool) -> None:
        self.count = rate * seconds
        table = fill_schema(events.generate(self.count))
        if as_edge:
            table = with_reading(table, rate // producers)
        share = self.count // producers
        # Producers in step would send their batches at the same moment.
        self.offsets = [BATCH_SECONDS * producer / producers for producer in range(producers)]
        due = np.concatenate([offset + np.arange(share) * seconds / share for offset in self.offsets])
        table = table.set_column(0, "time", pa.array(((HOUR_START + due) * 1000).astype(np.int64)))
        size = round(rate * BATCH_SECONDS / producers)
        self.batches: list[list[Batch]] = [
            list(BlockMaker(table.slice(producer * share, share), SHARDS).batches(size)) for producer in range(producers)
        ]
        sites = table["site"].chunk(0).indices.to_numpy()
        is_view = table["kind"].chunk(0).indices.to_numpy() == 0
        self.views = int(is_view.sum())
        # Times at which the views of each site happen, in seconds from the start.
        self.due = [np.sort(due[is_view & (sites == site)]) for site in range(SITES)]
