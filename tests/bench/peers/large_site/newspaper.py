"""Events of a made-up newspaper, as an edge sends them. It has 240 new stories a day and 500,000 old ones, however many readers it has."""

from collections.abc import Callable

import numpy as np
import pyarrow as pa

from bench.peers.events import texts

SITE = "example.com"
HOUR, DAY, WEEK = 3_600, 86_400, 7 * 86_400
STORY_SECONDS, RECENT_STORIES, OLD_STORIES = 360, 720, 500_000
HOME, NONE = 0, -1
SOURCES = 2_000
EVENTS_PER_VIEW = 3.4
KINDS = ["view", "engage", "view_continued", "visit_continued", "subscribe"]
READERS = {
    "country": [first + second for first in "ABCDEFGHIJKL" for second in "ABCDEFGHIJKL"],
    "device": ["mobile", "desktop", "tablet"],
    "browser": [f"Browser {number}" for number in range(12)],
    "os": [f"System {number}" for number in range(6)],
    "reader": ["anonymous", "registered", "subscriber"],
    "loyalty": ["new", "returning", "loyal"],
}


def earlier_hours(now: int) -> list[int]:
    """Returns the hours around the last day in three earlier weeks, and four that begin the site's life: its first day is never usual."""
    first = (now // DAY - 24) * DAY
    weeks = [now - week * WEEK + hour * HOUR for week in (3, 2, 1) for hour in range(-25, 4)]
    return [first + hour * HOUR for hour in range(4)] + weeks


def url(story: int) -> str:
    return {NONE: "", HOME: "/"}.get(story, f"/news/some-words-of-a-headline-{story}")


def top_story(now: int) -> str:
    counts = events(now - HOUR, now, 1_000_000)["url"].value_counts().to_pylist()
    return max((row["counts"], row["values"]) for row in counts if row["values"] != url(HOME))[1]


def skewed(shares: np.ndarray, count: int) -> np.ndarray:
    return (count**shares).astype(np.int64) - 1


def mixed(numbers: np.ndarray, salt: int) -> np.ndarray:
    bits = (numbers.astype(np.uint64) + np.uint64(salt)) * np.uint64(0x9E3779B97F4A7C15)
    bits = (bits ^ bits >> np.uint64(31)) * np.uint64(0xBF58476D1CE4E5B9)
    return bits ^ bits >> np.uint64(29)


def by_story(stories: np.ndarray, name: Callable[[int], str]) -> pa.Array:
    distinct, positions = np.unique(stories, return_inverse=True)
    return pa.array([name(story) for story in distinct.tolist()]).dictionary_encode().take(positions)


def choose_stories(random: np.random.Generator, start: int, count: int) -> np.ndarray:
    """An eighth of the views go to the home page, and a quarter to the archive."""
    ages = np.arange(RECENT_STORIES)
    recent = start // STORY_SECONDS - ages
    weights = np.exp(5 * (mixed(recent, 1) / 2**64) ** 3) / (20 + ages) ** 1.5
    share = random.random(count)
    new = random.choice(recent, count, p=weights / weights.sum())
    old = recent[-1] - 1 - skewed(random.random(count) ** 0.6, OLD_STORIES)
    return np.where(share < 0.12, HOME, np.where(share < 0.75, new, old))


def dimensions(story: np.ndarray, is_first: np.ndarray, source: np.ndarray, visitor: np.ndarray) -> dict[str, pa.Array]:
    def fact(name: Callable[[int], str]) -> pa.Array:
        return by_story(story, lambda number: "" if number == HOME else name(number))

    before = np.where(is_first, NONE, np.roll(story, 1))
    sources = ["", *(f"Source {number}" for number in range(1, SOURCES))]
    columns = {
        "site": texts(np.zeros(len(story), int), [SITE]),
        "url": by_story(story, url),
        "previous_url": by_story(before, url),
        "visit_entry": by_story(story[is_first][np.cumsum(is_first) - 1], url),
        "visit_story": by_story(np.where(before == HOME, NONE, before), url),
        "title": fact("Some words of a title, as long as a headline {}".format),
        "author": fact(lambda number: f"Author {number % 151}"),
        "section": fact(lambda number: f"Section {number % 13}"),
        "published_at": fact(lambda number: f"{np.datetime64(number * STORY_SECONDS, 's')}Z"),
        "visit_source": texts(source, sources),
        "source": texts(source * is_first, sources),
        "referrer": texts(source * is_first, ["", *(f"source-{number}.example" for number in range(1, SOURCES))]),
        "channel": texts(np.where(is_first, source % 4, 4), ["direct", "search", "social", "referral", "internal"]),
    }
    for salt, (name, values) in enumerate(READERS.items(), 2):
        columns[name] = texts(skewed((mixed(visitor, salt) / 2**64) ** 2, len(values) + 1), values)
    return columns


def events(start: int, end: int, per_day: int) -> pa.Table:
    """Returns the events between two times in seconds, in order. A view has two reports of reading, and a mark if its visit goes on."""
    random = np.random.default_rng(start)
    count = max(2, round(per_day * (end - start) / DAY / EVENTS_PER_VIEW))
    is_first = random.random(count) < 0.6
    is_first[0] = True
    visit, firsts = np.cumsum(is_first) - 1, np.flatnonzero(is_first)
    viewed_at = (random.random(len(firsts)) * (end - start))[visit] + (np.arange(count) - firsts[visit]) * 45
    story = choose_stories(random, start, count)
    visitor = mixed(random.integers(0, per_day // 4 + 1, len(firsts)), start // DAY << 32)[visit]
    source = skewed(random.random(len(firsts)) ** 3, SOURCES)[visit]

    goes_on, buys = np.flatnonzero(~np.roll(is_first, -1)), np.flatnonzero(random.random(count) < 0.001)
    view = np.concatenate([np.arange(count)] * 3 + [goes_on, buys])
    kind = np.concatenate([np.zeros(count, int), np.ones(2 * count, int), 2 + is_first[goes_on], np.full(len(buys), 4)])
    later = np.repeat([0, 15, 30, 45, 40], [count, count, count, len(goes_on), len(buys)])
    time = ((start + (viewed_at[view] + later) % (end - start)) * 1000).astype(np.int64)
    order = np.argsort(time)
    view, kind, later, time = view[order], kind[order], later[order], time[order]

    columns = {"time": time, "kind": texts(kind, KINDS), "visitor": np.where((kind == 2) | (kind == 3), np.uint64(0), visitor[view])}
    columns |= {name: column.take(view) for name, column in dimensions(story, is_first, source, visitor).items()}
    ms = random.integers(1_000, 15_000, len(view))
    values_by_kind: list[dict] = [
        {"load_ms": ms // 5, "visit_view": 1, "visit_start": np.where(is_first[view], 1, NONE)},
        {"engaged_ms": ms, "visit_ms": 15_000, "depth_gain": ms % 50, "depth_start": np.where(later == 15, 1, NONE)},
    ]
    for wanted, values in enumerate(values_by_kind):
        columns |= {name: np.where(kind == wanted, value, NONE).astype(np.int32) for name, value in values.items()}
    return pa.table(columns)
