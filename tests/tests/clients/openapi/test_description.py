"""Sends generated requests, valid and invalid, to every route of a coordinator and an edge, with Schemathesis.

No request may get a server error, or a status, media type or JSON outside the OpenAPI description. TIDEMARK_PROGRAM names the program,
EXAMPLES the number of random requests per route, and SEED their seed.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path
from typing import Any

import schemathesis
from schemathesis.checks import not_a_server_error
from schemathesis.specs.openapi.checks import content_type_conformance, response_schema_conformance, status_code_conformance

sys.path.insert(0, str(Path(__file__).resolve().parents[3]))

from nodes import TIMEOUT, Server, SingleNode, free_port

PROGRAM = os.environ["TIDEMARK_PROGRAM"]
SITE = "example.com"
CHECKS: list[Any] = [not_a_server_error, status_code_conformance, content_type_conformance, response_schema_conformance]


def strict_description(url: str) -> dict[str, Any]:
    """Returns the description of a server. Clients must accept further fields, but this version may send none."""
    with urllib.request.urlopen(f"{url}/openapi.json") as reply:
        description: dict[str, Any] = json.load(reply)
    for schema in description["components"]["schemas"].values():
        schema["additionalProperties"] = False
    return description


class DescriptionTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        tokens = ["--tokens", f"{self.folder}/tokens"]
        make = [PROGRAM, "token", "make", *tokens, "--site", "*", "--scope", "ingest,query,events,admin"]
        token = subprocess.run(make, check=True, capture_output=True, text=True).stdout.strip()
        (self.folder / "token").write_text(token)
        self.bearer = f"Bearer {token}"
        node = self.enterContext(SingleNode(PROGRAM, self.folder / "data", "--shards", "2", *tokens, log=self.folder / "node.log"))
        node.until_ready()
        self.coordinator = f"http://{node.address}"
        port = free_port()
        command = [PROGRAM, "edge", "--listen", f"127.0.0.1:{port}", "--to", f"http://{node.grpc}", "--token-file", f"{self.folder}/token"]
        command += ["--sites", SITE, "--spool", f"{self.folder}/spool", "--address-rate", "0", *tokens]
        edge = self.enterContext(Server(command, port, log=self.folder / "edge.log"))
        edge.until_ready()
        self.edge = f"http://{edge.address}"

    def succeed(self, url: str, method: str, path: str, **parts: Any) -> None:
        """Checks the reply to a valid request that chance would hardly find."""
        case = schemathesis.openapi.from_dict(strict_description(url))[path][method].Case(**parts)
        reply = case.call_and_validate(base_url=url, headers={"Authorization": self.bearer}, checks=CHECKS)
        self.assertEqual(reply.status_code, 200, reply.text)

    def fuzz(self, url: str) -> None:
        (self.folder / "openapi.json").write_text(json.dumps(strict_description(url)))
        (self.folder / "schemathesis.toml").write_text("max-stream-events = 1\n")
        command = [str(Path(sys.executable).with_name("schemathesis")), "run", "openapi.json", "--url", url, "--no-color"]
        command += ["--checks", ",".join(check.__name__ for check in CHECKS), "--header", f"Authorization: {self.bearer}"]
        command += ["--max-examples", os.environ.get("EXAMPLES", "100"), "--seed", os.environ.get("SEED", "1")]
        command += ["--phases", "examples,coverage,fuzzing", "--suppress-health-check", "all", "--request-timeout", str(TIMEOUT)]
        hooks = {"SCHEMATHESIS_HOOKS": "hooks", "PYTHONPATH": str(Path(__file__).resolve().parent), "PYTHONDONTWRITEBYTECODE": "1"}
        self.assertEqual(subprocess.run(command, cwd=self.folder, env=os.environ | hooks, check=False).returncode, 0)
        for log in self.folder.glob("*.log"):
            self.assertNotIn("panicked", log.read_text())

    def test_coordinator(self) -> None:
        views = [{"url": "/storm", "visitor": str(reader), "dimensions": {"title": "Storm", "colour": "red"}} for reader in range(20)]
        post = {"site": SITE, "events": [*views, {"url": ""}]}
        self.succeed(self.coordinator, "POST", "/v1/events", body=post, media_type="application/json")
        export = f"date,page,views\n{time.strftime('%Y-%m-%d', time.gmtime())},/storm,21\n"
        self.succeed(self.coordinator, "POST", "/v1/compare", query={"site": SITE}, body=export, media_type="application/octet-stream")
        self.fuzz(self.coordinator)

    def test_edge(self) -> None:
        self.succeed(self.edge, "POST", "/v1/collect", body={"site": SITE, "events": [{"url": "/"}, {"url": ""}]})
        self.fuzz(self.edge)


if __name__ == "__main__":
    unittest.main()
