"""npm package: the tracker as a module with types. Its code is the edge's script, which is wrapped into a function here."""
import json

from .program import DEPLOY, ROOT, CannotPackage, Files, version

# Parts of the script that become parameters of the function.
PARAMETERS = {"document.currentScript": "givenScript", "var honorsRequests = true": "var honorsRequests = honorsDoNotTrack"}


def make(to, effort):
    """Builds the package, and returns its path."""
    manifest = json.loads((DEPLOY / "npm/package.json").read_text())
    files = Files()
    files.add("package.json", json.dumps({"name": manifest["name"], "version": version()} | manifest, indent=2) + "\n")
    files.add("tracker.js", as_module((ROOT / "edge/tracker/tidemark.js").read_text()))
    for file in [ROOT / "LICENSE", ROOT / "NOTICE", *(DEPLOY / "npm" / name for name in ("README.md", "index.js", "types.d.ts"))]:
        files.add(file.name, file)
    path = to / f"{manifest['name']}-{version()}.tgz"
    files.below("package").write_tar_gz(path, effort)
    return path


def as_module(script):
    for text, parameter in PARAMETERS.items():
        if script.count(text) != 1:
            raise CannotPackage(f"the tracker must have `{text}` once: change PARAMETERS in deploy/packages/npm.py")
        script = script.replace(text, parameter)
    return f"export function run(givenScript, honorsDoNotTrack) {{\n{script}}}\n"
