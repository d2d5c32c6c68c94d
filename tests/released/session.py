"""Runs one program in a folder of its own, and records what it does.

Owns: command lines, requests, and reducing a reply to what programs can rely on. Does not own: the cases, and the comparison.
"""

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

# Fields with prose, random values, or values that depend on the moment. Only their presence counts.
VOLATILE = {
    *("message", "what", "remedy", "problem", "explanation", "text", "version"),
    *("id", "producer", "seq", "next", "address", "incarnation", "resume", "token", "known"),
    *("asOf", "sealedAt", "refusedAt", "receivedAt", "committedAt", "tookMs", "freshnessMs"),
}


def stable(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: "present" if key in VOLATILE else stable(field) for key, field in value.items()}
    return [stable(element) for element in value] if isinstance(value, list) else value


def names(value: Any) -> dict:
    """Returns only the names of fields. A list has those of all its elements."""
    if isinstance(value, list):
        return {key: field for element in value for key, field in names(element).items()}
    return {key: names(field) for key, field in value.items()} if isinstance(value, dict) else {}


def parse_json(text: str) -> Any:
    """Parses one value, or one per line. Returns None for other texts."""
    with contextlib.suppress(ValueError):
        return json.loads(text)
    with contextlib.suppress(ValueError):
        return [json.loads(line) for line in text.splitlines()] or None
    return None


def parse_csv(text: str) -> dict:
    return {"bom": text.startswith("\ufeff"), "lines": text.removeprefix("\ufeff").splitlines()}


def request(address: str, line: str, body: Any = None, headers: dict | None = None) -> dict:
    """Sends a request like `GET /path`. Of a stream, it reads the first message."""
    method, path = line.split(" ", 1)
    if isinstance(body, dict | list):
        body = json.dumps(body)
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, quote(path, safe="/?&=%,:*"), body.encode() if isinstance(body, str) else body, headers or {})
        reply = connection.getresponse()
        kind = reply.getheader("content-type", "").split(";")[0]
        data = next(row[5:] for row in reply if row.startswith(b"data:")) if kind == "text/event-stream" else reply.read()
    text = data.decode(errors="replace")
    seen: dict = {"status": reply.status, "type": kind}
    seen |= {name: value for name, value in reply.getheaders() if name in ("access-control-allow-origin", "www-authenticate")}
    if kind == "text/csv":
        return seen | parse_csv(text)
    if path == "/metrics" and reply.status == 200:
        return seen | parse_metrics(text)
    return seen | {"body": parse_json(text)}


def parse_metrics(text: str) -> dict:
    labels: dict = {}
    totals: dict = {}
    for name, pairs, number in re.findall(r"^(\w+)(\{.*\})? (\S+)$", text, re.M):
        labels[name] = dict.fromkeys(re.findall(r'(\w+)="', pairs))
        totals[name] = totals.get(name, 0) + float(number)
    return {"types": dict(re.findall(r"^# TYPE (\w+) (\w+)", text, re.M)), "labels": labels, "totals": totals}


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

    def __init__(self, program: Path, folder: Path, releases: dict[str, Path]):
        super().__init__()
        self.program = program
        self.folder = folder
        # Released programs that this one is compared with, by version.
        self.releases = releases
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "TMPDIR": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
        self.results: dict[str, Any] = {}
        self.servers = 0

    def record(self, case: str, result: dict) -> None:
        assert case not in self.results, case
        self.results[case] = stable(result)

    def run(self, line: str, program: Path | None = None) -> subprocess.CompletedProcess:
        arguments = [str(program or self.program), *shlex.split(line)]
        return subprocess.run(arguments, cwd=self.folder, env=self.environment, input="", capture_output=True, text=True, timeout=TIMEOUT)

    def command(self, line: str, program: Path | None = None) -> dict:
        ended = self.run(line, program)
        return {"exit": ended.returncode} | (parse_csv(ended.stdout) if "--csv" in line else {"body": parse_json(ended.stdout)})

    def serve(self, line: str, environment: dict | None = None, program: Path | None = None) -> Server:
        """Starts a server, and waits until it is ready or has ended."""
        self.servers += 1
        log = self.folder / f"server-{self.servers}.log"
        command = [program or self.program, *shlex.split(line)]
        return self.enter_context(Server(command, log, cwd=self.folder, env=self.environment | (environment or {})))

    def node(self, flags: str = "", environment: dict | None = None) -> Server:
        data = "" if "--data" in flags else f"--data data-{self.servers}"
        return self.serve(f"node --single --id n --shards 2 --listen 127.0.0.1:0 --http 127.0.0.1:0 {data} {flags}", environment)

    def edge(self, node: Server, flags: str, program: Path | None = None) -> Server:
        return self.serve(f"edge --listen 127.0.0.1:0 --to {node.grpc} --spool spool-{self.servers} {flags}", program=program)
