"""Systems under test.

Each system runs in a process of its own. Tidemark is a server. ClickHouse and DuckDB are libraries, so `Worker` runs them in a process that
does nothing else.
"""

import multiprocessing
import pathlib
import traceback
from collections.abc import Callable
from multiprocessing.connection import Connection
from typing import Any, Protocol

from bench.peers.questions import Answer, Question


class System(Protocol):
    """Database that has received no events yet."""

    def receive(self) -> None:
        """Sends all events, and returns when all are acknowledged."""

    def settle(self) -> None:
        """Waits until all events are committed, or merged."""

    def ask(self, question: Question) -> Answer: ...

    def disk_bytes(self) -> int: ...

    def close(self) -> None: ...


class Worker:
    """Process that runs a `System` and forwards calls to it."""

    def __init__(self, make: Callable[..., System], *arguments: Any) -> None:
        context = multiprocessing.get_context("spawn")
        self.connection, other_end = context.Pipe()
        self.process = context.Process(target=serve, args=(other_end, make, arguments), daemon=True)
        self.process.start()
        other_end.close()
        self.pid = self.process.pid
        self.call("ready")

    def call(self, method: str, *arguments: Any) -> Any:
        self.connection.send((method, arguments))
        result, error = self.connection.recv()
        if error:
            raise RuntimeError(error)
        return result

    def receive(self) -> None:
        self.call("receive")

    def settle(self) -> None:
        self.call("settle")

    def ask(self, question: Question) -> Answer:
        return self.call("ask", question)

    def disk_bytes(self) -> int:
        return self.call("disk_bytes")

    def close(self) -> None:
        self.call("close")
        self.connection.close()
        self.process.join()


def serve(connection: Connection, make: Callable[..., System], arguments: tuple) -> None:
    """Runs calls until the other end closes the connection."""
    system = None
    while True:
        try:
            method, parameters = connection.recv()
        except EOFError:
            return
        try:
            system = system or make(*arguments)
            result = None if method == "ready" else getattr(system, method)(*parameters)
            connection.send((result, None))
        except Exception:
            connection.send((None, traceback.format_exc()))


def folder_bytes(folder: pathlib.Path) -> int:
    """Returns the disk space that the files of a folder take."""
    return sum(file.stat().st_blocks * 512 for file in folder.rglob("*") if file.is_file())
