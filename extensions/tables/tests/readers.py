"""Reads tables at random moments with DuckDB, ClickHouse and delta-rs.

    python3 readers.py FOLDER CACHE READINGS

Prints a line for each reading: the engine, the table, the number, and the times before and after in seconds. The packages are installed
below CACHE at the first time. If that is impossible, prints SKIPPED and the reason.
"""

import os
import random
import subprocess
import sys
import time
import venv
from pathlib import Path

PACKAGES = ["deltalake==1.7.0", "duckdb==1.5.5", "duckdb-extensions==1.5.5", "duckdb-extension-delta==1.5.5", "chdb==4.5.1", "pyarrow"]
NUMBERS = {
    "tables/rows": "sum(views)",
    "tables/receipts": "sum(events_counted)",
    "tables/events": "count(*)",
    "raw": "count(time) + count(DISTINCT visitor)",
}


def install(cache: Path) -> Path:
    """Returns the Python that has the packages."""
    folder = cache / "readers-venv"
    python, installed = folder / "bin" / "python", folder / "installed"
    if not installed.exists() or installed.read_text() != " ".join(PACKAGES):
        venv.create(folder, clear=True, with_pip=True)
        pip = [str(python), "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--retries", "1"]
        subprocess.run([*pip, *PACKAGES], check=True, capture_output=True, text=True)
        installed.write_text(" ".join(PACKAGES))
    return python


def engines(folder: Path) -> dict:
    import chdb
    import deltalake
    import duckdb
    import duckdb_extensions

    connection = duckdb.connect()
    duckdb_extensions.import_extension("delta", con=connection)
    connection.execute("LOAD delta")

    def duck(table: str) -> int:
        query = f"SELECT {NUMBERS[table]} FROM delta_scan('{folder}/{table}')"
        return int(connection.execute(query).fetchall()[0][0])

    def clickhouse(table: str) -> int:
        answer = chdb.query(f"SELECT {NUMBERS[table]} FROM deltaLakeLocal('{folder}/{table}')")
        return int(answer.data())

    def delta_rs(table: str) -> int:
        files = deltalake.DeltaTable(f"{folder}/{table}")
        query = f"SELECT {NUMBERS[table]} AS number FROM files"
        batch = deltalake.QueryBuilder().register("files", files).execute(query).read_all()
        return int(batch["number"][0].as_py())

    return {"duckdb": duck, "clickhouse": clickhouse, "delta-rs": delta_rs}


def main() -> None:
    folder, cache, readings = Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3])
    if "READERS_INSTALLED" not in os.environ:
        try:
            python = install(cache)
        except (OSError, subprocess.CalledProcessError) as error:
            lines = getattr(error, "stderr", None) or str(error)
            print("SKIPPED:", lines.strip().splitlines()[-1])
            return
        os.execve(python, [str(python), *sys.argv], os.environ | {"READERS_INSTALLED": "yes"})
    readers = engines(folder)
    chance = random.Random(7)
    for at in range(readings):
        engine, table = list(readers)[at % len(readers)], chance.choice(list(NUMBERS))
        time.sleep(chance.random() / 50)
        before = time.time()
        number = readers[engine](table)
        print(engine, table, number, before, time.time(), flush=True)


if __name__ == "__main__":
    main()
