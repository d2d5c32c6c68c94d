"""Uses SeaweedFS as S3 for ingest, compaction, backup, restore and move.

    PYTHONPATH=tests python3 tests/neighbours/seaweedfs.py PROGRAM

The backups go to a bucket with Object Lock, and each location begins with a folder marker. SeaweedFS checks signatures.
Prints SKIPPED if it cannot be installed from conda-forge.
"""

import hashlib
import json
import re
import subprocess
from collections import Counter
from pathlib import Path

from neighbours.tools import TARGET, free_ports, from_conda, main, require, run
from neighbours.traffic import Event, make_events, send, views_by_page
from nodes import Process, until
from session import Server, Session

VERSION = "4.18"
WEED = TARGET / f"seaweedfs-{VERSION}/bin/weed"
PARTS = ["master", "volume", "filer", "s3"]
KEY, SECRET, REGION = "test", "test-secret", "us-east-1"
RETENTION = """<ObjectLockConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><ObjectLockEnabled>Enabled</ObjectLockEnabled>
<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"""


def install() -> None:
    require("curl")
    from_conda(WEED, f"seaweedfs={VERSION}")


class SeaweedFs:
    """Server on loopback, which the programs of a session use as their S3."""

    def __init__(self, session: Session, volume_mb: int = 16) -> None:
        self.session = session
        folder = session.folder / "weed"
        folder.mkdir()
        identity = {"name": KEY, "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
        (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        ports = free_ports([f"{part}.{port}" for part in PARTS for port in ("port", "port.grpc")])
        command = [str(WEED), "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
        command += ["-master.peers=none", f"-master.volumeSizeLimitMB={volume_mb}", "-volume.max=50", "-volume.minFreeSpace=0"]
        command += ["-master.raftHashicorp", "-master.electionTimeout=1s"]
        command += ["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
        command += [f"-{name}={port}" for name, port in ports.items()]
        for part in PARTS:
            # No flag moves these sockets.
            session.callback(Path(f"/tmp/seaweedfs-{part}-grpc-{ports[part + '.port.grpc']}.sock").unlink, missing_ok=True)
        server = session.enter_context(Process(command, session.folder / "weed.log", session.environment, cwd=folder))
        self.url = f"http://127.0.0.1:{ports['s3.port']}"
        session.environment |= {"AWS_ENDPOINT_URL": self.url, "AWS_ALLOW_HTTP": "true", "AWS_REGION": REGION}
        session.environment |= {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
        server.until("SeaweedFS creates a bucket", lambda: self.call("PUT", "history") is not None)

    def call(self, method: str, path: str, body: str = "", headers: tuple[str, ...] = ()) -> str:
        command = ["curl", "-sS", "--fail-with-body", "--max-time", "30", "--aws-sigv4", f"aws:amz:{REGION}:s3", "-u", f"{KEY}:{SECRET}"]
        for header in (*headers, "content-type: application/xml", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}"):
            command += ["-H", header]
        command += ["-X", method, "--data-binary", body, f"{self.url}/{path}"]
        reply = subprocess.run(command, env=self.session.environment, capture_output=True, text=True)
        if reply.returncode != 0:
            raise ConnectionError(f"{method} {path}: {reply.stderr} {reply.stdout}")
        return reply.stdout

    def has_compacted_day(self) -> bool:
        keys = self.call("GET", "history?list-type=2")
        return all(re.search(f"<Key>first/{folder}/[^<]", keys) for folder in ("days", "replacements"))


def start_node(session: Session, flags: str) -> Server:
    """Waits for the store, too: a new SeaweedFS delays writes for 15 s, and a node is ready without its store."""
    node = session.node(flags)
    until("the node has joined its store", lambda: views_by_page(node) is not None)
    return node


def check_store(session: Session, stage: str, store: str, events: list[Event]) -> None:
    """Asks a node without a journal, and recounts the stored events."""
    node = start_node(session, f"--store {store} --compact-after 1year")
    assert views_by_page(node) == Counter(event["url"] for event in events), stage
    assert node.stop() == 0
    run(session, f"verify --store {store} --since 10d")
    print(f"{stage}: {store} has its {len(events)} events", flush=True)


def check_all(session: Session) -> None:
    s3 = SeaweedFs(session)
    s3.call("PUT", "locked", headers=("x-amz-bucket-object-lock-enabled: true",))
    s3.call("PUT", "locked?object-lock=", RETENTION)
    first, backups, restored, moved = "s3://history/first", "s3://locked/backups", "s3://history/restored", "s3://history/moved"
    for location in (first, backups, restored, moved):
        s3.call("PUT", location.removeprefix("s3://") + "/")

    events = make_events(4, 500)
    node = start_node(session, f"--store {first} --settle 0s --compact-after 1year")
    send(node, events)
    assert node.stop() == 0
    check_store(session, "ingest", first, events)
    run(session, f"backup --store {first} --to {backups}")

    node = start_node(session, f"--store {first} --compact-after 0s")
    until("the day is compacted", s3.has_compacted_day)
    assert node.stop() == 0
    check_store(session, "compaction", first, events)

    assert "deleted backups" in run(session, f"backup --store {first} --to {backups} --keep-backups 0s")
    assert "copied 0 objects" in run(session, f"backup --store {first} --to {backups}")
    run(session, f"restore --from {backups} --store {restored}")
    check_store(session, "backup and restore", restored, events)

    # The node runs during the move, and keeps later events in its journal.
    node = start_node(session, f"--store {restored} --data moving --drain-timeout 1s")
    run(session, f"move --store {restored} --to {moved}")
    later = make_events(1, 100)
    send(node, later)
    node.stop()
    assert start_node(session, f"--store {moved} --data moving --settle 0s").stop() == 0
    check_store(session, "move", moved, events + later)


if __name__ == "__main__":
    main("SeaweedFS", install, check_all)
