"""Makes Tidemark's blocks from columns, as docs/blocks.md describes.

Two minutes of small batches are a million blocks. So each step here works on an array with one element for each block, and writes the wire
format of Protocol Buffers itself.
"""

import secrets
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import xxhash
from tidemark.v1 import events_pb2, services_pb2

# Largest batch of the clients that make blocks. Each batch becomes one block per shard.
BATCH_EVENTS = 65_536
# All other columns of the events are dimensions if they have texts, and values otherwise.
FIXED_COLUMNS = ("time", "site", "url", "kind", "visitor")
WIDTHS = (0, 1, 2, 4, 8)
VARINT, LENGTH_DELIMITED = 0, 2


def join(*parts: pa.Array | bytes) -> pa.Array:
    return pc.binary_join_element_wise(*parts, b"")


def split(data: np.ndarray | pa.Buffer, offsets: np.ndarray) -> pa.Array:
    return pa.Array.from_buffers(pa.binary(), len(offsets) - 1, [None, pa.py_buffer(offsets.astype(np.int32)), pa.py_buffer(data)])


def concatenate(parts: pa.Array, bounds: np.ndarray) -> pa.Array:
    """Joins the parts between each bound and the next."""
    return pc.binary_join(pa.ListArray.from_arrays(bounds.astype(np.int32), parts), b"")


def varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def varints(values: np.ndarray | pa.Array) -> pa.Array:
    distinct = pc.dictionary_encode(values)
    return pa.array([varint(value) for value in distinct.dictionary.to_pylist()]).take(distinct.indices)


def encode(message, **fields: np.ndarray | pa.Array) -> pa.Array:
    """Encodes many messages of a type. Numbers come in arrays of NumPy, and bytes in arrays of Arrow."""
    parts = []
    for name, values in fields.items():
        tag = message.DESCRIPTOR.fields_by_name[name].number << 3
        if isinstance(values, np.ndarray):
            parts += [varint(tag | VARINT), varints(values)]
        else:
            parts += [varint(tag | LENGTH_DELIMITED), varints(pc.binary_length(values)), values]
    return join(*parts)


def uint_columns(values: np.ndarray, bounds: np.ndarray, with_width: bool = False) -> pa.Array:
    """Encodes the unsigned integers of each block in the smallest width that fits all of them."""
    highest = np.maximum.reduceat(values, bounds[:-1])
    choices = np.searchsorted([1 << 8 * width for width in WIDTHS[:-1]], highest, side="right")
    used, choice = np.unique(np.maximum(choices, with_width), return_inverse=True)
    forms = []
    for width in (WIDTHS[at] for at in used):
        columns = split(values.astype(f"<u{width or 1}"), bounds * width)
        forms.append(join(bytes([width]), columns) if with_width else columns)
    return pc.choose(choice, *forms)


class Distinct:
    """Distinct numbers of each block, in ascending order."""

    def __init__(self, block: np.ndarray, numbers: np.ndarray) -> None:
        keys, self.first, places = np.unique((block << 32 | numbers).ravel(), return_index=True, return_inverse=True)
        self.numbers = keys & 0xFFFF_FFFF
        self.bounds = np.searchsorted(keys >> 32, np.arange(block.max() + 2))
        # Position of each given number among the distinct ones of its block.
        self.positions = places.reshape(numbers.shape) - self.bounds[block]


class Batch(NamedTuple):
    """Encoded `BlockBatch`. The time of its first event is the base time and the seal time of all its blocks."""

    message: bytes
    time_ms: int
    events: int

    def stamped(self, time_ms: int, sealed_at_ms: int) -> bytes:
        """Returns the message with other times. All times from 1972 to 2108 take six bytes, so no length changes."""
        message = self.message
        for kind, name, value in [(events_pb2.Columns, "base_time_ms", time_ms), (events_pb2.Block, "sealed_at_ms", sealed_at_ms)]:
            message = message.replace(kind(**{name: self.time_ms}).SerializeToString(), kind(**{name: value}).SerializeToString())
        return message


def unpack(batches: Iterable[Batch], shift_ms: int = 0) -> list[events_pb2.Block]:
    """Returns the blocks of the batches, sealed now, with the events moved by `shift_ms`."""
    now_ms = int(time.time() * 1000)
    messages = (batch.stamped(batch.time_ms + shift_ms, now_ms) for batch in batches)
    return [block for message in messages for block in services_pb2.BlockBatch.FromString(message).blocks]


class BlockMaker:
    """Splits the events of one producer into blocks for a cluster with `shard_count` shards."""

    def __init__(self, events: pa.Table, shard_count: int) -> None:
        events = events.combine_chunks()
        self.producer, self.shard_count = secrets.token_bytes(16), shard_count
        others = [field for field in events.schema if field.name not in FIXED_COLUMNS]
        self.dimensions = [field.name for field in others if pa.types.is_dictionary(field.type)]
        self.values = {field.name: events[field.name].to_numpy() for field in others if field.name not in self.dimensions}
        self.visitor, self.time_ms = events["visitor"].to_numpy(), events["time"].to_numpy().astype(np.int64)
        # All columns share one dictionary, whose text 0 is empty.
        columns = [events[name].chunk(0) for name in ("site", "url", "kind", *self.dimensions)]
        shared = pa.chunked_array([pa.array([""]).dictionary_encode(), *columns]).unify_dictionaries()
        self.texts = shared.chunk(0).dictionary.cast(pa.binary())
        self.text_ids = [column.indices.to_numpy() for column in shared.chunks[1:]]
        # A page is a pair of site and URL. Its shard is the top bits of its hash.
        pages, self.page = np.unique(self.text_ids[0].astype(np.int64) << 32 | self.text_ids[1], return_inverse=True)
        names = join(self.texts.take(pages >> 32), b"\0", self.texts.take(pages & 0xFFFF_FFFF)).to_pylist()
        self.shard = np.array([xxhash.xxh3_64_intdigest(name) * shard_count >> 64 for name in names])[self.page]

    def batches(self, size: int = BATCH_EVENTS) -> Iterator[Batch]:
        step = max(BATCH_EVENTS // size, 1) * size
        for start in range(0, len(self.shard), step):
            yield from self.encode_batches(np.arange(start, min(start + step, len(self.shard))), size)

    def encode_batches(self, events: np.ndarray, size: int) -> Iterator[Batch]:
        batch_starts = np.arange(0, len(events), size)
        batch_time_ms = np.minimum.reduceat(self.time_ms[events], batch_starts)
        keys = (events - events[0]) // size * self.shard_count + self.shard[events]
        block_keys, counts = np.unique(keys, return_counts=True)
        batch, shard = np.divmod(block_keys, self.shard_count)
        blocks = encode(
            events_pb2.Block,
            producer=pa.repeat(self.producer, len(counts)),
            shard=shard,
            seq=events[0] // size + batch + 1,
            sealed_at_ms=batch_time_ms[batch],
            event_count=counts,
            columns=self.encode_columns(events[np.argsort(keys, kind="stable")], counts, batch_time_ms[batch]),
        )
        messages = concatenate(encode(services_pb2.BlockBatch, blocks=blocks), np.searchsorted(batch, np.arange(len(batch_starts) + 1)))
        return map(Batch, messages.to_pylist(), batch_time_ms.tolist(), np.diff(batch_starts, append=len(events)).tolist())

    def encode_columns(self, events: np.ndarray, counts: np.ndarray, base_time_ms: np.ndarray) -> pa.Array:
        """Encodes the events at these positions, of which each block has the next `counts`."""
        block, bounds = np.repeat(np.arange(len(counts)), counts), np.append(0, np.cumsum(counts))
        texts = Distinct(block[:, None], np.column_stack([np.zeros_like(events), *(ids[events] for ids in self.text_ids)]))
        _empty, site, url, kind, *dimensions = texts.positions.T
        dictionary, pages = self.texts.take(texts.numbers), Distinct(block, self.page[events])
        fixed = encode(
            events_pb2.Columns,
            dictionary=concatenate(dictionary, texts.bounds),
            dictionary_lengths=uint_columns(pc.binary_length(dictionary).to_numpy(), texts.bounds, with_width=True),
            page_site=uint_columns(site[pages.first], pages.bounds, with_width=True),
            page_url=uint_columns(url[pages.first], pages.bounds, with_width=True),
            page=uint_columns(pages.positions, bounds),
            base_time_ms=base_time_ms,
            time=uint_columns(self.time_ms[events] - base_time_ms[block], bounds),
            kind=uint_columns(kind, bounds),
            visitor=uint_columns(self.visitor[events], bounds),
        )
        named = [("dimensions", name, ids) for name, ids in zip(self.dimensions, dimensions, strict=True)]
        # 0 stands for an event without this value.
        named += [("values", name, values[events].astype(np.uint64) + 1) for name, values in self.values.items()]
        parts = [fixed]
        for field, name, numbers in named:
            column = encode(events_pb2.Column, name=pa.repeat(name.encode(), len(counts)), data=uint_columns(numbers, bounds))
            parts.append(encode(events_pb2.Columns, **{field: column}))
        return join(*parts)
