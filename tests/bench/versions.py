"""Compares the CPU time per event of one or more versions of the program: python3 tests/bench/versions.py --help

Each program in turn receives the same input: posts to an edge, with views of made-up visitors and the engaged time on each page, or an
access log to import.
"""

import argparse
import contextlib
import http.client
import json
import os
import pathlib
import random
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta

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
CONNECTIONS = 8
TIMEOUT_SECONDS = 120
UNLIMITED = "1000000000"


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


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process, user and system."""
    # The name of the program, in parentheses, may contain spaces.
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def wait(condition, what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"{what} after {TIMEOUT_SECONDS} s")
        time.sleep(0.1)


def request(port: int, method: str, path: str, body: str | None = None) -> bytes | None:
    """Returns the body of a reply, or None without a successful one."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request(method, path, body, {"Content-Type": "application/json"})
        reply = connection.getresponse()
        text = reply.read()
        return text if reply.status < 300 else None
    except OSError:
        return None
    finally:
        connection.close()


def views(port: int, days: float = 1) -> int:
    now = datetime.now(UTC)
    time_range = {"from": (now - timedelta(days=days, hours=1)).isoformat(), "to": (now + timedelta(minutes=5)).isoformat()}
    reply = request(port, "POST", "/v1/query", json.dumps({"site": SITE, "measures": ["views"], "granularity": "all", **time_range}))
    rows = json.loads(reply)["rows"] if reply else []
    return int(rows[0][-1]) if rows else 0


def send(port: int, posts: list[str]) -> None:
    lock, rest = threading.Lock(), iter(posts)

    def taken() -> Iterator[str]:
        while True:
            with lock:
                post = next(rest, None)
            if post is None:
                return
            yield post

    def work() -> None:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
        for post in taken():
            connection.request("POST", "/v1/collect", post)
            reply = connection.getresponse()
            text = reply.read()
            if reply.status >= 300:
                print(f"the edge refused a post: {text.decode()}", file=sys.stderr)
                return

    threads = [threading.Thread(target=work) for _ in range(CONNECTIONS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


class Program:
    """Processes of a version, with data in a temporary folder."""

    def __init__(self, path: pathlib.Path, folder: str) -> None:
        self.path, self.folder = path, folder
        self.grpc_port, self.http_port = free_port(), free_port()
        self.running: list[subprocess.Popen] = []
        listen = ["--listen", f"127.0.0.1:{self.grpc_port}", "--http", f"127.0.0.1:{self.http_port}"]
        self.node = self.start("node", "--single", *listen, "--data", f"{folder}/data")

    def start(self, *arguments: str) -> subprocess.Popen:
        # Settings in the environment would replace the defaults.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("TIDEMARK_")}
        with open(f"{self.folder}/log", "a") as log:
            process = subprocess.Popen([str(self.path), *arguments], stdout=log, stderr=log, env=environment)
        self.running.append(process)
        return process


@contextlib.contextmanager
def started(path: pathlib.Path) -> Iterator[Program]:
    with tempfile.TemporaryDirectory() as folder:
        program = Program(path, folder)
        try:
            yield program
        finally:
            for process in program.running:
                process.terminate()
                process.wait()


def measure_posts(path: pathlib.Path, posts: list[str], expected_views: int) -> tuple[float, float]:
    """Returns the CPU seconds of the edge and of the node."""
    with started(path) as program:
        edge_port = free_port()
        limits = ["--address-rate", UNLIMITED, "--site-rate", UNLIMITED]
        to = ["--to", f"http://127.0.0.1:{program.grpc_port}", "--listen", f"127.0.0.1:{edge_port}"]
        edge = program.start("edge", *to, "--sites", SITE, "--spool", f"{program.folder}/spool", *limits)
        first = json.dumps({"site": SITE, "events": [{"url": "/"}]})
        wait(lambda: request(edge_port, "POST", "/v1/collect", first) is not None, "the edge accepts no events")
        wait(lambda: views(program.http_port) == 1, "the node has not counted the first event")
        before = cpu_seconds(edge.pid), cpu_seconds(program.node.pid)
        send(edge_port, posts)
        wait(lambda: views(program.http_port) == expected_views + 1, f"the node has not counted all {expected_views} views")
        return cpu_seconds(edge.pid) - before[0], cpu_seconds(program.node.pid) - before[1]


def measure_import(path: pathlib.Path, log: str, days: float) -> tuple[float, float]:
    """Returns the CPU seconds of the import and of the node."""
    with started(path) as program:
        wait(lambda: request(program.http_port, "GET", "/readyz") is not None, "the node is not ready")
        file = pathlib.Path(program.folder, "access.log")
        file.write_text(log)
        before = cpu_seconds(program.node.pid)
        to = ["--to", f"http://127.0.0.1:{program.grpc_port}", "--state", f"{program.folder}/state"]
        process = program.start("import", str(file), "--site", SITE, *to)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        expected, counted = log.count("\n"), views(program.http_port, days)
        if process.returncode or counted != expected:
            sys.exit(f"{path} counted {counted} of {expected} views: {pathlib.Path(program.folder, 'log').read_text()[-500:]}")
        return usage.ru_utime + usage.ru_stime, cpu_seconds(program.node.pid) - before


def main() -> None:
    description = "Compares the CPU time per event of versions (Linux)."
    parser = argparse.ArgumentParser(prog="python3 tests/bench/versions.py", description=description)
    program = ROOT / "target" / "release" / "tidemark"
    parser.add_argument(
        "programs", type=pathlib.Path, nargs="*", default=[program], help="versions to compare (default: target/release/tidemark)"
    )
    parser.add_argument("--log-days", type=float, metavar="N", help="import an access log of N days instead of posts to an edge")
    parser.add_argument("--events", type=int, default=500_000, metavar="N", help="default: 500000")
    parser.add_argument("--per-post", type=int, default=500, metavar="N", help="events in each post (default: 500)")
    parser.add_argument("--rounds", type=int, default=4, metavar="N", help="runs of each program; the fastest counts (default: 4)")
    options = parser.parse_args()
    measure: Callable[[pathlib.Path], tuple[float, float]]
    if options.log_days:
        log = access_log(options.events, options.log_days)
        sender, count, text = "import", log.count("\n"), f"lines ({options.log_days * 24:g} hours)"

        def measure(path: pathlib.Path) -> tuple[float, float]:
            return measure_import(path, log, options.log_days)
    else:
        sent = events(options.events)
        groups = [sent[at : at + options.per_post] for at in range(0, len(sent), options.per_post)]
        posts = [json.dumps({"site": SITE, "events": group}) for group in groups]
        expected = sum("kind" not in event for event in sent)
        sender, count, text = "edge", len(sent), f"events in {len(posts)} posts"

        def measure(path: pathlib.Path) -> tuple[float, float]:
            return measure_posts(path, posts, expected)

    fastest: dict[pathlib.Path, tuple[float, float]] = {}
    for _ in range(options.rounds):
        for program in options.programs:
            took = measure(program)
            fastest[program] = min(took, fastest.get(program, took), key=sum)
    print(f"{count} {text}: CPU time per event in µs, and the ratio to the first program")
    print(f"{sender:>8} {'node':>8} {'both':>8} {'ratio':>6}  program")
    for program, took in fastest.items():
        values = [seconds * 1e6 / count for seconds in (*took, sum(took))]
        print(f"{values[0]:8.2f} {values[1]:8.2f} {values[2]:8.2f} {sum(took) / sum(fastest[options.programs[0]]):6.2f}  {program}")


if __name__ == "__main__":
    main()
