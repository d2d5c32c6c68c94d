"""Licence notices of everything in the program: its crates with their C libraries, its data, and its dashboard.

The bill of materials selects the crates. A crate without a known licence text stops the packaging.
"""
import json
import re
from pathlib import Path

from .program import ROOT, CannotPackage, run
from .sbom import has_dashboard

LICENCE_FILE = re.compile(r"(licen[cs]e|unlicense|copying|copyright|notice)(?!.*\.rs$)", re.I)
# Parts of crates that are not compiled, and the GPL that zstd offers as an alternative to its BSD licence.
UNUSED = re.compile(r"(^|/)(contrib|examples|programs|tests)/|^zstd/COPYING$")
# The build of the dashboard writes these lines.
DASHBOARD = re.compile(rb"==== Licence notices of the dashboard\n.*?==== End of the dashboard's notices\n", re.S)
DATA = ROOT / "common/model/data"


def make(program, bill):
    """Returns the notices as text. Components with the same text share one copy of it."""
    owners: dict[str, list[str]] = {}
    for crate in foreign_crates(program, bill):
        for source, text in crate_texts(crate).items():
            owners.setdefault(text, []).append(f"{crate['name']} {crate['version']}: {crate['license']} ({source})")
    owners.setdefault(mit_licence("The Rust Project Contributors"), []).append("rust-std: MIT OR Apache-2.0")
    for file in sorted(DATA.glob("LICENSE-*")):
        owners.setdefault(read(file), []).append(file.name.removeprefix("LICENSE-"))
    parts = [f"==== Licence notices of Tidemark {program.version}", read(ROOT / "NOTICE")]
    for text, names in owners.items():
        parts += ["\n".join(f"---- {name}" for name in names), text]
    return "\n\n".join([*parts, dashboard_notices(program.path.read_bytes())])


def standard_library():
    """Returns the compiler's page with the notices of the libraries within rust-std. Returns None if it is not installed."""
    page = Path(run("rustc", "--print", "sysroot").strip()) / "share/doc/rust/COPYRIGHT-library.html"
    return page if page.exists() else None


def read(file):
    return file.read_text(encoding="utf-8", errors="replace").strip("\n")


def foreign_crates(program, bill):
    listed = {(part["name"], part["version"]) for part in json.loads(bill)["components"] if part["purl"].startswith("pkg:cargo/")}
    target = f"{program.machine}-unknown-linux-gnu"
    crates = json.loads(run("cargo", "metadata", "--locked", "--quiet", "--format-version=1", "--filter-platform", target))["packages"]
    return [crate for crate in crates if crate["source"] and (crate["name"], crate["version"]) in listed]


def crate_texts(crate):
    """Returns the licence texts of a crate and of the code that it bundles, by their paths."""
    folder = Path(crate["manifest_path"]).parent
    paths = sorted(str(file.relative_to(folder)) for file in folder.rglob("*") if LICENCE_FILE.match(file.name) and file.is_file())
    texts = {path: read(folder / path) for path in paths if not UNUSED.search(path)}
    if any("/" not in path for path in texts):
        return texts
    # Some workspaces publish their crates without the licence file of their repository.
    choices = re.split(r" OR |/", crate["license"] or "")
    if "Apache-2.0" in choices:
        return texts | {"standard text": read(ROOT / "LICENSE")}
    if "MIT" in choices and crate["authors"]:
        return texts | {"standard text": mit_licence(", ".join(crate["authors"]))}
    raise CannotPackage(f"{crate['name']} has no licence file: add the text of {crate['license']} to deploy/packages/notices.py")


def mit_licence(holders):
    example = read(DATA / "LICENSE-crawler-user-agents")
    return f"Copyright (c) {holders}\n\n{example[example.index('Permission is hereby granted'):]}"


def dashboard_notices(code):
    notices = DASHBOARD.search(code)
    if not notices and has_dashboard(code):
        raise CannotPackage("the program's dashboard has no licence notices: build it from these sources")
    return notices[0].decode() if notices else ""
