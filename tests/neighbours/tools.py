"""Installs other products into `target`, and runs them on loopback within a session."""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from nodes import Process, free_port
from session import Session

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / "target"


def require(program: str) -> None:
    if not shutil.which(program):
        raise FileNotFoundError(f"{program} is missing")


def from_conda(program: Path, *packages: str) -> None:
    """Installs packages of conda-forge, unless their program `PREFIX/bin/NAME` exists."""
    if not program.exists():
        create = ["micromamba", "create", "-q", "-y", "-p", str(program.parents[1]), "--override-channels", "-c", "conda-forge"]
        subprocess.run([*create, *packages], check=True, timeout=600)


def from_debian(root: Path, *packages: str) -> None:
    """Unpacks packages into a folder, unless that exists. Installing them could start a service."""
    if not root.exists():
        root.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as downloads:
            subprocess.run(["apt-get", "download", "-qq", *packages], cwd=downloads, check=True, timeout=600)
            for archive in Path(downloads).glob("*.deb"):
                subprocess.run(["dpkg-deb", "-x", archive, root], check=True)


def from_pypi(environment: Path, packages: str) -> None:
    """Restarts this script in an environment with these packages."""
    if Path(sys.prefix).resolve() == environment.resolve():
        return
    python, installed = str(environment / "bin/python"), environment / "installed"
    if not installed.exists() or installed.read_text() != packages:
        subprocess.run([sys.executable, "-m", "venv", "--clear", environment], check=True)
        subprocess.run([python, "-m", "pip", "install", "--quiet", "--no-compile", *packages.split()], check=True, timeout=600)
        installed.write_text(packages)
    os.execv(python, [python, *sys.argv])


def free_ports(names: list[str]) -> dict[str, int]:
    return {name: free_port() for name in names}


def recipe(page: str, words: str) -> str:
    """Returns the first code block of a page of the manual that has these words."""
    blocks = [block for block in re.findall(r"^```\w*\n(.*?)^```", (ROOT / page).read_text(), re.M | re.S) if words in block]
    assert blocks, f"{page} has no code block with {words}"
    return blocks[0]


def replaced(text: str, replacements: dict[str, str]) -> str:
    """Replaces in one pass, so that no replacement changes another."""
    return re.sub("|".join(map(re.escape, replacements)), lambda match: replacements[match[0]], text)


def run(session: Session, line: str, program: Path | None = None) -> str:
    ended = session.run(line, program)
    assert ended.returncode == 0, f"{line}: {ended.stdout} {ended.stderr}"
    return ended.stdout


class Neighbour(Process):
    """Process of another product. It ends with the session, and so do its children."""

    def __init__(self, session: Session, name: str, command: list[str], environment: dict[str, str] | None = None) -> None:
        variables = session.environment | (environment or {})
        super().__init__(command, session.folder / f"{name}.log", variables, cwd=session.folder, start_new_session=True)
        session.enter_context(self)

    def kill(self) -> None:
        if self.returncode is None:
            os.killpg(self.pid, signal.SIGKILL)
            self.wait()

    def has_ended(self) -> bool:
        # Leaves the process unreaped, so that `kill` still finds its children.
        return bool(os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))


def main(product: str, install: Callable[[], None], check: Callable[[Session], None]) -> None:
    """Checks the program of the command line. Prints SKIPPED if the product cannot be installed, and the logs after a failure."""
    program = Path(sys.argv[1]).resolve()
    try:
        install()
    except (OSError, subprocess.SubprocessError) as error:
        print(f"SKIPPED: {product} cannot be installed: {error}")
        return
    with tempfile.TemporaryDirectory(prefix="neighbour-") as folder, Session(program, Path(folder)) as session:
        try:
            check(session)
        except Exception:
            for log in sorted(session.folder.glob("*.log")):
                print(f"-- {log.name}\n{log.read_text()[-1500:]}", file=sys.stderr)
            raise
