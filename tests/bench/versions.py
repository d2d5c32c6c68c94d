"""Compares the CPU time per event of one or more versions of the program: python3 tests/bench/versions.py --help

Each program in turn receives the same input: large posts of a server to an edge, with views of made-up visitors and the engaged time on
each page; posts of the tracker in browsers, with one view each; or an access log to import.
"""

import argparse
import contextlib
import functools
import json
import os
import pathlib
import random
import selectors
import socket
import statistics
import sys
import tempfile
import time
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from bench.measure import cpu_seconds
from nodes import TIMEOUT, Process, SingleNode, fetch, free_port

ROOT = pathlib.Path(__file__).resolve().parents[2]
SITE = "example.com"
# User agents, with places for the version of a browser or the model of a phone.
AGENTS = [
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/{}.0.0.0 Safari/537.36",
    "Mozilla/5.0 (iPhone; CPU iPhone OS 17_{} like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/17 Mobile/15E148 Safari/604",
    "Mozilla/5.0 (Linux; Android 14; SM-{}) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/126.0.0.0 Mobile Safari/537.36",
]
# Different user agents of each kind.
VARIANTS = 3_000
REFERRERS = ["", "", "https://www.google.com/", "https://news.ycombinator.com/", "https://t.co/x"]
PAGES, VIEWS_OF_A_VISIT = 2_000, [1, 1, 1, 2, 2, 4]
SECONDS_OF_A_VIEW = 60
SERVER_CONNECTIONS, BROWSER_CONNECTIONS = 8, 200
UNLIMITED = "1000000000"
BROWSER_HEADERS = {
    "Content-Type": "text/plain;charset=UTF-8",
    "Accept": "*/*",
    "Origin": f"https://{SITE}",
    "Sec-Fetch-Site": "same-site",
    "Sec-Fetch-Mode": "cors",
    "Sec-Fetch-Dest": "empty",
    "Referer": f"https://{SITE}/",
    "Accept-Encoding": "gzip, deflate, br, zstd",
    "Accept-Language": "en-US,en;q=0.9",
}


class Run(NamedTuple):
    """CPU time of the edge or the import, and of the node; and the p99 of the edge's replies. All are in seconds."""

    sender: float
    node: float
    p99: float | None = None


def user_agent(numbers: random.Random) -> str:
    return numbers.choice(AGENTS).format(int(numbers.random() ** 2 * VARIANTS))


def page_path(numbers: random.Random) -> str:
    return f"/articles/some-words-of-a-title-{int(numbers.random() ** 3 * PAGES)}"


def events(count: int) -> list[dict]:
    """Generates events in the order of their times. Visits overlap."""
    numbers = random.Random(7)
    found: list[tuple[float, dict]] = []
    for visitor in range(count):
        if len(found) >= count:
            break
        moment, agent = numbers.random() * count, user_agent(numbers)
        for view in range(numbers.choice(VIEWS_OF_A_VISIT)):
            page = {"url": page_path(numbers), "visitor": f"customer {visitor}"}
            referrer = f"https://{SITE}/" if view else numbers.choice(REFERRERS)
            found.append((moment, {**page, "userAgent": agent, "referrer": referrer, "values": {"load_ms": 900}}))
            for _ in range(2):
                moment += numbers.random() * count / 100
                found.append((moment, {**page, "userAgent": agent, "kind": "engage", "values": {"engaged_ms": 15_000}}))
    found.sort(key=lambda event: event[0])
    return [event for _, event in found]


def http_post(post: dict, headers: dict[str, str]) -> bytes:
    body = json.dumps(post, separators=(",", ":")).encode()
    lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": f"stats.{SITE}", "Content-Length": len(body), **headers}.items())
    return f"POST /v1/collect HTTP/1.1\r\n{lines}\r\n".encode() + body


def browser_headers(numbers: random.Random) -> dict[str, str]:
    """Returns the headers of a new visitor, as a proxy forwards them."""
    agent = user_agent(numbers)
    headers = {**BROWSER_HEADERS, "User-Agent": agent, "X-Forwarded-For": ".".join(str(numbers.randrange(1, 255)) for _ in range(4))}
    if "Chrome" in agent:
        headers["sec-ch-ua"] = '"Not/A)Brand";v="8", "Chromium";v="126", "Google Chrome";v="126"'
        headers["sec-ch-ua-mobile"], headers["sec-ch-ua-platform"] = ("?1", '"Android"') if "Android" in agent else ("?0", '"Windows"')
    return headers


def tracker_posts(count: int) -> list[bytes]:
    """Generates requests with one view of an article each, as the tracker sends them. Visits overlap."""
    numbers, now_ms = random.Random(7), int(time.time() * 1000)
    posts: list[tuple[float, bytes]] = []
    while len(posts) < count:
        moment, headers, referrer = numbers.random(), browser_headers(numbers), numbers.choice(REFERRERS)
        for _ in range(numbers.choice(VIEWS_OF_A_VISIT)):
            url = f"https://{SITE}{page_path(numbers)}"
            page = int(url.rpartition("-")[2])
            article = {
                "title": f"Some words of a title, part {page}",
                "author": f"Author {page % 50}",
                "section": f"Section {page % 10}",
                "published_at": "2026-01-05T08:30:00Z",
            }
            view = {"kind": "view", "url": url, "referrer": referrer, "time": now_ms, "dimensions": article, "values": {}}
            post = {"site": SITE, "id": numbers.randbytes(8).hex(), "sent": now_ms, "events": [view]}
            posts.append((moment, http_post(post, headers)))
            moment, referrer = moment + numbers.random() / 50, url
    return [post for _, post in sorted(posts)[:count]]


def access_log(count: int, days: float) -> str:
    """Generates the log of a server in the combined format. It ends now."""
    numbers, now = random.Random(7), time.time()
    lines: list[tuple[float, str]] = []
    while len(lines) < count:
        address = ".".join(str(numbers.randrange(1, 255)) for _ in range(4))
        agent = user_agent(numbers)
        moment, referrer = now - numbers.random() * days * 86_400, numbers.choice(REFERRERS) or "-"
        for _ in range(numbers.choice(VIEWS_OF_A_VISIT)):
            if moment > now:
                break
            page = page_path(numbers)
            written = datetime.fromtimestamp(moment, UTC).strftime("%d/%b/%Y:%H:%M:%S +0000")
            lines.append((moment, f'{address} - - [{written}] "GET {page} HTTP/1.1" 200 5120 "{referrer}" "{agent}"\n'))
            moment, referrer = moment + numbers.expovariate(1 / SECONDS_OF_A_VIEW), f"https://{SITE}{page}"
    return "".join(line for _, line in sorted(lines))


def views(port: int, days: float = 1) -> int:
    now = datetime.now(UTC)
    time_range = {"from": (now - timedelta(days=days, hours=1)).isoformat(), "to": (now + timedelta(minutes=5)).isoformat()}
    reply = fetch(port, "/v1/query", json.dumps({"site": SITE, "measures": ["views"], "granularity": "all", **time_range}))
    rows = json.loads(reply)["rows"] if reply else []
    return int(rows[0][-1]) if rows else 0


def send(ports: list[int], posts: list[bytes], connections: int) -> list[float]:
    """Sends requests, each connection one at a time. Returns the seconds until each reply."""
    unsent, sent_at, waits = iter(posts), {}, []

    def send_next(connection) -> None:
        if post := next(unsent, None):
            sent_at[connection] = time.perf_counter()
            connection.sendall(post)

    with selectors.DefaultSelector() as selector, contextlib.ExitStack() as stack:
        opened = [stack.enter_context(socket.create_connection(("127.0.0.1", ports[at % len(ports)]))) for at in range(connections)]
        for connection in opened:
            selector.register(connection, selectors.EVENT_READ, connection)
            send_next(connection)
        while sent_at:
            for key, _ in selector.select(TIMEOUT) or sys.exit("the edge does not reply"):
                # A confirmation has no body, and arrives in one piece.
                reply = key.data.recv(4096)
                if not reply.startswith(b"HTTP/1.1 204"):
                    sys.exit(f"the edge refused a post: {reply.decode()}")
                waits.append(time.perf_counter() - sent_at.pop(key.data))
                send_next(key.data)
    return waits


def measure_posts(program: pathlib.Path, posts: list[bytes], connections: int, expected_views: int, edge_count: int) -> Run:
    ports = [free_port() for _ in range(edge_count)]
    flags = ["--sites", SITE, "--address-rate", UNLIMITED, "--site-rate", UNLIMITED, "--trusted-proxies", "1"]
    first = json.dumps({"site": SITE, "events": [{"url": "/"}]})
    with tempfile.TemporaryDirectory() as folder, SingleNode(program, f"{folder}/data") as node, contextlib.ExitStack() as stack:
        edges = []
        for port in ports:
            command: list[str | pathlib.Path] = [program, "edge", "--to", node.grpc, "--listen", f"127.0.0.1:{port}"]
            edges.append(stack.enter_context(Process([*command, "--spool", f"{folder}/{port}", *flags])))
            edges[-1].until("the edge accepts events", functools.partial(accepts, port, first))
        node.until("the first events are counted", lambda: views(node.port) == edge_count)

        def used() -> tuple[float, float]:
            return sum(cpu_seconds(edge.pid) for edge in edges), cpu_seconds(node.pid)

        before = used()
        waits = send(ports, posts, connections)
        node.until(f"all {expected_views} views are counted", lambda: views(node.port) == expected_views + edge_count)
        after = used()
        return Run(after[0] - before[0], after[1] - before[1], sorted(waits)[len(waits) * 99 // 100])


def accepts(port: int, post: str) -> bool:
    return fetch(port, "/v1/collect", post) is not None


def measure_import(program: pathlib.Path, log: str, days: float) -> Run:
    with tempfile.TemporaryDirectory() as folder, SingleNode(program, f"{folder}/data") as node:
        node.until_ready()
        file = pathlib.Path(folder, "access.log")
        file.write_text(log)
        before = cpu_seconds(node.pid)
        sender = Process([program, "import", file, "--site", SITE, "--node", f"http://{node.grpc}", "--state", f"{folder}/state"])
        _, status, usage = os.wait4(sender.pid, 0)
        sender.returncode = os.waitstatus_to_exitcode(status)
        expected, counted = log.count("\n"), views(node.port, days)
        if sender.returncode or counted != expected:
            raise sender.failure(f"the node has counted {counted} of {expected} views")
        return Run(usage.ru_utime + usage.ru_stime, cpu_seconds(node.pid) - before)


def report(runs: dict[pathlib.Path, list[Run]], sender: str, count: int) -> None:
    print(f"{sender:>8} {'range':>15} {'ratio':>6} {'node':>8} {'both':>8} {'ratio':>6} {'p99 ms':>7}  program")
    first = None
    for program, its_runs in runs.items():
        costs = [run.sender * 1e6 / count for run in its_runs]
        cost, node = statistics.median(costs), statistics.median(run.node * 1e6 / count for run in its_runs)
        first = first or Run(cost, node)
        p99s = [run.p99 * 1e3 for run in its_runs if run.p99]
        spread, p99 = f"{min(costs):.2f}-{max(costs):.2f}", f"{statistics.median(p99s):.1f}" if p99s else "-"
        both = f"{cost + node:8.2f} {(cost + node) / (first.sender + first.node):6.2f}"
        print(f"{cost:8.2f} {spread:>15} {cost / first.sender:6.2f} {node:8.2f} {both} {p99:>7}  {program}")


def main() -> None:
    description = "Compares the CPU time per event of versions (Linux)."
    parser = argparse.ArgumentParser(prog="python3 tests/bench/versions.py", description=description)
    program = ROOT / "target" / "release" / "tidemark"
    parser.add_argument(
        "programs", type=pathlib.Path, nargs="*", default=[program], help="versions to compare (default: target/release/tidemark)"
    )
    load = parser.add_mutually_exclusive_group()
    load.add_argument("--browsers", action="store_true", help=f"post one view at a time over {BROWSER_CONNECTIONS} connections")
    load.add_argument("--log-days", type=float, metavar="N", help="import an access log of N days instead of posts to an edge")
    load.add_argument("--per-post", type=int, default=500, metavar="N", help="events in each post (default: 500)")
    parser.add_argument("--edges", type=int, default=1, metavar="N", help="edges that share the connections (default: 1)")
    parser.add_argument("--events", type=int, default=500_000, metavar="N", help="default: 500000")
    parser.add_argument("--rounds", type=int, default=5, metavar="N", help="runs of each program; the median counts (default: 5)")
    options = parser.parse_args()
    at_edges = functools.partial(measure_posts, edge_count=options.edges)
    if options.log_days:
        log = access_log(options.events, options.log_days)
        sender, count, text = "import", log.count("\n"), f"lines ({options.log_days * 24:g} hours)"
        measure = functools.partial(measure_import, log=log, days=options.log_days)
    elif options.browsers:
        posts = tracker_posts(options.events)
        sender, count, text = "edge", len(posts), "posts with one view"
        measure = functools.partial(at_edges, posts=posts, connections=BROWSER_CONNECTIONS, expected_views=count)
    else:
        sent = events(options.events)
        groups = [sent[at : at + options.per_post] for at in range(0, len(sent), options.per_post)]
        posts = [http_post({"site": SITE, "events": group}, {}) for group in groups]
        expected = sum("kind" not in event for event in sent)
        sender, count, text = "edge", len(sent), f"events in {len(posts)} posts"
        measure = functools.partial(at_edges, posts=posts, connections=SERVER_CONNECTIONS, expected_views=expected)

    runs: dict[pathlib.Path, list[Run]] = {program: [] for program in options.programs}
    for _ in range(options.rounds):
        for program in options.programs:
            runs[program].append(measure(program))
    print(f"{count} {text}: CPU time per event in µs, and the ratio to the first program")
    report(runs, sender, count)


if __name__ == "__main__":
    main()
