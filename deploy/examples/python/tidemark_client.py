"""Tidemark over gRPC: sends events as rows, queries, and subscribes.

Copy the parts that you need. They implement the protocol correctly, and nothing else:

* A batch keeps its identity (producer id and sequence number) in every retry, so it counts once.
* Temporary refusals are retried after the delay that the node requests.
* Rejected events are reported one by one, and not sent again.
* A subscription that breaks resumes from its latest answer.
"""

import os
import pathlib
import sys
import time
from collections import Counter
from dataclasses import dataclass, field

import grpc

# Code that generate.py has written.
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent / "generated"))
from tidemark.v1 import events_pb2, live_pb2, query_pb2, services_pb2, services_pb2_grpc  # noqa: F401 (programs import them from here)

# Well below the limits of a batch, 4 MiB and 65,536 events.
BATCH_BYTES = 1 << 20
BATCH_EVENTS = 10_000
# Timeout of a call, and the range of delays between retries if the server names none, all in seconds.
CALL_SECONDS = 10
FIRST_DELAY, LONGEST_DELAY = 0.1, 5.0
# Temporary errors. All others would occur again in a retry.
TRANSIENT_ERRORS = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED}
# Answers may exceed gRPC's default limit of 4 MiB.
OPTIONS = [("grpc.max_receive_message_length", 64 << 20), ("grpc.keepalive_time_ms", 20_000)]


def connect(address: str, ca: str | None = None) -> grpc.Channel:
    """Returns a channel to `http://host:port` or `https://host:port`.

    With https, an authority in the file `ca` must have signed the server's certificate (default: TIDEMARK_CA, then the system's own
    authorities).
    """
    scheme, _, target = address.partition("://")
    if scheme == "http":
        return grpc.insecure_channel(target, OPTIONS)
    if scheme != "https":
        raise ValueError(f"{address} is not http://host:port or https://host:port")
    ca = ca or os.environ.get("TIDEMARK_CA")
    roots = pathlib.Path(ca).read_bytes() if ca else None
    return grpc.secure_channel(target, grpc.ssl_channel_credentials(root_certificates=roots), OPTIONS)


def credentials(token: str | None = None) -> list[tuple[str, str]]:
    """Returns the metadata of a call, with the token if there is one (default: TIDEMARK_TOKEN)."""
    token = token or os.environ.get("TIDEMARK_TOKEN")
    return [("authorization", f"Bearer {token}")] if token else []


def retry_delay(error: grpc.RpcError) -> float | None:
    """Returns the delay in seconds that a failed call requests."""
    for key, value in error.trailing_metadata() or ():
        if key == "grpc-retry-pushback-ms":
            return int(value) / 1000
    return None


@dataclass
class Outcome:
    """Result of sending events. Each event is accepted, rejected, or part of a batch that was refused permanently."""

    accepted: int = 0
    # Accepted events that an earlier copy of their batch had delivered.
    duplicate: int = 0
    # Number of events by reason.
    rejected: Counter = field(default_factory=Counter)
    # First few rejected events: sequence number of the batch, position in it, reason.
    rejected_at: list[tuple[int, int, str]] = field(default_factory=list)
    # Batches that were refused permanently: sequence number, reason, message.
    refused: list[tuple[int, str, str]] = field(default_factory=list)
    # Number of events by dimension or value that the schema does not have. These events count.
    ignored: Counter = field(default_factory=Counter)
    # Number of retries.
    repeats: int = 0

    def add(self, ack) -> None:
        self.accepted += ack.accepted
        self.duplicate += ack.duplicate
        for rejection in ack.rejected:
            reason = events_pb2.Reason.Name(rejection.reason).removeprefix("REASON_").lower()
            self.rejected[reason] += 1
            if len(self.rejected_at) < 20:
                self.rejected_at.append((ack.seq, rejection.index, reason))
        for ignored in ack.ignored:
            self.ignored[ignored.name] += ignored.events
        if ack.HasField("refused"):
            reason = services_pb2.RefusalReason.Name(ack.refused.reason).removeprefix("REFUSAL_REASON_").lower()
            self.refused.append((ack.seq, reason, ack.refused.message))


def batches_of(events, producer: bytes, first_seq: int, sealed_at_ms: int):
    """Splits events into batches. The same events, producer and first number give the same batches, which count once."""
    batch: list[events_pb2.Event] = []
    seq, size = first_seq, 0
    for event in events:
        event_size = event.ByteSize() + 8
        if batch and (size + event_size > BATCH_BYTES or len(batch) == BATCH_EVENTS):
            yield events_pb2.EventBatch(producer=producer, seq=seq, sealed_at_ms=sealed_at_ms, events=batch)
            seq, batch, size = seq + 1, [], 0
        batch.append(event)
        size += event_size
    if batch:
        yield events_pb2.EventBatch(producer=producer, seq=seq, sealed_at_ms=sealed_at_ms, events=batch)


def send(channel, batches, metadata=(), give_up_after: float = 60, outcome: Outcome | None = None) -> Outcome:
    """Sends up to a few dozen batches until all are acknowledged, and returns the outcome of their events.

    Raises TimeoutError if batches are not acknowledged in time, and grpc.RpcError if they fail permanently. Such batches may or may not
    be counted: send the same ones again later.
    """
    ingest = services_pb2_grpc.IngestStub(channel)
    outcome = outcome or Outcome()
    pending, failures, last = list(batches), 0, ""
    deadline = time.monotonic() + give_up_after
    while pending:
        left, delay, acknowledged = [], None, 0
        try:
            calls = ingest.SendRows(iter(pending), timeout=CALL_SECONDS, metadata=metadata)
            # There is one acknowledgement per batch, in order.
            for batch, ack in zip(pending, calls, strict=False):
                acknowledged += 1
                if ack.HasField("refused") and ack.refused.retry_after_ms > 0:
                    left.append(batch)
                    delay = max(delay or 0, ack.refused.retry_after_ms / 1000)
                    last = ack.refused.message
                else:
                    outcome.add(ack)
        except grpc.RpcError as error:
            if error.code() not in TRANSIENT_ERRORS:
                raise
            delay, last = retry_delay(error), error.details()
        # The stream may end early. Unacknowledged batches may or may not be counted, so they are sent again, and count once.
        left += pending[acknowledged:]
        failures = failures + 1 if len(left) == len(pending) else 0
        pending = left
        if pending:
            outcome.repeats += len(pending)
            pause = delay if delay is not None else min(FIRST_DELAY * 2**failures, LONGEST_DELAY)
            if time.monotonic() + pause > deadline:
                raise TimeoutError(f"{len(pending)} batches were not acknowledged within {give_up_after} s: {last}")
            time.sleep(pause)
    return outcome


def ask(channel, query, metadata=(), give_up_after: float = 30):
    """Returns the answer to a query. Check its facts: a partial answer names the missing parts."""
    analytics = services_pb2_grpc.AnalyticsStub(channel)
    deadline = time.monotonic() + give_up_after
    for failures in range(1_000):
        try:
            return analytics.Query(query, timeout=CALL_SECONDS, metadata=metadata)
        except grpc.RpcError as error:
            delay = retry_delay(error)
            pause = delay if delay is not None else min(FIRST_DELAY * 2**failures, LONGEST_DELAY)
            if error.code() not in TRANSIENT_ERRORS or time.monotonic() + pause > deadline:
                raise
            time.sleep(pause)
    raise TimeoutError("asked a thousand times")


def plain(value):
    """Returns a value of an answer; None for a missing number."""
    kind = value.WhichOneof("kind")
    return getattr(value, kind) if kind else None


def key_of(row) -> tuple[str, ...]:
    """Returns the texts at the beginning of a row: its time and groups."""
    texts = []
    for value in row.values:
        if value.WhichOneof("kind") != "text":
            break
        texts.append(value.text)
    return tuple(texts)


def class_of(key: tuple[str, ...], classes: int) -> int:
    """Returns the FNV-1a hash (32 bits) of the key's texts, each followed by a byte 0x1f."""
    value = 0x811C9DC5
    for byte in b"".join(text.encode() + b"\x1f" for text in key):
        value = (value ^ byte) * 0x01000193 & 0xFFFFFFFF
    return value % classes


def apply_change(rows: list, change) -> list:
    """Applies a change to the rows of the previous answer. docs/live.md describes the rule."""
    removed = {key_of(row) for row in change.gone} | {key_of(placed.row) for placed in change.changed}
    rows = [row for row in rows if key_of(row) not in removed]
    if change.HasField("replaced"):
        classes = set(change.replaced.classes)
        rows = [row for row in rows if class_of(key_of(row), change.replaced.of) not in classes]
    for placed in sorted([*change.added, *change.changed], key=lambda placed: placed.at):
        rows.insert(placed.at, placed.row)
    return rows


def subscribe(channel, query, every_ms: int = 1_000, metadata=()):
    """Yields the current answer after each change: its columns, rows and facts.

    If the stream breaks, it resumes from the latest answer. It ends when the caller stops iterating.
    """
    analytics = services_pb2_grpc.AnalyticsStub(channel)
    columns, rows, resume, failures = [], [], "", 0
    while True:
        question = live_pb2.Subscription(query=query, every_ms=every_ms, resume=resume)
        call = analytics.Subscribe(live_pb2.SubscribeRequest(subscriptions=[question]), metadata=metadata)
        delay = None
        try:
            for update in call:
                if update.WhichOneof("kind") == "answer":
                    columns, rows, facts = list(update.answer.columns), list(update.answer.rows), update.answer.facts
                else:
                    rows, facts = apply_change(rows, update.change), update.change.facts
                resume, failures = update.resume, 0
                yield columns, [[plain(value) for value in row.values] for row in rows], facts
        except grpc.RpcError as error:
            if error.code() not in TRANSIENT_ERRORS:
                raise
            delay = retry_delay(error)
        finally:
            call.cancel()
        failures += 1
        time.sleep(delay if delay is not None else min(FIRST_DELAY * 2**failures, LONGEST_DELAY))
