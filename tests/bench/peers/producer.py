"""Sends prepared batches at the pace of a service, as the Rust client sends small ones: each in one message, all through one node."""

import queue
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

import grpc
from tidemark.v1 import services_pb2

from bench.peers.blocks import Batch
from bench.peers.events import BATCH_SECONDS, paced

# Further batches wait here, and the wait counts in their latency.
BATCHES_IN_FLIGHT = 40
TIMEOUT_SECONDS = 120


@dataclass
class PendingBatch:
    message: bytes
    unacknowledged_events: int


class Producer:
    """Stream to one node. `event_time_ms` returns the time of a batch's first event, from the batch's position."""

    def __init__(self, address: str, batches: Sequence[Batch], event_time_ms: Callable[[int], int]) -> None:
        self.address, self.batches, self.event_time_ms = address, batches, event_time_ms
        self.outbox: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.window = threading.Semaphore(BATCHES_IN_FLIGHT)
        self.pending: dict[int, PendingBatch] = {}
        # Seconds from the end of each batch's 50 ms to its last acknowledgement.
        self.latencies: list[float] = []
        self.retries = 0

    def run(self, start: float) -> None:
        """Sends all batches, and returns when all are acknowledged. The first event is due at `start` on the monotonic clock."""
        threading.Thread(target=self.seal, args=(start,), daemon=True).start()
        with grpc.insecure_channel(self.address, [("grpc.use_local_subchannel_pool", 1)]) as channel:
            send = channel.stream_stream("/tidemark.v1.Ingest/SendBlockBatches", response_deserializer=services_pb2.BlockAcks.FromString)
            messages: Iterator[bytes] = iter(self.outbox.get, None)
            for reply in send(messages, timeout=len(self.batches) * BATCH_SECONDS + TIMEOUT_SECONDS):
                self.acknowledge(reply.acks, start)
                if len(self.latencies) == len(self.batches):
                    self.outbox.put(None)
                    return
        raise RuntimeError("the node has ended the stream")

    def seal(self, start: float) -> None:
        for at, batch in enumerate(paced(self.batches, start)):
            self.window.acquire()
            message = batch.stamped(self.event_time_ms(at), int(time.time() * 1000))
            self.pending[at + 1] = PendingBatch(message, batch.events)
            self.outbox.put(message)

    def acknowledge(self, acks: Sequence[services_pb2.BlockAck], start: float) -> None:
        refused = []
        for ack in acks:
            if ack.rejected or (ack.HasField("refused") and not ack.refused.retry_after_ms):
                raise RuntimeError(f"the node did not accept a block: {ack}")
            if ack.HasField("refused"):
                refused.append(ack)
                continue
            batch = self.pending[ack.seq]
            batch.unacknowledged_events -= ack.accepted
            if not batch.unacknowledged_events:
                del self.pending[ack.seq]
                self.latencies.append(time.monotonic() - start - ack.seq * BATCH_SECONDS)
                self.window.release()
        if refused:
            self.retry(refused)

    def retry(self, acks: Sequence[services_pb2.BlockAck]) -> None:
        self.retries += len(acks)
        delay = max(ack.refused.retry_after_ms for ack in acks) / 1000
        for seq in {ack.seq for ack in acks}:
            shards = {ack.shard for ack in acks if ack.seq == seq}
            blocks = [block for block in services_pb2.BlockBatch.FromString(self.pending[seq].message).blocks if block.shard in shards]
            threading.Timer(delay, self.outbox.put, [services_pb2.BlockBatch(blocks=blocks).SerializeToString()]).start()
