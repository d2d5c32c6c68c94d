"""Runs the program with the settings of deploy/."""
import json
import os
import re
import ssl
import tempfile
import urllib.error
import urllib.request
from pathlib import Path

import nodes

from .report import Failed, Skipped, expect
from .tools import DEPLOY, ROOT, run


def until(what, condition):
    """Waits for a condition, and fails after a timeout with the condition's last error."""
    last = None

    def attempt():
        nonlocal last
        try:
            return condition()
        except (OSError, Failed) as why:
            last = why

    try:
        return nodes.until(what, attempt)
    except TimeoutError as why:
        raise Failed(f"{why} ({last})") from why


class Program:
    def __init__(self, path, without):
        self.path, self.without = path, without

    @classmethod
    def find(cls, named, without):
        """Finds the given program, or the latest build."""
        built = [ROOT / "target" / kind / "tidemark" for kind in ("debug", "release")]
        built = sorted((path for path in built if path.exists()), key=lambda path: path.stat().st_mtime)
        return cls(named.resolve() if named else built[-1] if built else None, without)

    def there(self):
        """Returns the program's path. Fails the check if it does not exist."""
        expect(self.path and self.path.exists(), "the program is not built: run `cargo build -F dev`, or give --program")
        return self.path

    def has(self, part):
        """Returns True if this build has a part."""
        return part not in self.without

    def needs(self, part):
        """Skips the check if this build lacks a part."""
        if not self.has(part):
            raise Skipped(f"this build of the program is without {part}")

    def environment(self, settings, extra_path=()):
        """Returns the environment of a process: these settings, without Tidemark's and AWS's variables of this machine."""
        kept = dict(nodes.ENVIRONMENT)
        kept["PATH"] = os.pathsep.join([*map(str, extra_path), str(self.there().parent), kept.get("PATH", "")])
        if not self.has("tls"):
            settings = {name: value for name, value in settings.items() if name not in ("TIDEMARK_TLS", "TIDEMARK_TOKENS")}
        return kept | settings

    def run(self, *arguments, settings=None):
        """Runs a command, and waits for its end."""
        return run(self.there(), *arguments, env=self.environment(settings or {}))

    def knows(self, role, names):
        """Checks that a command supports these environment variables. It would silently ignore unknown ones."""
        known = set(re.findall(r"\[env: (\w+)", self.run(role, "--help")))
        lacking = {name for name in names if name.startswith("TIDEMARK_")} - known
        if not self.has("tls"):
            lacking -= {"TIDEMARK_TLS", "TIDEMARK_TOKENS"}
        expect(not lacking, f"`tidemark {role}` does not know {', '.join(sorted(lacking))}")

    def secrets(self, folder, names):
        """Creates certificates, tokens and a gossip key as an operator does."""
        if self.has("tls"):
            run(DEPLOY / "make-secrets", folder, *names, env=self.environment({}))
        else:
            (folder / "cluster").mkdir(parents=True)
            (folder / "cluster" / "key.toml").write_text('cluster_key = "sixteen characters"\n')

    def start(self, arguments, settings, prefix=(), within=None):
        """Starts a member, and writes its log to a file."""
        return Member(self, [*prefix, within or self.there(), *arguments], self.environment(settings))


class Member(nodes.Process):
    def __init__(self, program, command, environment):
        super().__init__(command, env=environment)
        self.program = program

    def until_answers(self, address, path, ca=None):
        """Waits until a page returns 200."""

        def answers():
            if self.has_ended():
                raise self.failure(f"it ended with {self.returncode}")
            return get(self.program, address, path, ca)[0] == 200

        try:
            until(f"{address}{path} answers", answers)
        except Failed as why:
            raise self.failure(str(why)) from why

    def is_closed_server(self):
        """Checks that `serve` prints a link for its owner, and gives strangers the tracker but no numbers."""
        address = self.until("it prints a link", lambda: re.search(r"http://(\S+)/#join=", self.log))[1]
        self.until_answers(address, "/r/s.js")
        status, text = get(self.program, address, "/v1/query?site=example.com")
        expect(status == 401, f"a stranger gets {status}: {text}")

    def stops_well(self, within_s):
        """Stops the member with SIGTERM. Fails if it is slow or exits with an error."""
        if self.stop(within_s) != 0:
            raise self.failure(f"it ended with {self.returncode}")


def get(program, address, path, ca=None, token=None, body=None):
    """Requests a page, and returns its status and text. Verifies certificates."""
    scheme = "https" if program.has("tls") and ca else "http"
    headers = {"content-type": "application/json"} | ({"authorization": f"Bearer {token}"} if token else {})
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{scheme}://{address}{path}", data=data, headers=headers)
    context = None
    if scheme == "https":
        context = ssl.create_default_context(cafile=ca)
        # Newer versions of Python have stricter rules for CA certificates than TLS.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    try:
        with urllib.request.urlopen(request, timeout=10, context=context) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as reply:
        return reply.code, reply.read().decode()


def own_network():
    """Returns the first three bytes of loopback addresses that are most likely unique to this run."""
    number = os.getpid()
    return f"127.{64 + number // 250 % 128}.{1 + number % 250}"


def temporary():
    """Creates a temporary folder."""
    folder = ROOT / "target" / "deploy-check"
    folder.mkdir(parents=True, exist_ok=True)
    return tempfile.TemporaryDirectory(dir=folder, prefix="run-")


def read(path):
    """Returns a file's text without surrounding white space."""
    return Path(path).read_text().strip()
