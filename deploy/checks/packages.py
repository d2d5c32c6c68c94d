"""Packages of the program: builds each one, installs it outside of the checkout, and runs the demo from it."""
import contextlib
import hashlib
import json
import os
import re
import shutil
import signal
import sys
import tarfile
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from nodes import Process

from . import contents
from .program import get, until
from .report import Skipped, expect
from .tools import DEPLOY, from_pypi, on_machine, run


@dataclass
class Installation:
    # Folder that contains `share`.
    prefix: Path
    program: Path
    # Command that starts the program as its users do.
    command: list
    environment: dict = field(default_factory=dict)
    # Folder that the program sees as /.
    root: Path = Path("/")

    def run(self, *arguments):
        return run(*self.command, *arguments, env=self.environment, cwd="/")


def check(report, program):
    # Outside of the project's folder, so that the installed program cannot use its files.
    with tempfile.TemporaryDirectory(prefix="tidemark-packages-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        packages = folder / "packages"
        with report.check("deploy/package makes all packages, with their checksums"):
            run(sys.executable, DEPLOY / "package", "--fast", "--program", program.there(), "--to", packages, timeout_s=600)
            verified = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=packages).splitlines()
            expect(len(verified) == len(list(packages.iterdir())) - 1, f"some packages have no checksum: {verified}")
        if not (packages / "SHA256SUMS").exists():
            return
        forms = {"tarball": from_tarball, "Debian package": from_debian, "image": from_image, "wheel": from_wheel}
        for form, install in forms.items():
            with report.check(f"the {form} is complete, and the demo runs from it"), install(packages, folder / install.__name__) as copy:
                is_complete(copy, only(packages, "*.cdx.json"))
                runs_demo(program, copy)
        with report.check("auditwheel confirms the platform tag of the wheel"):
            tag_is_honest(only(packages, "*.whl"))
        # All forms have the same files, so the slower checks read only those of the tarball.
        for prefix in (folder / from_tarball.__name__).glob("tidemark-*"):
            contents.check(report, prefix)


def only(packages, pattern):
    """Returns the only package with this name."""
    found = list(packages.glob(pattern))
    expect(len(found) == 1, f"{len(found)} packages are named {pattern}")
    return found[0]


@contextlib.contextmanager
def from_tarball(packages, to):
    with tarfile.open(only(packages, "*-linux.tar.gz")) as archive:
        archive.extractall(to, filter="data")
    prefix = next(to.iterdir())
    run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=prefix)
    for path in ("serve.toml", "systemd/tidemark.service"):
        expect((prefix / path).exists(), f"there is no {path}")
    yield Installation(prefix, prefix / "tidemark", [prefix / "tidemark"])


@contextlib.contextmanager
def from_debian(packages, to):
    dpkg, package = on_machine("dpkg"), only(packages, "*.deb")
    if os.geteuid() != 0:
        raise Skipped("it takes root to install a package")
    for path in ("var/lib/dpkg/info", "var/lib/dpkg/updates", "etc"):
        (to / path).mkdir(parents=True)
    (to / "var/lib/dpkg/status").touch()
    # The install scripts run with another root folder, so this machine is not changed. Its own exclusions of paths are undone.
    options = [f"--root={to}", "--force-script-chrootless", "--force-depends", f"--log={to}/log", "--path-include=*"]
    run(dpkg, *options, "--install", package)
    if shutil.which("systemd-sysusers"):
        expect("tidemark:" in (to / "etc/passwd").read_text(), "the user of the units was not made")
    for unit in DEPLOY.glob("systemd/*.service"):
        installed = (to / "usr/lib/systemd/system" / unit.name).read_text()
        for path in re.search(r"^ExecStart=(\S+) \w+ --config (\S+)", installed, re.M).groups():
            expect((to / path.lstrip("/")).exists(), f"{unit.name} needs {path}, which is not there")
    differences = run(dpkg, *options, "--verify", "tidemark")
    expect(not differences, f"installed files differ from their checksums:\n{differences}")
    yield Installation(to / "usr", to / "usr/bin/tidemark", [to / "usr/bin/tidemark"])
    run(dpkg, *options, "--purge", "tidemark")
    is_removed(to)


@contextlib.contextmanager
def from_image(packages, to):
    if os.geteuid() != 0:
        raise Skipped("it takes root to change the root folder")
    with tarfile.open(only(packages, "*-image.tar.gz")) as image:
        manifest = json.load(image.extractfile("manifest.json"))[0]
        config = json.load(image.extractfile(manifest["Config"]))["config"]
        for layer in manifest["Layers"]:
            with tarfile.open(fileobj=image.extractfile(layer), mode="r|") as files:
                # Keeps owners, because the image's user must own its folder.
                files.extractall(to, numeric_owner=True, filter="fully_trusted")
    expect((to / "usr/share/doc/libc6/copyright").exists(), "the C library has no notice")
    command = [shutil.which("chroot"), f"--userspec={config['User']}", to, *config["Entrypoint"]]
    environment = dict(line.split("=", 1) for line in config["Env"])
    yield Installation(to / "usr/local", to / "usr/local/bin/tidemark", command, environment, root=to)


@contextlib.contextmanager
def from_wheel(packages, to):
    # The pip of these checks serves the new environment, because installing another one takes seconds.
    run(sys.executable, "-m", "venv", "--without-pip", to)
    pip = [sys.executable, "-m", "pip", "--python", to / "bin/python", "--disable-pip-version-check"]
    run(*pip, "install", "--no-index", "--find-links", packages, "tidemark")
    yield Installation(to, to / "bin/tidemark", ["tidemark"], {"PATH": str(to / "bin")})
    run(*pip, "uninstall", "--yes", "tidemark")
    is_removed(to)


def is_removed(root):
    left = [path for path in root.rglob("*tidemark*") if "dpkg" not in path.parts]
    expect(not left, f"removing the package leaves {left}")


def is_complete(installation, bill):
    share = installation.prefix / "share"
    for pattern in ("man/man1/tidemark.1*", "bash-completion/completions/tidemark", "zsh/*/_tidemark", "fish/*/tidemark.fish"):
        expect(any(share.glob(pattern)), f"there is no share/{pattern}")
    expect((share / "tidemark/sbom.cdx.json").read_bytes() == bill.read_bytes(), "it has another bill of materials")
    contents.notices_are_complete(share)
    digest = hashlib.sha256(installation.program.read_bytes()).hexdigest()
    expect(digest in bill.read_text(), "the bill of materials is that of another program")

    # The program must name the installed manual, although it could find that of the checkout.
    start = installation.run("docs").split()[-1]
    expect(installation.root / start.lstrip("/") == share / "tidemark/manual/index.html", f"the manual is said to be {start}")
    expect(installation.run("docs", "docs/alerts.md").startswith("#"), "docs/alerts.md leads to no text")

    data = installation.root / installation.environment.get("TIDEMARK_DATA", tempfile.gettempdir()).lstrip("/")
    with tempfile.TemporaryDirectory(dir=data) as folder:
        os.chmod(folder, 0o777)
        installation.run("make-secrets", "/" / Path(folder).relative_to(installation.root) / "secrets", "localhost")
        expect((Path(folder) / "secrets/cluster/key").exists(), "make-secrets made no key")


def tag_is_honest(wheel):
    verdict = " ".join(run(from_pypi("auditwheel"), "show", wheel).split())
    tags = [re.search(r"manylinux_2_(\d+)_", text) for text in (wheel.name, verdict.partition("platform tag:")[2].split(".")[0])]
    expect(tags[1] and int(tags[1][1]) == int(tags[0][1]), verdict)


def runs_demo(program, installation):
    """Starts the demo in an empty folder, queries its views, and stops it with Ctrl-C."""
    # Debug builds take long to make a history, which does not depend on the package. `.ci/demo` has one.
    command = [*installation.command, "demo", "--days", "0", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
    with (
        tempfile.TemporaryDirectory(prefix="tidemark-empty-") as folder,
        Process(command, env=installation.environment, cwd=folder) as demo,
    ):
        at = demo.logged("--at http://")

        def views():
            status, text = get(program, at, "/v1/query", body={"site": "*", "from": "-1h"})
            expect(status == 200, text)
            rows = json.loads(text)["rows"]
            return rows and rows[0][0] > 0

        until("the demo has views", views)
        demo.send_signal(signal.SIGINT)
        expect(demo.wait(timeout=60) == 0, f"the demo ended with {demo.returncode}:\n{demo.log}")
