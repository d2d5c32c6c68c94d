"""Makes an access log, and counts its visits independently of Tidemark.

visits.py make LINES DAYS FILE    writes a log in the combined format that begins on 2025-01-01
visits.py count FILE              prints visits, bounces, entries and exits as JSON: of all time, by day, and by URL

A visit ends after 30 minutes without a view. Days are in UTC; local_days.py counts by local days. A view that continues a visit corrects
the exit and the bounce of the view before it in its own day, as docs/visits.md describes.
"""

import json
import random
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta

AGENTS = [
    "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0",
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/131.0.0.0 Safari/537.36",
]
BOT = "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)"
LINE = re.compile(r'(\S+) - - \[([^]]+)\] "GET (\S+) HTTP/1.1" (\d+) \d+ "[^"]*" "([^"]*)"')
PAUSE = 30 * 60


def make(lines: int, year: int, start: Callable[[random.Random], datetime], path: str) -> None:
    """Writes a log of a year, whose visits begin at the times that `start` chooses. Many pauses are close to half an hour."""
    rng = random.Random(7)
    hits: list[tuple[float, str]] = []
    while len(hits) < lines:
        address = f"10.{rng.randrange(256)}.{rng.randrange(256)}.{rng.randrange(1, 255)}"
        agent = rng.choice(AGENTS)
        at = start(rng).timestamp()
        for _ in range(rng.choice([1, 1, 1, 2, 3, 5, 9])):
            page = f"/p{int(rng.paretovariate(0.8)) % 200}"
            referrer = rng.choice(["-", "https://www.google.com/", "https://t.co/x"])
            hits.append((at, f'"GET {page} HTTP/1.1" 200 {rng.randrange(9_000)} "{referrer}" "{agent}"|{address}'))
            if rng.random() < 0.2:
                hits.append((at, f'"GET /style.css HTTP/1.1" 200 9 "-" "{agent}"|{address}'))
            if rng.random() < 0.1:
                hits.append((at, f'"GET /gone HTTP/1.1" 404 9 "-" "{agent}"|{address}'))
            at += rng.choice([5, 60, 300, 600, PAUSE - 1, PAUSE, PAUSE + 1])
        hits.append((at, f'"GET /p1 HTTP/1.1" 200 9 "-" "{BOT}"|192.0.2.1'))
    first, end = (datetime(of, 1, 1, tzinfo=UTC).timestamp() for of in (year, year + 1))
    with open(path, "w", encoding="utf-8") as log:
        for at, rest in sorted((hit for hit in hits if first <= hit[0] < end), key=lambda hit: hit[0]):
            request, address = rest.split("|")
            time = datetime.fromtimestamp(at, UTC).strftime("%d/%b/%Y:%H:%M:%S +0000")
            log.write(f"{address} - - [{time}] {request}\n")


def numbers(path: str) -> Iterator[tuple[int, str, str, int]]:
    """Yields what each view adds: seconds since the epoch, URL, name and number."""
    # By person: time and URL of the last view, and the number of views of the visit.
    people: dict[tuple[str, str], tuple[int, str, int]] = {}
    with open(path, encoding="utf-8") as log:
        for line in log:
            match = LINE.match(line)
            assert match, line
            address, text, url, status, agent = match.groups()
            if status != "200" or url.endswith(".css") or agent == BOT:
                continue
            seconds = int(datetime.strptime(text, "%d/%b/%Y:%H:%M:%S %z").timestamp())
            last = people.get((address, agent))
            yield seconds, url, "views", 1
            if last is None or seconds - last[0] > PAUSE:
                views = 1
                yield seconds, url, "visits", 1
                yield seconds, url, "bounces", 1
            else:
                views = last[2] + 1
                yield seconds, last[1], "exits", -1
                if last[2] == 1:
                    yield seconds, last[1], "bounces", -1
            yield seconds, url, "exits", 1
            people[address, agent] = (seconds, url, views)


def count(path: str) -> dict[str, object]:
    """Counts visits of all time, by day in UTC, and by URL."""
    total: Counter[str] = Counter()
    by_day: dict[str, Counter[str]] = defaultdict(Counter)
    by_url: dict[str, Counter[str]] = defaultdict(Counter)
    for seconds, url, name, number in numbers(path):
        total[name] += number
        by_day[datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d")][name] += number
        by_url[url][name] += number
    return {"total": total, "days": by_day, "urls": by_url}


def main() -> None:
    if sys.argv[1] == "make":
        days = int(sys.argv[3])
        evening = datetime(2025, 1, 1, 23, tzinfo=UTC)
        make(int(sys.argv[2]), 2025, lambda rng: evening + timedelta(days=rng.randrange(days), seconds=rng.randrange(1_800)), sys.argv[4])
    else:
        json.dump(count(sys.argv[2]), sys.stdout)


if __name__ == "__main__":
    main()
