"""Tidemark: a single node with default settings. Events arrive as blocks over gRPC, questions as JSON over HTTP."""

import http.client
import json
import pathlib
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime

import grpc
from tidemark.v1 import events_pb2, services_pb2, services_pb2_grpc

from bench.peers.blocks import Batch, unpack
from bench.peers.events import HOUR_MS, HOUR_START
from bench.peers.questions import STEP_SECONDS, Answer, Question, Row
from bench.peers.system import folder_bytes
from nodes import ENVIRONMENT, SingleNode

# Unacknowledged blocks at a time: four batches for 64 shards.
BLOCKS_IN_FLIGHT = 256
SHARDS = 64
TIMEOUT_SECONDS = 600
GRANULARITIES = {STEP_SECONDS: "5m", 86_400: "1d"}


def rfc3339(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat()


class NodeProcess:
    """Running node. Its data and its log are in a folder."""

    def __init__(
        self, program: pathlib.Path, folder: pathlib.Path, settings: Sequence[str] = (), variables: Mapping[str, str] | None = None
    ) -> None:
        self.folder = folder
        self.process = SingleNode(program, folder / "data", *settings, log=folder / "log", env={**ENVIRONMENT, **(variables or {})})
        self.pid = self.process.pid
        self.address = self.process.grpc
        self.channel = grpc.insecure_channel(self.address)
        self.admin = services_pb2_grpc.AdminStub(self.channel)
        self.coordinator = http.client.HTTPConnection("127.0.0.1", self.process.port, timeout=TIMEOUT_SECONDS)
        self.wait(lambda status: 0 < status.shards_owned == status.shards_ready)
        self.shard_count = self.admin.Placement(services_pb2.PlacementRequest()).shard_count

    def status(self) -> services_pb2.StatusReply:
        request = services_pb2.MembersRequest(with_status=True)
        try:
            members = self.admin.Members(request, wait_for_ready=True, timeout=TIMEOUT_SECONDS).members
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
            # The node is still starting.
            return services_pb2.StatusReply()
        return next((member.status for member in members if member.role == "node"), services_pb2.StatusReply())

    def wait(self, condition) -> None:
        """Waits until the node's status satisfies a condition."""
        self.process.until("the node has the expected status", lambda: condition(self.status()), TIMEOUT_SECONDS)

    def send(self, blocks: list[events_pb2.Block]) -> None:
        window = threading.Semaphore(BLOCKS_IN_FLIGHT)

        def requests() -> Iterator[events_pb2.Block]:
            for block in blocks:
                window.acquire()
                yield block

        accepted = 0
        for ack in services_pb2_grpc.IngestStub(self.channel).SendBlocks(requests()):
            window.release()
            accepted += ack.accepted
            if ack.HasField("refused"):
                raise RuntimeError(f"the node refused a block: {ack.refused.message}")
        if accepted != sum(block.event_count for block in blocks):
            raise RuntimeError(f"the node accepted only {accepted} events")

    def settle(self) -> None:
        self.wait(lambda status: status.journal_blocks == 0)

    def ask_between(self, question: Question, start: int, end: int, shift: int = 0) -> Answer:
        """Asks about a range of seconds since the Unix epoch. The times of the events were moved by `shift` seconds."""
        query = {
            "site": question.filters.get("site", "*"),
            "from": rfc3339(start + shift),
            "to": rfc3339(end + shift),
            "granularity": GRANULARITIES[question.step_seconds] if question.by_time else "all",
            "measures": question.measures,
            "groupBy": [name for name in question.groups if name != "time"],
            "filters": [{"dimension": name, "in": [value]} for name, value in question.filters.items() if name != "site"],
            "limit": question.limit,
        }
        body = json.dumps(query)
        begin = time.perf_counter()
        self.coordinator.request("POST", "/v1/query", body)
        reply = self.coordinator.getresponse().read()
        seconds = time.perf_counter() - begin
        answer = json.loads(reply)
        if not answer.get("facts", {}).get("complete"):
            raise RuntimeError(f"the answer is not complete: {reply.decode()}")
        return Answer([row_of(question, row, shift) for row in answer["rows"]], answer["facts"]["errors"], seconds)

    def close(self) -> None:
        self.coordinator.close()
        self.channel.close()
        self.process.stop(TIMEOUT_SECONDS)


def row_of(question: Question, columns: list, shift: int) -> Row:
    groups = len(question.groups)
    key = columns[:groups]
    if question.by_time:
        key = [int(datetime.fromisoformat(key[0]).timestamp()) - shift]
    return Row(tuple(key), tuple(float(value) for value in columns[groups:]))


class Node(NodeProcess):
    """Node for the events of the hour. They are moved to the latest hour whose steps have all ended, because a node rejects old events."""

    def __init__(self, program: pathlib.Path, batches: list[Batch], folder: pathlib.Path, settings: Sequence[str] = ()) -> None:
        super().__init__(program, folder, settings)
        now = int(time.time())
        self.shift = now - now % STEP_SECONDS - HOUR_MS // 1000 - HOUR_START
        self.batches = batches

    def receive(self) -> None:
        self.send(unpack(self.batches, self.shift * 1000))

    def ask(self, question: Question) -> Answer:
        return self.ask_between(question, HOUR_START, HOUR_START + HOUR_MS // 1000, self.shift)

    def disk_bytes(self) -> int:
        return folder_bytes(self.folder / "data")
