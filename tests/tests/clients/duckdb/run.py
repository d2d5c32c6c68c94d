"""Runs the SQL on standard input in DuckDB and prints what its SELECTs give: a JSON array of rows for each."""

import json
import sys

import duckdb

connection = duckdb.connect()
# Prevents downloads during a test.
connection.execute("SET autoinstall_known_extensions = false")
# The progress bar would be printed among the results.
connection.execute("SET enable_progress_bar = false")
results = []
for statement in connection.extract_statements(sys.stdin.read()):
    if statement.type == duckdb.StatementType.SELECT:
        # A comment after the semicolon is part of the statement.
        lines = [line for line in statement.query.splitlines() if not line.lstrip().startswith("--")]
        select = "\n".join(lines).strip().rstrip(";")
        # DuckDB formats times and large integers itself.
        rows = connection.execute(f"SELECT to_json(answer)::VARCHAR FROM ({select}) AS answer").fetchall()
        results.append([json.loads(row) for (row,) in rows])
    else:
        connection.execute(statement)
json.dump(results, sys.stdout)
