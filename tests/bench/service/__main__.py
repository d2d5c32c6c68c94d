"""Measures the whole service, with producers, dashboards and flushes: python3 tests/bench/service --help"""

import argparse
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from bench.measure import positive
from bench.peers.environment import PROGRAM, enter, program


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/service", description="Measures the whole service (Linux).")
    parser.add_argument("--program", type=program, default=str(PROGRAM), metavar="PATH", help="default: target/release/tidemark")
    parser.add_argument("--rate", type=positive, default=20_000, metavar="N", help="events per second in all (default: 20000)")
    parser.add_argument("--producers", type=positive, default=5, metavar="N", help="default: 5")
    parser.add_argument("--nodes", type=positive, nargs="+", default=[3], metavar="N", help="default: 3")
    parser.add_argument("--dashboards", type=int, nargs="+", default=[200], metavar="N", help="default: 200")
    parser.add_argument("--view", choices=["separate", "Now", "Traffic"], nargs="+", default=["separate"], help="default: separate")
    parser.add_argument("--edge", action="store_true", help="send reading time and marks beside the views, as an edge does")
    parser.add_argument("--runs", type=positive, default=1, metavar="N", help="default: 1")
    parser.add_argument("--watched-sites", type=positive, default=50, metavar="N", help="sites with dashboards (default: all 50)")
    parser.add_argument("--seconds", type=positive, metavar="N", help="duration of the load (default: 120, or 690 with --real-time)")
    parser.add_argument("--real-time", action="store_true", help="backdate no events, so that only the clock causes flushes")
    parser.add_argument("--full-bucket", action="store_true", help="the same, from the start of a bucket until 65 s after its end")
    parser.add_argument("--commit-all", action="store_true", help="wait until all events are committed, and measure their memory")
    options = parser.parse_args()
    if options.full_bucket:
        options.real_time, options.seconds = True, options.seconds or 365
    options.seconds = options.seconds or (690 if options.real_time else 120)
    if options.rate % (options.producers * 20):
        parser.error("--rate must be a multiple of the batches per second, which are 20 for each producer")
    if min(options.dashboards) < 0 or options.watched_sites > 50:
        parser.error("--dashboards must be at least 0, and --watched-sites at most 50")
    enter(__file__)
    from bench.service import run

    run.measure_service(options)


if __name__ == "__main__":
    main()
