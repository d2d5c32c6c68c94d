"""Runs the program in a folder of its own, for scripts that try it beside other products."""

import contextlib
import http.client
import json
import os
import re
import shlex
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import quote

from nodes import TIMEOUT, Process, until


def request(address: str, line: str, body: Any = None, headers: dict | None = None) -> dict:
    """Sends a request like `GET /path`. Returns the `status` and the `type` of the reply, and its `body` if that is JSON."""
    method, path = line.split(" ", 1)
    if isinstance(body, dict | list):
        body = json.dumps(body)
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, quote(path, safe="/?&=%,:*"), body.encode() if isinstance(body, str) else body, headers or {})
        reply = connection.getresponse()
        kind = reply.getheader("content-type", "").split(";")[0]
        data = reply.read()
    return {"status": reply.status, "type": kind, "body": json.loads(data) if kind.endswith("json") else None}


class Server(Process):
    """Server that is ready, or has refused its settings. Its addresses come from its log."""

    def __init__(self, command: list, log: Path, **options: Any):
        super().__init__(command, log, **options)
        until(f"{command} starts", lambda: self.has_ended() or re.search("is listening.*\n", self.log))
        self.grpc = self.address("the node serves")
        self.http = self.address("is listening")
        if not self.has_ended():
            self.until("it is ready", lambda: request(self.http, "GET /readyz")["status"] == 200)

    def address(self, message: str) -> str:
        match = re.search(message + r".*?(127\.0\.0\.1:\d+)", self.log)
        return match[1] if match else ""


class Session(contextlib.ExitStack):
    """Kills its servers at the end."""

    def __init__(self, program: Path, folder: Path):
        super().__init__()
        self.program = program
        self.folder = folder
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "TMPDIR": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
        self.servers = 0

    def run(self, line: str, program: Path | None = None) -> subprocess.CompletedProcess:
        arguments = [str(program or self.program), *shlex.split(line)]
        return subprocess.run(arguments, cwd=self.folder, env=self.environment, input="", capture_output=True, text=True, timeout=TIMEOUT)

    def serve(self, line: str, environment: dict | None = None) -> Server:
        """Starts a server, and waits until it is ready or has ended."""
        self.servers += 1
        log = self.folder / f"server-{self.servers}.log"
        command = [self.program, *shlex.split(line)]
        return self.enter_context(Server(command, log, cwd=self.folder, env=self.environment | (environment or {})))

    def node(self, flags: str = "", environment: dict | None = None) -> Server:
        data = "" if "--data" in flags else f"--data data-{self.servers}"
        return self.serve(f"node --single --id n --shards 2 --listen 127.0.0.1:0 --http 127.0.0.1:0 {data} {flags}", environment)
