"""Starts nodes and other servers on loopback, for all scripts that test or measure the program.

Needs only the standard library, because the scripts run in many virtual environments.
"""

import atexit
import collections
import contextlib
import http.client
import os
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

# Seconds of each wait.
TIMEOUT = 120
# Tidemark's variables would replace the defaults. Tests must never use the credentials of the machine, or ask a cloud for them.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("TIDEMARK_", "AWS_"))}
ENVIRONMENT["AWS_EC2_METADATA_DISABLED"] = "true"

_reserved_ports: collections.deque[socket.socket] = collections.deque(maxlen=256)


def free_port() -> int:
    """Reserves a port with a socket that never listens. A server with SO_REUSEADDR can use it, and the system assigns it to no other."""
    while True:
        reservation = socket.socket()
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        _reserved_ports.append(reservation)
        with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as gossip:
            gossip.bind(reservation.getsockname())
            return reservation.getsockname()[1]


def until(what: str, probe: Callable[[], Any], timeout: float = TIMEOUT) -> Any:
    """Returns the first true result of a probe. The pauses grow, so that a long wait takes little CPU time from a server."""
    deadline = time.monotonic() + timeout
    pause = 0.02
    while not (result := probe()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout} s in vain until {what}")
        time.sleep(pause)
        pause = min(pause * 1.2, 0.2)
    return result


def fetch(port: int, path: str, body: str | None = None, timeout: float = TIMEOUT) -> str | None:
    """Sends a GET, or a POST with JSON. Returns the body of the reply, or None without a successful one."""
    with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)) as connection:
        connection.request("GET" if body is None else "POST", path, body, {"Content-Type": "application/json"})
        reply = connection.getresponse()
        if reply.status < 300:
            return reply.read().decode()
    return None


class Process(subprocess.Popen):
    """Process whose output goes to a log. It is killed at the end of its `with` block, or of the script."""

    def __init__(self, command: Sequence[object], log: Path | None = None, env: Mapping[str, str] = ENVIRONMENT, **options: Any) -> None:
        self.log_file = log.open("w+b") if log else tempfile.TemporaryFile()  # noqa: SIM115 (`__exit__` closes it)
        options = {"stdin": subprocess.DEVNULL, "stdout": self.log_file, "stderr": self.log_file, **options}
        super().__init__([str(word) for word in command], env=env, **options)
        atexit.register(self.kill)

    def __exit__(self, *error: Any) -> None:
        self.kill()
        super().__exit__(*error)
        self.log_file.close()

    @property
    def log(self) -> str:
        # A plain read would move the position at which the process writes.
        descriptor = self.log_file.fileno()
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def has_ended(self) -> bool:
        return self.poll() is not None

    def failure(self, what: str) -> RuntimeError:
        return RuntimeError(f"{what}: {self.args!r}\n{self.log[-3000:]}")

    def until(self, what: str, probe: Callable[[], Any], timeout: float = TIMEOUT) -> Any:
        """Waits like `until`, also through refused connections. Fails with the log, and at once if the process ends."""

        def attempt() -> Any:
            if self.has_ended():
                raise self.failure(f"the process ended before {what}")
            with contextlib.suppress(ConnectionError):
                return probe()

        try:
            return until(what, attempt, timeout)
        except TimeoutError as error:
            raise self.failure(str(error)) from None

    def logged(self, pattern: str) -> str:
        """Waits for the word that follows a pattern in the log."""
        return self.until(f"the log has {pattern!r}", lambda: re.search(pattern + r"(\S+)\s", self.log))[1]

    def stop(self, timeout: float = TIMEOUT) -> int:
        """Sends SIGTERM, and returns the exit code."""
        self.terminate()
        try:
            return self.wait(timeout)
        except subprocess.TimeoutExpired:
            raise self.failure(f"the process does not stop within {timeout} s") from None


class Server(Process):
    """Node, coordinator or edge that serves plain HTTP on a port."""

    def __init__(self, command: Sequence[object], port: int, **options: Any) -> None:
        super().__init__(command, **options)
        self.port = port
        self.address = f"127.0.0.1:{port}"

    def until_ready(self, timeout: float = TIMEOUT) -> None:
        self.until("it is ready", lambda: fetch(self.port, "/readyz") is not None, timeout)

    def metric(self, name: str, label: str = "") -> float:
        """Returns the sum of a metric's series, or of those with a label like `read="since"`."""
        text = fetch(self.port, "/metrics")
        if text is None:
            raise self.failure("the server does not answer")
        return sum(float(value) for value in re.findall(rf"^tidemark_{name}\b.*{label}.* (\S+)$", text, re.MULTILINE))


class SingleNode(Server):
    """`tidemark node --single`. The node has the address `grpc`, and its coordinator has `address`."""

    def __init__(self, program: Path | str, data: Path | str, *flags: object, grpc: str = "", **options: Any) -> None:
        self.grpc = grpc or f"127.0.0.1:{free_port()}"
        port = free_port()
        command = [program, "node", "--single", "--data", data, "--listen", self.grpc, "--http", f"127.0.0.1:{port}", *flags]
        super().__init__(command, port, **options)
