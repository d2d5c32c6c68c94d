"""Software bill of materials in the format CycloneDX 1.6: the crates and npm packages whose code is in the program.

Tools of the build are not listed: build scripts, procedural macros, test libraries, the bundler. C libraries appear as the crates that
carry them.
"""
import base64
import hashlib
import json
import re
import tomllib
import uuid
from urllib.parse import quote

from .program import ROOT, CannotPackage, run

CRATE_LINE = re.compile(r"(\d+)([\w-]+) v(\S+)[^|]*\|([^|]*)\|")
# Panic messages have the paths of source files.
CRATE_PATH = re.compile(rb"/registry/src/[\w.-]+/([\w-]+?)-(\d+\.\d+\.\d+[\w.+-]*)/")


class Graph:
    """Components and their direct dependencies, by package URL."""

    def __init__(self):
        self.components = {}
        self.dependencies = {}

    def add(self, kind, name, version, licence, parent):
        """Adds a component below its parent, and returns it."""
        url = f"pkg:{kind}/{quote(name)}@{quote(version)}"
        component = self.components.setdefault(url, {"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url})
        if licence:
            # Old crates write MIT/Apache-2.0.
            component["licenses"] = [{"expression": re.sub(r"\s*/\s*", " OR ", licence)}]
        self.dependencies.setdefault(url, set())
        if parent:
            self.dependencies[parent["purl"]].add(url)
        return component


def make(program):
    """Returns the bill as JSON. The same program and sources give the same text."""
    code = program.path.read_bytes()
    lock = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in lock}
    foreign = sorted(crates_named_in(code) - checksums.keys())
    if foreign:
        raise CannotPackage(f"the program has {' '.join(foreign[0])}, which Cargo.lock has not: build it from these sources")
    graph = Graph()
    root = add_crates(graph, program, checksums)
    compiler = re.search(rb"rustc version (\d+\.\d+\.\d+)", code)
    if compiler:
        graph.add("generic", "rust-std", compiler[1].decode(), "MIT OR Apache-2.0", root)
    if has_dashboard(code):
        add_npm_packages(graph, graph.components[f"pkg:cargo/tidemark-dashboard@{program.version}"], "coordinator/dashboard")
    if b"build_epoch\x04\x02" in code:
        # This field of a database in MaxMind's format shows that the program has the table of countries.
        add_npm_packages(graph, graph.components[f"pkg:cargo/tidemark-edge@{program.version}"], "edge")
    digest = hashlib.sha256(code).hexdigest()
    bill = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": uuid.uuid5(uuid.NAMESPACE_URL, f"{root['purl']}?checksum=sha256:{digest}").urn,
        "version": 1,
        "metadata": {"component": root | {"type": "application", "hashes": [{"alg": "SHA-256", "content": digest}]}},
        "components": [component for _, component in sorted(graph.components.items()) if component is not root],
        "dependencies": [{"ref": url, "dependsOn": sorted(urls)} for url, urls in sorted(graph.dependencies.items())],
    }
    return json.dumps(bill, indent=1) + "\n"


def has_dashboard(code):
    return re.search(rb"assets/index-[\w-]+\.js", code) is not None


def crates_named_in(code):
    """Returns (name, version) of the crates from registries that a program names. Crates that cannot panic are missing."""
    return {(name.decode(), version.decode()) for name, version in set(CRATE_PATH.findall(code))}


def add_crates(graph, program, checksums):
    """Adds the crates that cargo links for the program's machine, and returns the program's own."""
    selection = ["--package", "tidemark", "--edges", "normal,no-proc-macro", "--target", f"{program.machine}-unknown-linux-gnu"]
    tree = run("cargo", "tree", "--locked", "--quiet", "--color", "never", *selection, "--prefix", "depth", "--format", "{p}|{l}|")
    ancestors: list[dict] = []
    for line in tree.splitlines():
        crate = CRATE_LINE.match(line)
        if not crate:
            raise CannotPackage(f"cannot read this line of `cargo tree`: {line}")
        depth, name, version, licence = crate.groups()
        del ancestors[int(depth):]
        component = graph.add("cargo", name, version, licence, ancestors[-1] if ancestors else None)
        if checksums[name, version]:
            component["hashes"] = [{"alg": "SHA-256", "content": checksums[name, version]}]
        ancestors.append(component)
    return ancestors[0]


def add_npm_packages(graph, crate, crate_folder):
    """Adds the packages that a crate embeds."""
    lock = json.loads((ROOT / crate_folder / "package-lock.json").read_text())["packages"]

    def add_dependencies(folder, parent):
        optional = lock[folder].get("peerDependenciesMeta", {})
        peers = [name for name in lock[folder].get("peerDependencies", {}) if not optional.get(name, {}).get("optional")]
        for name in [*lock[folder].get("dependencies", {}), *peers]:
            nested = f"{folder}/node_modules/{name}"
            place = nested if nested in lock else f"node_modules/{name}"
            package = lock[place]
            licence = re.sub(r"SEE LICENSE IN .*\((.+)\)", r"\1", package.get("license", ""))
            component = graph.add("npm", name, package["version"], licence, parent)
            if "hashes" not in component:
                algorithm, digest = package["integrity"].split("-", 1)
                component["hashes"] = [{"alg": algorithm.upper().replace("SHA", "SHA-"), "content": base64.b64decode(digest).hex()}]
                add_dependencies(place, component)

    add_dependencies("", crate)
