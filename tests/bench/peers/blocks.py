"""Makes Tidemark's blocks from columns, as docs/blocks.md describes."""

import secrets
from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import xxhash
from tidemark.v1 import events_pb2

# Largest batch of the clients that make blocks. Each batch becomes one block per shard.
BATCH_EVENTS = 65_536
DIMENSIONS = ("referrer", "country", "device")
VALUES = ("engaged_ms", "load_ms")


def uint_column(values: np.ndarray) -> bytes:
    """Encodes unsigned integers in the smallest width that fits all of them."""
    highest = int(values.max(initial=0))
    if highest == 0:
        return b""
    width = next(width for width in (1, 2, 4, 8) if highest < 1 << 8 * width)
    return values.astype(f"<u{width}").tobytes()


def counted_column(values: list[int]) -> bytes:
    """Encodes a column that begins with its width."""
    width = next(width for width in (1, 2, 4, 8) if max(values) < 1 << 8 * width)
    return bytes([width]) + np.array(values, dtype=f"<u{width}").tobytes()


class Texts:
    """Dictionary of one block. Text 0 is empty."""

    def __init__(self) -> None:
        self.ids = {"": 0}

    def add(self, text: str) -> int:
        return self.ids.setdefault(text, len(self.ids))

    def add_column(self, positions: np.ndarray, names: list[str]) -> bytes:
        """Encodes a column of positions in `names` as ids of this dictionary."""
        used, places = np.unique(positions, return_inverse=True)
        return uint_column(np.array([self.add(names[position]) for position in used])[places])


class BlockMaker:
    """Splits events into blocks for a cluster with `shard_count` shards."""

    def __init__(self, events: pa.Table, shard_count: int, shift_ms: int, sealed_at_ms: int) -> None:
        events = events.combine_chunks()
        names = ("site", "url", "kind", *DIMENSIONS)
        texts = {name: events[name].chunk(0) for name in names}
        self.names = {name: column.dictionary.to_pylist() for name, column in texts.items()}
        self.positions = {name: column.indices.to_numpy() for name, column in texts.items()}
        self.numbers = {name: events[name].to_numpy() for name in ("visitor", *VALUES)}
        self.time_ms = events["time"].to_numpy().astype(np.int64) + shift_ms
        self.producer, self.sealed_at_ms = secrets.token_bytes(16), sealed_at_ms
        # A page is a pair of site and URL.
        pages = self.positions["site"].astype(np.int64) * len(self.names["url"]) + self.positions["url"]
        self.pages, self.page = np.unique(pages, return_inverse=True)
        self.shard = np.array([self.shard_of(page, shard_count) for page in self.pages])[self.page]

    def page_name(self, page: int) -> tuple[str, str]:
        site, url = divmod(int(page), len(self.names["url"]))
        return self.names["site"][site], self.names["url"][url]

    def shard_of(self, page: int, shard_count: int) -> int:
        """Returns the top bits of the page's hash."""
        return xxhash.xxh3_64_intdigest("\0".join(self.page_name(page)).encode()) * shard_count >> 64

    def blocks(self) -> Iterator[events_pb2.Block]:
        for seq, start in enumerate(range(0, len(self.shard), BATCH_EVENTS), 1):
            shards = self.shard[start : start + BATCH_EVENTS]
            for shard in np.unique(shards):
                chosen = start + np.flatnonzero(shards == shard)
                yield events_pb2.Block(
                    producer=self.producer,
                    shard=int(shard),
                    seq=seq,
                    sealed_at_ms=self.sealed_at_ms,
                    event_count=len(chosen),
                    columns=self.columns(chosen).SerializeToString(),
                )

    def columns(self, chosen: np.ndarray) -> events_pb2.Columns:
        """Encodes the events at these positions."""
        texts = Texts()
        pages, page = np.unique(self.page[chosen], return_inverse=True)
        names = [self.page_name(self.pages[number]) for number in pages]
        time_ms = self.time_ms[chosen]
        columns = events_pb2.Columns(
            page_site=counted_column([texts.add(site) for site, _ in names]),
            page_url=counted_column([texts.add(url) for _, url in names]),
            page=uint_column(page),
            base_time_ms=int(time_ms.min()),
            time=uint_column(time_ms - time_ms.min()),
            kind=texts.add_column(self.positions["kind"][chosen], self.names["kind"]),
            visitor=uint_column(self.numbers["visitor"][chosen]),
        )
        for name in DIMENSIONS:
            columns.dimensions.add(name=name, data=texts.add_column(self.positions[name][chosen], self.names[name]))
        for name in VALUES:
            # 0 stands for an event without this value.
            columns.values.add(name=name, data=uint_column(self.numbers[name][chosen].astype(np.uint64) + 1))
        encoded = [text.encode() for text in texts.ids]
        columns.dictionary = b"".join(encoded)
        columns.dictionary_lengths = counted_column([len(text) for text in encoded])
        return columns
