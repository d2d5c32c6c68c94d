"""npm package: the tracker as a module with types. It has the modules of the edge's script."""
import json

from .program import DEPLOY, ROOT, Files, version


def make(to, effort):
    """Builds the package, and returns its path."""
    manifest = json.loads((DEPLOY / "npm/package.json").read_text())
    files = Files()
    files.add("package.json", json.dumps({"name": manifest["name"], "version": version()} | manifest, indent=2) + "\n")
    for module in (ROOT / "edge/tracker").glob("*.js"):
        if module.name not in ("headline-text.js", "headlines.js", "overlay.js", "script.js"):
            files.add(module.name.replace("tidemark", "tracker"), module)
    for file in [ROOT / "LICENSE", ROOT / "NOTICE", *(DEPLOY / "npm" / name for name in ("README.md", "index.js", "types.d.ts"))]:
        files.add(file.name, file)
    path = to / f"{manifest['name']}-{version()}.tgz"
    files.below("package").write_tar_gz(path, effort)
    return path
