"""npm package: installs it into an empty project, which is type-checked, run on a server, bundled, and opened in a browser."""
import json
import os
import re
import sys
import tempfile
from pathlib import Path

from .report import Failed, Skipped, expect
from .tools import DEPLOY, ROOT, on_machine, run

# Runs in browsers and on servers.
APP = """\
import { describe, init, track, type Options } from "tidemark-tracker";

declare global { var EDGE: string; var show: (path: string, title: string) => void; }

const options: Options = { edge: globalThis.EDGE, site: "shop.example", dimensions: { section: "news" }, dashboard: "/dashboard" };
track("share", { dimensions: { channel: "chat" } });
init({ ...options, title: "First", author: "Ann" });
init(options);
globalThis.show = (path, title) => {
  history.pushState(null, "", path);
  describe({ title, published: new Date(0) });
};

export function mistakes() {
  // @ts-expect-error: the edge is required
  init({ site: "shop.example" });
  // @ts-expect-error: values are numbers
  track("share", { values: { bytes: "7" } });
}
"""


def check(report, program):
    with report.check("the package has an option for each attribute of the tracker"):
        has_all_attributes()
    with tempfile.TemporaryDirectory(prefix="tidemark-npm-") as name:
        project = Path(name)
        with report.check("npm installs the package, its types hold, and a server can run code that uses it"):
            install(project)
            tsc = [tools_of("coordinator/dashboard") / ".bin/tsc", "--strict", "--target", "es2022", "app.ts"]
            run(*tsc, "--module", "nodenext", cwd=project)
            run("node", "app.js", cwd=project)
        if not (project / "app.js").exists():
            return
        with report.check("a bundle with the package counts views at an edge"):
            chromium = os.environ.get("CHROMIUM") or on_machine("chromium")
            tools_of("edge/e2e")
            (project / "index.html").write_text('<!doctype html><script type="module" src="/app.ts"></script>')
            run(tools_of("coordinator/dashboard") / ".bin/vite", "build", cwd=project)
            bundle = next(project.glob("dist/assets/*.js"))
            settings = {"CHROMIUM": chromium, "TIDEMARK_PROGRAM": str(program.there()), "BUNDLE": str(bundle)}
            run("node", "--test", "bundle.test.mjs", env=program.environment(settings), cwd=ROOT / "edge/e2e")


def has_all_attributes():
    attributes = set(re.findall(r"`data-([a-z]+)", (ROOT / "docs/tracker.md").read_text()))
    options = set(re.findall(r"^  (\w+)\??:", (DEPLOY / "npm/types.d.ts").read_text(), re.M))
    missing = {{"api": "edge", "dim": "dimensions"}.get(name, name) for name in attributes} - options
    expect(attributes and not missing, f"deploy/npm lacks the options {missing}")


def install(project):
    npm = on_machine("npm")
    run(sys.executable, DEPLOY / "package", "npm", "--to", project / "packages")
    (project / "package.json").write_text(json.dumps({"private": True, "type": "module"}))
    (project / "app.ts").write_text(APP)
    run(npm, "install", "--offline", "--no-audit", "--no-fund", next(project.glob("packages/*.tgz")), cwd=project)


def tools_of(folder):
    """Returns the npm packages of a folder of the project, and installs them if they are missing."""
    modules = ROOT / folder / "node_modules"
    if not modules.exists():
        try:
            run(on_machine("npm"), "ci", "--no-audit", "--no-fund", cwd=modules.parent, timeout_s=600)
        except Failed as why:
            raise Skipped(f"the npm packages of {folder} cannot be installed") from why
    return modules
