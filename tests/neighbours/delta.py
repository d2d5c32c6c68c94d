"""Reads all columns of every Delta table with Polars and DuckDB, and compares them with each other and with the sent events.

    PYTHONPATH=tests python3 tests/neighbours/delta.py PROGRAM

The tables come from commits, from a compacted day and from a cold table. Prints SKIPPED if the engines cannot be installed from PyPI.
"""

import datetime as dt
import json
import os
import time
from collections import Counter
from pathlib import Path
from typing import Any

from neighbours.tools import from_pypi, main
from neighbours.traffic import Event, make_events, send
from nodes import until
from session import Session

PACKAGES = "deltalake==1.7.0 duckdb==1.5.5 duckdb-extensions==1.5.5 duckdb-extension-delta==1.5.5 polars==2.2.0 pyarrow==27.0.0"
ENVIRONMENT = Path(__file__).resolve().parents[2] / "target" / "delta-readers"
TABLES = ["rows", "receipts", "raw", "events", "all_events"]
Row = dict[str, Any]


def start_duckdb(folder: Path) -> Any:
    import duckdb
    import duckdb_extensions

    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "extension_directory": str(folder)})
    duckdb_extensions.import_extension("delta", con=connection)
    return connection.execute("LOAD delta; SET TimeZone = 'UTC'")


def read_table(duck: Any, folder: Path) -> list[Row]:
    """Returns the rows, if both engines agree on each value."""
    import deltalake
    import polars as pl

    # As docs/tables.md says: Polars' own reader does not convert the unsigned integers of stored files.
    from_polars = pl.read_delta(str(folder), use_pyarrow=folder.name == "raw")
    from_duckdb = duck.execute("FROM delta_scan(?)", [str(folder)]).pl()
    assert from_polars.columns == from_duckdb.columns == [field.name for field in deltalake.DeltaTable(folder).schema().fields], folder
    assert Counter(from_polars.rows()) == Counter(from_duckdb.rows()), f"the engines differ in {folder}"
    return from_polars.to_dicts()


def check_events(rows: list[Row], events: list[Event]) -> None:
    sent: Counter[tuple] = Counter()
    for event in events:
        fields = event | event["dimensions"] | event["values"] | {"time": dt.datetime.fromisoformat(event["time"])}
        sent[*common_fields(fields), "plan" in fields, str(event.get("properties"))] += 1
    stored = Counter((*common_fields(row), "paid" in (row["more"] or ""), str(json.loads(row["properties"] or "null"))) for row in rows)
    assert stored == sent, list(stored - sent)[:3]
    assert sorted(Counter(row["visitor"] for row in rows).values()) == sorted(Counter(event.get("visitor") for event in events).values())


def common_fields(row: Row) -> list[Any]:
    return [row.get(name) for name in ("time", "site", "url", "country", "title", "bytes", "load_ms")]


def write_tables(session: Session, tables: list[str]) -> None:
    ended = session.run(f"tables --store history --tables {','.join(tables)}")
    assert ended.returncode == 0, ended.stderr


def check_tables(session: Session, duck: Any, stage: str, events: list[Event], raw_events: list[Event]) -> None:
    write_tables(session, TABLES)
    tables = {name: read_table(duck, session.folder / "history" / (name if name == "raw" else f"tables/{name}")) for name in TABLES}
    assert sum(row["views"] for row in tables["rows"]) == len(events)
    assert sum(row["events_counted"] for row in tables["receipts"]) == len(events) == len(tables["all_events"])
    for name in ("rows", "all_events"):
        assert sum(row["bytes"] or 0 for row in tables[name]) == sum(event["values"].get("bytes", 0) for event in events), name
    for name in ("raw", "events"):
        check_events(tables[name], raw_events)
    hashes = {int(row["visitor"]) for row in tables["raw"] if row["visitor"]}
    assert hashes == {int(row["visitor"], 16) for row in tables["events"] if row["visitor"]} and max(hashes) >= 2**63
    print(f"{stage}: {sum(len(rows[0]) for rows in tables.values())} columns of {len(tables)} tables are equal", flush=True)


def commit(session: Session, events: list[Event]) -> None:
    node = session.node("--store history --data data --settle 0s --compact-after 1year")
    send(node, events)
    assert node.stop() == 0


def replace_day(session: Session, flags: str) -> None:
    """Runs a node until it has written a replacement."""
    folder = session.folder / "history/replacements"
    before = set(folder.glob("*"))
    node = session.node(f"--store history --data data {flags}")
    until(f"a node with {flags} replaces a day", lambda: {path for path in folder.glob("*") if "#" not in path.name} - before)
    assert node.stop() == 0


def check_old_versions(session: Session) -> None:
    """Checks that versions 11 to 19 stay readable after checkpoint 20, if versions 0 to 10 are a day old."""
    import deltalake
    import polars as pl

    folder = session.folder / "history/tables/events"
    counts = {}
    for version in range(deltalake.DeltaTable(folder).version() + 1, 21):
        commit(session, make_events(1, 1))
        write_tables(session, ["events"])
        counts[version] = len(pl.read_delta(str(folder)))
        if version == 10:
            for file in folder.glob("_delta_log/*"):
                os.utime(file, (time.time() - 25 * 3600,) * 2)
    for version in range(10, 21):
        assert len(pl.read_delta(str(folder), version=version)) == counts[version], version
    assert not (folder / f"_delta_log/{9:020}.json").exists()
    print("the versions of the last day are readable")


def check_all(session: Session) -> None:
    duck = start_duckdb(session.folder)
    old, recent = make_events(8, 300), make_events(1, 200)
    commit(session, old)
    check_tables(session, duck, "commits", old, old)
    replace_day(session, "--compact-after 0s")
    commit(session, recent)
    check_tables(session, duck, "compacted", old + recent, old + recent)
    replace_day(session, "--compact-after 1year --keep-raw 5days")
    check_tables(session, duck, "cold", old + recent, recent)
    check_old_versions(session)


if __name__ == "__main__":
    main("Polars and DuckDB", lambda: from_pypi(ENVIRONMENT, PACKAGES), check_all)
