"""Compares Tidemark with ClickHouse and DuckDB on this machine: python3 tests/bench/peers --help

This file installs the other systems, and starts the comparison in their virtual environment.
"""

import argparse
import pathlib
import signal
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from bench.measure import positive
from bench.peers.environment import FOLDER, PROGRAM, enter, program

# Smaller comparisons are tests of the benchmark, so they run once and briefly by default.
FULL_EVENTS = 1_000_000


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/peers", description="Compares Tidemark with ClickHouse and DuckDB (Linux).")
    parser.add_argument("--events", type=positive, metavar="N", help="events of the hour (default: 2000000) or of the year (12000000)")
    parser.add_argument("--year", action="store_true", help="ask about 30 days and a year of one site, not about an hour of 50 sites")
    parser.add_argument("--views", action="store_true", help="open the views of the dashboard for such a year, beside ClickHouse")
    parser.add_argument("--large-site", action="store_true", help="ask for the screens of a newspaper with --events a day (10000000)")
    parser.add_argument("--funnel", action="store_true", help="ask for a funnel of one such day, beside ClickHouse's windowFunnel")
    parser.add_argument("--program", type=program, default=str(PROGRAM), metavar="PATH", help="default: target/release/tidemark")
    parser.add_argument("--beside", type=program, metavar="PATH", help="another version of the program, as a further system")
    parser.add_argument("--only", choices=["in-service", "bulk"], help="run one of the two parts")
    parser.add_argument("--runs", type=positive, metavar="N", help="default: 5, or 1 below a million events")
    parser.add_argument("--seconds", type=positive, metavar="N", help="duration in service (default: 15, or 1 below a million events)")
    parser.add_argument("--rounds", type=positive, default=20, metavar="N", help="repetitions of each question in a run (default: 20)")
    options = parser.parse_args()
    options.year |= options.views
    if (options.year or options.large_site) and (options.only or options.runs or options.seconds):
        parser.error("--large-site, --views and --year take only --events, --program and --beside")
    if options.funnel and (options.year or options.large_site or options.only or options.seconds or options.beside):
        parser.error("--funnel takes only --events, --program and --runs")
    options.events = options.events or (12_000_000 if options.year else 10_000_000 if options.large_site or options.funnel else 2_000_000)
    options.runs = options.runs or (5 if options.events >= FULL_EVENTS else 1)
    options.seconds = options.seconds or (15 if options.events >= FULL_EVENTS else 1)
    return options


def main() -> None:
    options = parse_options()
    enter(__file__)
    from bench.peers import comparison, in_service, views, year
    from bench.peers.large_site import funnel, screens

    # A terminated comparison stops its processes and removes its files, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if options.funnel:
        with tempfile.TemporaryDirectory(prefix="run-", dir=FOLDER) as folder:
            funnel.compare(options.program, pathlib.Path(folder), options.events, options.runs)
        return
    if options.views:
        views.measure(options.events, options.program, options.beside, FOLDER)
        return
    if options.year:
        year.compare(options.events, options.program, options.beside, FOLDER)
        return
    programs = {"Tidemark": options.program} | ({"other version": options.beside} if options.beside else {})
    if options.large_site:
        screens.compare(programs, FOLDER, options.events)
        return
    if options.only != "bulk":
        with tempfile.TemporaryDirectory(prefix="run-", dir=FOLDER) as folder:
            in_service.compare(programs, pathlib.Path(folder), options.seconds, options.runs)
    if options.only != "in-service":
        with tempfile.TemporaryDirectory(prefix="run-", dir=FOLDER) as folder:
            comparison.compare(programs, pathlib.Path(folder), options.events, options.runs, options.rounds)


if __name__ == "__main__":
    main()
