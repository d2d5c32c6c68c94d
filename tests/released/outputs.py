"""Records what other systems get from a node: events at destinations, Delta tables, files of single events, and log lines."""

import base64
import csv
import gzip
import hmac
import importlib
import json
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import unquote

import cases
from cases import RANGE, at, fields
from scenarios import complete_answer, counted
from session import Session, request

from nodes import until

DUCKDB = "duckdb==1.5.5"
SECRET = b"s" * 32
EVENTS: list[dict] = [
    {"url": "/a", "dimensions": {"author": "Ann Lee, Bo Chen", "title": 'Café "Tide"'}, "values": {"bytes": 7, "load_ms": 120}},
    {"url": "/b", "kind": "signup", "dimensions": {"plan": "year"}, "values": {"seats": 3}, "properties": {"a": [1.5, {"b": None}]}},
]
# Each event goes to a coordinator and to an edge.
EVENT_COUNT = 2 * len(EVENTS)
TABLES = {"rows": "tables/rows", "receipts": "tables/receipts", "raw": "raw", "events": "tables/events", "all_events": "tables/all_events"}
# Columns whose values are random, or depend on the moment.
VOLATILE_COLUMNS = {"id", "producer", "seq", "sealed_at", "commit", "committed_at", "handed_on"}


def install_duckdb() -> bool:
    """Imports the reader of Parquet files, before any thread needs it. Returns false if it is not available."""
    folder = Path(__file__).resolve().parents[2] / "target" / DUCKDB.replace("==", "-")
    if not folder.exists():
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--target", folder, DUCKDB], capture_output=True)
    sys.path.append(str(folder))
    try:
        importlib.import_module("duckdb")
    except ImportError:
        print(f"SKIPPED the rows of Delta tables: {DUCKDB} cannot be installed")
        return False
    return True


def start_receiver(session: Session) -> tuple[str, list[dict]]:
    """Returns the address of a server that accepts every post, and the list to which it adds them."""
    received: list[dict] = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            body = gzip.decompress(body) if self.headers["Content-Encoding"] == "gzip" else body
            received.append({"path": self.path, "headers": {name.lower(): value for name, value in self.headers.items()}, "body": body})
            self.send_response(200)
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"{}")

        def log_message(self, *_) -> None:
            pass

    server = session.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Receiver))
    threading.Thread(target=server.serve_forever, args=[0.05]).start()
    session.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}", received


def fill_journal(session: Session) -> None:
    """Leaves all events uncommitted, so that the next node makes one commit of them."""
    node = session.node("--data data --settle 1h")
    edge = session.edge(node, "--batch-age 1ms --sites edge.example")
    events = [event | {"time": at(number), "visitor": "ann"} for number, event in enumerate(EVENTS)]
    request(node.http, "POST /v1/events", [event | {"site": "a.example"} for event in events])
    request(edge.http, "POST /v1/collect", {"site": "edge.example", "events": events}, {"User-Agent": cases.BROWSER})
    edge.stop()
    node.stop()


def by_page(rows, site: str = "site", url: str = "url") -> dict:
    return {f"{row[site]}{row.get(url, '')}": row | dict.fromkeys(VOLATILE_COLUMNS & set(row)) for row in rows}


def write_destinations(session: Session) -> dict[str, list[dict]]:
    """Writes `node.toml`. Returns the lists that get the posts of each destination."""
    (session.folder / "secret").write_text(f"whsec_{base64.b64encode(SECRET).decode()}")
    text = f'[destinations.file]\nkind = "file"\naddress = "{session.folder}/exported"\n'
    received = {}
    for name, kind in {"webhook": "webhook", "mixpanel": "mixpanel", "datadog": "datadog", "mapped": "webhook"}.items():
        address, received[name] = start_receiver(session)
        text += f'[destinations.{name}]\nkind = "{kind}"\naddress = "{address}"\nsecret_file = "secret"\n'
    text += 'filter = ["kind=view"]\nmapping = { host = "site", page = "url", at = "time", on = "device", size = "bytes" }\n'
    (session.folder / "node.toml").write_text(text)
    return received


def delivered(name: str, post: dict) -> dict:
    """Returns the events or counts in a post to a destination, each under a name."""
    text = post["body"].decode()
    if name == "datadog":
        series = [one | {"tags": sorted(tag for tag in one["tags"] if not tag.startswith("commit:"))} for one in json.loads(text)["series"]]
        return {",".join(one["tags"]): one for one in series}
    if name == "mixpanel":
        events = json.loads(text) if text.startswith("[") else map(json.loads, text.splitlines())
        return by_page(one["properties"] | {"event": one["event"], "$insert_id": bool(one["properties"]["$insert_id"])} for one in events)
    headers = post["headers"]
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{text}".encode()
    assert headers["webhook-signature"] == f"v1,{base64.b64encode(hmac.digest(SECRET, signed, 'sha256')).decode()}"
    return by_page(json.loads(text)["data"], *(["host", "page"] if name == "mapped" else []))


def record_destination(session: Session, name: str, posts: list[dict], count: int) -> None:
    def probe():
        events = {key: event for post in posts for key, event in delivered(name, post).items()}
        return len(events) >= count and {"path": posts[0]["path"], "headers": dict.fromkeys(posts[0]["headers"]), "events": events}

    session.record(f"destination {name}", until(f"{name} has all events", probe))


def read_table(folder: Path) -> dict:
    """Returns the protocol, the columns and the rows of a Delta table that was written once."""
    actions = [json.loads(line) for log in sorted(folder.glob("_delta_log/*.json")) for line in log.read_text().splitlines()]
    latest = {kind: content for action in actions for kind, content in action.items()}
    columns = {column["name"]: column for column in json.loads(latest["metaData"]["schemaString"])["fields"]}
    table = {"protocol": latest["protocol"], "partitions": latest["metaData"]["partitionColumns"], "columns": columns}
    table["positions"] = {name: position for position, name in enumerate(columns)}
    if duckdb := sys.modules.get("duckdb"):
        files = [str(folder / unquote(action["add"]["path"])) for action in actions if "add" in action]
        with duckdb.connect(config={"autoinstall_known_extensions": False}) as connection:
            rows = connection.execute("SELECT to_json(row) FROM read_parquet(?, union_by_name = true) row", [files]).fetchall()
        table |= {"count": len(rows), "rows": by_page(json.loads(text) for (text,) in rows)}
    return table


def exports(session: Session) -> None:
    fill_journal(session)
    received = write_destinations(session)
    node = session.node("--data data --settle 100ms --compact-after 2d --config node.toml")
    for name, count in {"webhook": EVENT_COUNT, "mixpanel": EVENT_COUNT, "datadog": EVENT_COUNT, "mapped": 2}.items():
        record_destination(session, name, received[name], count)

    def read_files():
        lines = [line for file in (session.folder / "exported").rglob("*.jsonl") for line in file.read_text().splitlines()]
        return len(lines) >= EVENT_COUNT and {"events": by_page(map(json.loads, lines))}

    session.record("destination file", until("the files have all events", read_files))
    reply = request(node.http, f"GET /v1/events?site=*&{RANGE}&format=csv")
    session.record("file of events", {"status": reply["status"], "events": by_page(csv.DictReader(reply.get("lines", [])))})
    node.stop()
    for name, folder in TABLES.items():
        status = session.run(f"tables --tables {name} --data data --shards 2").returncode
        session.record(f"table {name}", {"exit": status} | (read_table(session.folder / "data/history" / folder) if status == 0 else {}))


def tags_of_links(session: Session) -> None:
    """Records the filters that let a view pass whose link has capital letters: in a query, and at a destination."""
    # Each filter has the dimensions of a server's event that passes it in every release.
    filters = {
        "campaign=Spring_Sale": {"campaign": "Spring_Sale"},
        "campaign^=Spring": {"campaign": "Spring"},
        "campaign*=Sale": {"campaign": "Sale"},
        "source^=Morning": {"source": "Morning"},
        "campaign!^=Spring": {"campaign": "other"},
    }
    node = session.node("--data data --settle 1h")
    edge = session.edge(node, "--batch-age 1ms --sites a.example")
    view = {"url": "/offer?utm_campaign=Spring_Sale&utm_source=Morning+Brief", "time": at(0)}
    request(edge.http, "POST /v1/collect", {"site": "a.example", "events": [view]}, {"User-Agent": cases.BROWSER})
    edge.stop()
    query = f"GET /v1/query?site=a.example&{RANGE}&groupBy=url"
    for text in filters:
        session.record(f"link and a query with {text}", {"passes": bool(complete_answer(node, f"{query}&filter={text}")["rows"])})
    # These events share the commit of the view. So a destination that has one of them has also judged the view.
    control = {"site": "a.example", "url": "/offer", "time": at(0), "kind": "share"}
    request(node.http, "POST /v1/events", [control | {"dimensions": dimensions} for dimensions in filters.values()])
    node.stop()
    (session.folder / "secret").write_text(f"whsec_{base64.b64encode(SECRET).decode()}")
    settings = ""
    received = {}
    for number, text in enumerate(filters):
        address, received[text] = start_receiver(session)
        settings += f'[destinations.d{number}]\nkind = "webhook"\naddress = "{address}"\nsecret_file = "secret"\nfilter = ["{text}"]\n'
    (session.folder / "node.toml").write_text(settings)
    node = session.node("--data data --settle 100ms --compact-after 2d --config node.toml")
    node.until("each destination has a post", lambda: all(received.values()))
    for text, posts in received.items():
        kinds = [event["kind"] for event in json.loads(posts[0]["body"])["data"]]
        session.record(f"link and a destination with {text}", {"passes": "view" in kinds})


def log_filters(session: Session) -> None:
    """Selects log lines by the paths that their modules have in the releases."""
    messages = ["shard ownership changed", "counted the blocks of the journal", "stopping; Ctrl-C", ": stopped\n"]
    for version, paths in {
        "0.3.0": "tidemark_node::anti_entropy tidemark_node::background tidemark::shutdown tidemark::serve",
        "0.4.0": "tidemark_node::replication tidemark_node::upkeep tidemark::process::shutdown tidemark::commands::serve",
    }.items():
        # The first two log the addresses of the node.
        levels = fields("@=info", "tidemark_node::start", "tidemark_coordinator", *paths.split())
        node = session.node(f"--log error,{','.join(levels)}")
        counted(node, "a.example")
        node.stop()
        session.record(f"log with the paths of {version}", {text.strip(": \n"): True for text in messages if text in node.log})


ALL = [exports, tags_of_links, log_filters]
