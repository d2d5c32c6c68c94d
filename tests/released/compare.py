#!/usr/bin/env python3
"""tests/released/compare.py PROGRAM [SCENARIO...]: checks that a program does what the released ones do.

All programs get the same requests, settings and command lines. The new one may have further fields, and may accept input that was invalid.
Any other difference needs an entry in allowed.py, and each entry there must still differ. Exits with 1 otherwise.
"""

import doctest
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import allowed
import cases
import edges
import going_back
import outputs
import rights
import scenarios
from session import Session

HERE = Path(__file__).resolve().parent
SCENARIOS = {scenario.__name__: scenario for module in (scenarios, edges, rights, outputs, going_back) for scenario in module.ALL}


def allowed_patterns(version: str) -> list[str]:
    manual = (HERE / "../../docs/changelog.md").read_text()
    patterns = []
    for versions, subject, row_patterns in allowed.DIFFERENCES:
        assert f"\n| {subject} |" in manual, f"the changelog has no row {subject!r}"
        if version in versions.split():
            patterns += row_patterns
    return patterns


def differences(old: Any, new: Any, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            yield from differences(value, new.get(key, "(absent)"), f"{path}.{key}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for old_element, new_element in zip(old, new, strict=True):
            yield from differences(old_element, new_element, path)
    elif old != new or type(old) is not type(new):
        yield path.removeprefix("."), old, new


def is_invalid(result: dict) -> bool:
    """Returns true if a program did not understand its input. A denied access is not of that kind."""
    return result.get("status") in (400, 404, 405, 415) or result.get("exit") == 2 or is_rejected(result)


def is_rejected(result: dict) -> bool:
    body = result.get("body")
    return result.get("counted") == [] and isinstance(body, dict) and bool(body.get("rejected"))


def is_accepted(result: dict) -> bool:
    return (result.get("exit") == 0 or 200 <= result.get("status", 0) < 300) and not is_rejected(result)


def judge(old: dict, new: dict, patterns: list[str]) -> tuple[list[str], list[str]]:
    """Returns the differences that no pattern allows, and the patterns without a difference.

    >>> judge({"a": {"n": 1, "gone": None}}, {"a": {"n": 2, "more": 3}}, ["*: n", "b: *"])
    (["a: gone: None became '(absent)'"], ['b: *'])
    >>> judge({"a": {"status": 400}, "b": {"status": 403}}, {"a": {"status": 200}, "b": {"status": 200}}, [])
    (['b: status: 403 became 200'], [])
    """
    breaks = []
    used = set()
    for case, result in old.items():
        if is_invalid(result) and is_accepted(new.get(case, {})):
            continue
        changes = list(differences(result, new.get(case)))
        if any(path in ("status", "exit") for path, *_ in changes):
            # Another status has another body.
            changes = [change for change in changes if change[0] in ("status", "exit", "counted")]
        for path, before, after in changes:
            name = f"{case}: {path}"
            matching = {pattern for pattern in patterns if re.fullmatch(re.escape(pattern).replace(r"\*", ".*"), name)}
            used |= matching
            if not matching:
                breaks.append(f"{name}: {before!r:.200} became {after!r:.200}")
    return breaks, [pattern for pattern in patterns if pattern not in used]


def observe(program: Path, releases: dict[str, Path], folder: Path, chosen: list[str]) -> dict:
    results: dict = {}
    for name in chosen or SCENARIOS:
        with Session(program, Path(tempfile.mkdtemp(dir=folder)), releases) as session:
            SCENARIOS[name](session)
            results |= session.results
    return results


def compare(program: Path, folder: Path, chosen: list[str]) -> bool:
    releases = {}
    for version in cases.COMMITS:
        unpacked = subprocess.run([HERE / "unpack", version, folder / version], capture_output=True, text=True)
        if unpacked.returncode == 0:
            releases[version] = folder / version
        else:
            print(f"SKIPPED the comparison with {version}: {unpacked.stderr.strip()}")
    if not releases:
        return True
    has_all_cases = outputs.install_duckdb() and not chosen
    with ThreadPoolExecutor() as pool:
        runs = {version: pool.submit(observe, old, {version: old}, folder, chosen) for version, old in releases.items()}
        new = observe(program, releases, folder, chosen)
    is_compatible = True
    for version, run in runs.items():
        failures, unused = judge(run.result(), new, allowed_patterns(version))
        if has_all_cases:
            failures += [f"{pattern}: no longer differs, so remove it from allowed.py" for pattern in unused]
        print(f"{version}: {len(run.result())} cases, {len(failures)} failures", *dict.fromkeys(failures), sep="\n  ")
        is_compatible &= not failures
    return is_compatible


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    assert doctest.testmod().failed == 0
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(0 if compare(Path(sys.argv[1]).resolve(), Path(temporary), sys.argv[2:]) else 1)
