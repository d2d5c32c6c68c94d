"""Compares visits by days, weeks and months in five time zones with a count in Python.

local_days.py PROGRAM [LINES] starts a node, and imports a log of last year with 800 lines or more into a site of each zone. It compares
views, visits, bounces, entry and exit pages from memory, after a restart, from segments, and after compaction. Then it changes the zones of
the sites, rebuilds their days, returns to the first zones, and lets the days become months.
Exits with 1 if a number differs.

200,000 lines take about ten minutes with a release build.
"""

import datetime as dt
import functools
import itertools
import json
import random
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from pathlib import Path
from zoneinfo import ZoneInfo

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from nodes import SingleNode, fetch
from recounts import visits

# Clocks change in all of them but Kathmandu, which is 5:45 ahead of UTC. Those of Lord Howe change by half an hour.
ZONES = ["America/New_York", "Europe/London", "Asia/Kathmandu", "Australia/Lord_Howe", "Pacific/Auckland"]
# First day of the week, as a number from Monday, and its name.
WEEK_STARTS = [(0, "monday"), (6, "sunday"), (5, "saturday"), (0, "monday"), (6, "sunday")]
UTC = dt.UTC
# Seconds of each wait, enough for the largest logs.
TIMEOUT = 600
MEASURES = ["views", "visits", "bounces", "exits"]
# From this number of lines on, there are visits all over the year.
MANY_LINES = 100_000
# Offsets from UTC are multiples of it.
QUARTER = 900
# Numbers by URL, or by "" for all URLs, and by the start of the time step.
Counts = dict[tuple[str, dt.datetime], list[int]]


def site_of(zone: str) -> str:
    return zone.split("/")[1].lower().replace("_", "-") + ".example"


def changes(zone: str, year: int) -> list[dt.date]:
    """Returns the days of a year on which clocks change."""
    days = [dt.datetime(year, 1, 1, 12, tzinfo=ZoneInfo(zone)) + dt.timedelta(days=day) for day in range(365)]
    return [after.date() for before, after in itertools.pairwise(days) if before.utcoffset() != after.utcoffset()]


def make_log(year: int, lines: int, path: str) -> None:
    """Writes a log with visits around local midnights: near changes of clocks and a new month, with many lines also on every fifth day."""
    days: dict[str, list[dt.date]] = {}
    for at, zone in enumerate(ZONES):
        days[zone] = [dt.date(year, 7, 1), *(day + dt.timedelta(days=more) for day in changes(zone, year) for more in (0, 1))]
        if lines >= MANY_LINES:
            days[zone] += [dt.date(year, 1, 1) + dt.timedelta(days=day) for day in range(5 * at, 365, 5 * len(ZONES))]

    def start(rng: random.Random) -> dt.datetime:
        zone = rng.choice(ZONES)
        midnight = dt.datetime.combine(rng.choice(days[zone]), dt.time(), ZoneInfo(zone)).astimezone(UTC)
        return midnight + dt.timedelta(seconds=rng.choice([-3_600, -1_800, 0, 5_400]) + rng.randrange(1_800))

    visits.make(lines, year, start, path)


def first_moment(date: dt.date, zone: str) -> dt.datetime:
    return dt.datetime(date.year, date.month, date.day, tzinfo=ZoneInfo(zone)).astimezone(UTC)


class CountedLog:
    """Log with the numbers of its quarters of an hour."""

    def __init__(self, year: int, lines: int, path: str) -> None:
        self.path, self.year = path, year
        make_log(year, lines, path)
        self.quarters: Counter[tuple[int, str, str]] = Counter()
        for seconds, url, name, number in visits.numbers(path):
            self.quarters[seconds // QUARTER, url, name] += number
        self.counted: dict[tuple[str, int], dict[str, Counts]] = {}
        self.views = sum(number for (_, _, name), number in self.quarters.items() if name == "views")
        self.days = len({quarter * QUARTER // 86_400 for quarter, _, _ in self.quarters})

    def counts(self, zone: str, week_start: int) -> dict[str, Counts]:
        """Returns the numbers by local day, week and month."""
        if (zone, week_start) not in self.counted:
            self.counted[zone, week_start] = self.count(zone, week_start)
        return self.counted[zone, week_start]

    def count(self, zone: str, week_start: int) -> dict[str, Counts]:

        @functools.cache
        def steps(quarter: int) -> list[tuple[str, dt.datetime]]:
            date = dt.datetime.fromtimestamp(quarter * QUARTER, ZoneInfo(zone)).date()
            week = date - dt.timedelta(days=(date.weekday() - week_start) % 7)
            return [(of, first_moment(first, zone)) for of, first in (("1d", date), ("1w", week), ("1month", date.replace(day=1)))]

        counts: dict[str, Counts] = {step: defaultdict(lambda: [0] * len(MEASURES)) for step in ("1d", "1w", "1month")}
        for (quarter, url, name), number in self.quarters.items():
            for granularity, at in steps(quarter):
                for of in ("", url):
                    counts[granularity][of, at][MEASURES.index(name)] += number
        return counts


class Node(SingleNode):
    """Ready node with a site for each zone."""

    def __init__(self, program: str, folder: str, zones: list[str], *flags: str) -> None:
        with open(f"{folder}/sites.toml", "w", encoding="utf-8") as file:
            for zone, now, (_, name) in zip(ZONES, zones, WEEK_STARTS, strict=True):
                file.write(f'[sites."{site_of(zone)}"]\ntimezone = "{now}"\nweek_start = "{name}"\n')
        super().__init__(program, f"{folder}/data", "--config", file.name, "--shards", "2", "--query-timeout", "10min", *flags)
        self.until_ready(TIMEOUT)

    def query(self, **fields: object) -> dict:
        reply = fetch(self.port, "/v1/query", json.dumps(fields), TIMEOUT)
        if reply is None:
            sys.exit(f"no answer to {fields}")
        answer = json.loads(reply)
        if not answer["facts"]["complete"]:
            sys.exit(f"partial answer to {fields}: {answer['facts']}")
        return answer

    def reads_segments_alone(self, year: int) -> bool:
        facts = self.query(site="*", **{"from": f"{year}-01-01", "to": f"{year + 1}-01-01"})["facts"]
        return facts["fromMemory"] == 0 and facts["fromHistory"] > 0


def compare(node: Node, log: CountedLog, stage: str, zones: list[str], pages: tuple[str, ...] = ("1d", "1w", "1month")) -> None:
    """Compares all steps of all sites, and in the steps of `pages` also each page."""
    compared, started = 0, time.monotonic()
    for site, zone, (week_start, _) in zip(map(site_of, ZONES), zones, WEEK_STARTS, strict=True):
        for granularity, counts in log.counts(zone, week_start).items():
            # The first and last hours of the year in UTC can be in another local year. The first week can begin in the year before.
            start, end = (first_moment(dt.date(of, 1, 1), zone) for of in (log.year, log.year + 1))
            start -= dt.timedelta(days=6 if granularity == "1w" else 0)
            for group_by in ([], ["url"]) if granularity in pages else ([],):
                span = {"from": f"{log.year}-01-01", "to": f"{log.year + 1}-01-01"}
                answer = node.query(site=site, granularity=granularity, measures=MEASURES, groupBy=group_by, **span)
                found = {(url[0] if url else "", dt.datetime.fromisoformat(at).astimezone(UTC)): row for at, *url, row in split(answer)}
                # A visit that continues in the next step is corrected there, and no step shows less than 0.
                expected = {
                    (url, at): [max(0, number) for number in row]
                    for (url, at), row in counts.items()
                    if start <= at < end and (url != "") == bool(group_by) and max(row) > 0
                }
                if found != expected or answer["facts"]["timezone"] != zone or "otherDays" in answer["facts"]:
                    keys = [key for key in sorted({*found, *expected}) if found.get(key) != expected.get(key)]
                    different = [(*key, found.get(key), expected.get(key)) for key in keys[:6]]
                    sys.exit(f"{stage}: {site} by {granularity} {group_by} differs in {len(keys)} rows: {different} {answer['facts']}")
                compared += len(found) * len(MEASURES)
    print(f"{stage}: {compared} numbers are equal ({time.monotonic() - started:.0f} s)", flush=True)


def split(answer: dict) -> list[list]:
    """Returns rows with their numbers as a list. Rows without any number are left out."""
    keys = len(answer["columns"]) - len(MEASURES)
    return [[*row[:keys], row[keys:]] for row in answer["rows"] if any(row[keys:])]


def main() -> None:
    program, lines = sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 800
    year = dt.datetime.now(UTC).year - 1
    with tempfile.TemporaryDirectory(prefix="local-days-") as folder:
        log = CountedLog(year, lines, f"{folder}/access.log")
        print(f"{lines} lines with {log.views} views", flush=True)
        # Each bucket is flushed once, after the imports of all sites.
        unflushed = ["--settle", "1h", "--compact-after", "20years", "--keep", "20years"]
        never, at_once = (["--settle", "0s", "--compact-after", after] for after in ("20years", "1s"))
        long = ["--keep-five-minutes", "20years", "--keep-raw", "20years"]
        node = Node(program, folder, ZONES, *unflushed, *long)
        for site in map(site_of, ZONES):
            to = ["--site", site, "--node", f"http://{node.grpc}", "--state", f"{folder}/state"]
            subprocess.run([program, "import", log.path, *to], check=True, stdout=subprocess.DEVNULL)
        compare(node, log, "memory", ZONES)
        node.stop()
        node = Node(program, folder, ZONES, *unflushed, *long)
        compare(node, log, "after a restart", ZONES)
        node.stop()
        node = Node(program, folder, ZONES, *never, *long, "--keep", "1s")
        node.until("memory is empty", lambda: node.reads_segments_alone(year), TIMEOUT)
        # Each query reads the segments of all buckets, which takes long.
        compare(node, log, "segments", ZONES, ("1month",))
        node.stop()

        node = Node(program, folder, ZONES, *at_once, *long, "--keep", "1s")
        node.until("all days are compacted", lambda: compacted(folder) >= log.days, TIMEOUT)
        compare(node, log, "compacted", ZONES)
        node.stop()

        others = ZONES[1:] + ZONES[:1]
        Node(program, folder, others, *never, *long).stop()
        for site in map(site_of, ZONES):
            rebuilt = ["--from", f"{year - 1}-12-31", "--to", f"{year + 1}-01-02"]
            tool = [program, "rebuild", "--config", f"{folder}/sites.toml", "--data", f"{folder}/data", "--shards", "2"]
            subprocess.run([*tool, "--site", site, *rebuilt], check=True, stdout=subprocess.DEVNULL)
        from_store = [*never, "--keep", "1s"]
        # The totals of the rebuilt days do not fit the first zones, so their events answer.
        for stage, zones in (("rebuilt in new zones", others), ("back in the first zones", ZONES)):
            node = Node(program, folder, zones, *from_store, *long)
            compare(node, log, stage, zones)
            node.stop()

        last_month = max(path.split("/")[-2][:7] for path in objects(folder, "days"))
        node = Node(program, folder, ZONES, *from_store, "--keep-raw", "1day")
        node.until("the last month is merged", lambda: any(f"/{last_month}-" in path for path in objects(folder, "months")), TIMEOUT)
        compare(node, log, "months", ZONES)
        node.stop()


def objects(folder: str, kind: str) -> list[str]:
    listed = subprocess.run(["find", f"{folder}/data/history/{kind}", "-type", "f"], capture_output=True, text=True, check=False)
    return listed.stdout.split()


def compacted(folder: str) -> int:
    """Returns the number of days with cold tables."""
    return len({path.split("/")[-2] for path in objects(folder, "days")})


if __name__ == "__main__":
    main()
