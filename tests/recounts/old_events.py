"""Compares the Delta table all_events, as DuckDB and Polars read it, with Tidemark's own answers.

old_events.py PROGRAM imports a log of last year into sites of five time zones, lets its days become months, and runs `tidemark tables`.
Exits with 1 if the views, visitors or bytes of a page differ on a local day. Prints SKIPPED if the engines cannot be installed.
"""

import datetime as dt
import subprocess
import sys
import tempfile
from pathlib import Path
from zoneinfo import ZoneInfo

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from neighbours.delta import ENVIRONMENT, PACKAGES
from neighbours.tools import from_pypi
from recounts.local_days import TIMEOUT, ZONES, CountedLog, Node, compacted, objects, site_of

# Local day, URL, views, visitors and bytes.
Rows = list[tuple]


def start_with_months(program: str, folder: str, log: CountedLog) -> Node:
    node = Node(program, folder, ZONES, "--settle", "1h", "--keep-raw", "20years")
    for site in map(site_of, ZONES):
        to = ["--site", site, "--node", f"http://{node.grpc}", "--state", f"{folder}/state"]
        subprocess.run([program, "import", log.path, *to], check=True, stdout=subprocess.DEVNULL)
    node.stop()
    node = Node(program, folder, ZONES, "--settle", "0s", "--compact-after", "20years", "--keep-raw", "20years", "--keep", "1s")
    node.until("memory is empty", lambda: node.reads_segments_alone(log.year), TIMEOUT)
    node.stop()
    node = Node(program, folder, ZONES, "--compact-after", "0s", "--keep-raw", "20years")
    node.until("all days are compacted", lambda: compacted(folder) >= log.days, TIMEOUT)
    node.stop()
    last_month = max(path.split("/")[-2][:7] for path in objects(folder, "days"))
    node = Node(program, folder, ZONES, "--keep-raw", "1day")
    node.until("the last month is merged", lambda: any(f"/{last_month}-" in path for path in objects(folder, "months")), TIMEOUT)
    return node


def ask_tidemark(node: Node, year: int, zone: str) -> Rows:
    span = {"from": f"{year - 1}-12-30", "to": f"{year + 1}-01-03"}
    measures = ["views", "unique(visitor, view)", "sum(bytes, view)"]
    rows = node.query(site=site_of(zone), granularity="1d", groupBy=["url"], measures=measures, **span)["rows"]
    return [(dt.datetime.fromisoformat(at).astimezone(ZoneInfo(zone)).date(), url, views, *rest) for at, url, views, *rest in rows if views]


def ask_duckdb(table: str, zone: str) -> Rows:
    import duckdb
    import duckdb_extensions

    connection = duckdb.connect()
    duckdb_extensions.import_extension("delta", con=connection)
    connection.execute("LOAD delta")
    query = """SELECT timezone(?, time)::DATE, url, count(*), count(DISTINCT visitor), coalesce(sum(bytes), 0)
               FROM delta_scan(?) WHERE site = ? AND kind = 'view' GROUP BY 1, 2"""
    return connection.execute(query, [zone, table, site_of(zone)]).fetchall()


def ask_polars(table: str, zone: str) -> Rows:
    import polars as pl

    views = pl.read_delta(table).filter(site=site_of(zone), kind="view")
    groups = views.group_by(pl.col("time").dt.convert_time_zone(zone).dt.date(), "url")
    return groups.agg(pl.len(), pl.col("visitor").drop_nulls().n_unique(), pl.col("bytes").sum()).rows()


def main() -> None:
    try:
        from_pypi(ENVIRONMENT, PACKAGES)
    except (OSError, subprocess.SubprocessError) as error:
        print(f"SKIPPED: DuckDB and Polars cannot be installed: {error}")
        return
    program = sys.argv[1]
    with tempfile.TemporaryDirectory(prefix="old-events-") as folder:
        log = CountedLog(dt.datetime.now(dt.UTC).year - 1, 800, f"{folder}/access.log")
        node = start_with_months(program, folder, log)
        answers = {zone: sorted(ask_tidemark(node, log.year, zone)) for zone in ZONES}
        node.stop()
        subprocess.run([program, "tables", "--tables", "all_events", "--data", f"{folder}/data"], check=True)
        for zone, expected in answers.items():
            if sum(row[2] for row in expected) != log.views:
                sys.exit(f"{zone}: Tidemark has other views than the log")
            for engine, ask in (("DuckDB", ask_duckdb), ("Polars", ask_polars)):
                found = sorted(ask(f"{folder}/data/history/tables/all_events", zone))
                if found != expected:
                    sys.exit(f"{zone}: {engine} differs in {sorted(set(found) ^ set(expected))[:10]}")
            print(f"{zone}: {len(expected)} rows are equal")


if __name__ == "__main__":
    main()
