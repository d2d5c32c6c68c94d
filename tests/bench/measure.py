"""Resource usage of processes (Linux), and tables of results."""

import os
import pathlib
import platform
import re
import statistics
import sys
import time
from collections.abc import Iterable, Sequence


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process, user and system, to the nanosecond."""
    # This is the clock that clock_getcpuclockid(3) returns. Python lacks that function.
    return time.clock_gettime(~pid << 3 | 2)


def until_idle(pid: int, seconds: float) -> None:
    """Waits for a time of this length in which a process uses at most a thirtieth of a core."""
    before = -1.0
    while (now := cpu_seconds(pid)) - before > seconds / 30:
        before = now
        time.sleep(seconds)


def proc_number(path: str, name: str) -> int:
    """Returns the number in a line like `name: 12` of a file in /proc."""
    return int(re.findall(rf"^{name}:\s+(\d+)", pathlib.Path("/proc", path).read_text(), re.MULTILINE)[0])


def memory_bytes(pid: int) -> int:
    """Returns the resident memory of a process, without files that are mapped into it."""
    return proc_number(f"{pid}/status", "RssAnon") * 1024


def write_calls(pid: int) -> int:
    return proc_number(f"{pid}/io", "syscw")


def context_switches(pid: int) -> dict[str, int]:
    """Returns the context switches of each thread that still runs."""
    switches = {}
    for thread in os.listdir(f"/proc/{pid}/task"):
        status = f"{pid}/task/{thread}/status"
        try:
            switches[thread] = proc_number(status, "voluntary_ctxt_switches") + proc_number(status, "nonvoluntary_ctxt_switches")
        except (FileNotFoundError, ProcessLookupError):
            continue
    return switches


def machine() -> str:
    models = re.findall(r"^model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{len(os.sched_getaffinity(0))} cores of {models[0] if models else platform.machine()}"


def positive(text: str) -> int:
    """Parses the value of a flag that must be at least 1."""
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def report(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 2 else f"{value:.2f}"


def spread(values: Sequence[float]) -> str:
    """Formats the median and the range of several runs."""
    median = number(statistics.median(values))
    return f"{median} ({number(min(values))} to {number(max(values))})" if len(values) > 1 else median


def ratios(values: Sequence[float], bases: Sequence[float]) -> list[float]:
    """Divides run by run, so that a slow minute of the machine affects both sides."""
    return [value / base if base else float("nan") for value, base in zip(values, bases, strict=True)]


def print_table(title: str, heads: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    print(f"\n{title}\n")
    for cells in [heads, ["---"] * len(heads), *rows]:
        print_row(cells)


def print_row(cells: Sequence[str]) -> None:
    print("|", " | ".join(cells), "|", flush=True)
