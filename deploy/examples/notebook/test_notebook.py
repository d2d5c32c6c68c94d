"""Runs the notebook against a node with a known week, and checks the lines of its chart."""

import json
import os
import re
import subprocess
import tempfile
import threading
import time
from pathlib import Path
from urllib.request import urlopen

import nbformat
from nbclient import NotebookClient

FOLDER = Path(__file__).resolve().parent
PROGRAM = os.environ.get("TIDEMARK_PROGRAM", str(FOLDER.parents[2] / "target" / "release" / "tidemark"))
HOUR_MS = 3_600_000
TIMEOUT = 120
CHECK = "import json; print(json.dumps([str(week.index.tz), *([int(y) for y in line.get_ydata()] for line in chart.lines)]))"


def send_week(at: str) -> None:
    """Posts three views of two visitors on each of six days, and a view that is too old for the chart."""
    now = int(time.time() * 1000)
    visits = [(24 * day + 3, visitor) for day in range(6) for visitor in ("ann", "ann", "bob")] + [(24 * 7 + 3, "old")]
    events = [{"site": "example.com", "url": "/", "time": now - hours * HOUR_MS, "visitor": visitor} for hours, visitor in visits]
    deadline = time.monotonic() + TIMEOUT
    while not json.load(urlopen(f"{at}/v1/query?site=example.com"))["facts"]["complete"]:
        assert time.monotonic() < deadline, "answers stay partial"
        time.sleep(0.1)
    assert json.load(urlopen(f"{at}/v1/events", json.dumps(events).encode()))["accepted"] == len(events)


def check_notebook() -> None:
    notebook = nbformat.read(FOLDER / "week.ipynb", as_version=4)
    (code,) = (cell for cell in notebook.cells if cell.cell_type == "code")
    assert len(code.source.splitlines()) <= 10
    notebook.cells.append(nbformat.v4.new_code_cell(CHECK))
    NotebookClient(notebook, timeout=TIMEOUT).execute()
    assert "image/png" in code.outputs[-1].data, code.outputs
    timezone, views, visitors = json.loads(notebook.cells[-1].outputs[0].text)
    assert (timezone, len(views), sum(views), sum(visitors)) == ("Asia/Tokyo", 7 * 24, 18, 12), (timezone, views, visitors)


def main() -> None:
    with tempfile.TemporaryDirectory() as data:
        ports = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        command = [PROGRAM, "node", "--single", *ports, "--data", data, "--accept-late", "200h", "--site-timezone", "*=Asia/Tokyo"]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as node:
            try:
                ready = next(line for line in node.stderr if "coordinator is listening" in line)
                # A full pipe would block the node.
                threading.Thread(target=node.stderr.read, daemon=True).start()
                at = "http://" + re.search(r"address=(\S+)", ready)[1]
                send_week(at)
                os.environ.update(TIDEMARK_AT=at, SITE="example.com")
                check_notebook()
            finally:
                node.kill()


if __name__ == "__main__":
    main()
