"""Packaged program: building it, its system requirements, and the files of a package."""
import gzip
import io
import os
import re
import shutil
import subprocess
import tarfile
import tomllib
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"

# Libraries that every machine with the GNU C library has. All others would have to be installed in addition.
OF_EVERY_MACHINE = re.compile(r"(libc|libm|libgcc_s|ld-linux[\w-]*)\.so\.\d+")
# Largest pages of memory among the kernels of an architecture, in bytes.
LARGEST_PAGE = {"x86_64": 4 << 10, "aarch64": 64 << 10}


@dataclass(frozen=True)
class Effort:
    """Levels of compression."""

    gzip: int
    xz: int


SMALL = Effort(gzip=9, xz=6)
FAST = Effort(gzip=1, xz=0)


class CannotPackage(Exception):
    """Error about a missing requirement, with the remedy."""


def run(*command, env=None, cwd=ROOT):
    """Runs a command, and returns its output."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, env=env, cwd=cwd, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    except FileNotFoundError as why:
        raise CannotPackage(f"{words[0]} is not installed") from why
    if done.returncode != 0:
        raise CannotPackage(f"{' '.join(words)} ended with {done.returncode}:\n{done.stdout.strip()}")
    return done.stdout


def build():
    """Builds the program with the profile of releases, and returns its path."""
    home = os.environ.get("CARGO_HOME", Path.home() / ".cargo")
    # Removes paths, so that the same sources give the same program in any folder.
    flags = f"--remap-path-prefix={ROOT}=. --remap-path-prefix={home}=cargo"
    command = ["cargo", "build", "--locked", "--profile", "dist", "-p", "tidemark"]
    if subprocess.run(command, cwd=ROOT, env=os.environ | {"RUSTFLAGS": flags, "TIDEMARK_PACKAGED": "1"}, check=False).returncode != 0:
        raise CannotPackage("the program does not build")
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    outputs = sorted(target.glob("dist/build/tidemark-dashboard/*/run/stdout"), key=lambda path: path.stat().st_mtime)
    if not outputs or "without its dashboard" in outputs[-1].read_text():
        raise CannotPackage("the program has no dashboard: install Node.js (26 or later) with npm, and build again")
    return target / "dist/tidemark"


@dataclass(frozen=True)
class Program:
    """Program without debug info."""

    path: Path
    version: str
    # Architecture, as printed by `uname -m`.
    machine: str
    # Oldest version of the GNU C library that the program supports.
    glibc: str

    @classmethod
    def stripped(cls, built, path):
        """Copies a program to `path` without its debug info, and reads its requirements."""
        if not built.exists():
            raise CannotPackage(f"there is no program {built}")
        shutil.copy(built, path)
        run("strip", "--strip-all", path)
        header = run("readelf", "--file-header", "--dynamic", "--version-info", "--wide", path)
        needed = re.findall(r"\(NEEDED\).*\[(.+)\]", header)
        others = [name for name in needed if not OF_EVERY_MACHINE.fullmatch(name)]
        if others:
            raise CannotPackage(f"the program loads {', '.join(others)}, which not every machine has")
        versions = [tuple(map(int, found.split("."))) for found in re.findall(r"Name: GLIBC_([\d.]+)", header)]
        machines = {"X86-64": "x86_64", "AArch64": "aarch64"}
        machine = next((ours for theirs, ours in machines.items() if re.search(rf"Machine:.*{theirs}", header)), None)
        if machine is None or not versions:
            raise CannotPackage(f"{built} is no program for Linux on x86-64 or ARM64 with the GNU C library")
        # Packed relocations are a requirement without a number.
        if "GLIBC_ABI_DT_RELR" in header:
            versions.append((2, 36))
        reported = run(path, "--version").strip()
        if reported != f"tidemark {version()}":
            raise CannotPackage(f"{built} is {reported}, but these sources are of version {version()}")
        check_page_size(path, machine)
        return cls(path, version(), machine, ".".join(map(str, max(versions))))


def check_page_size(path, machine):
    """Refuses a program whose allocator would abort on some kernels of its architecture."""
    statistics = run(path, "--version", env=os.environ | {"_RJEM_MALLOC_CONF": "stats_print:true"})
    page = re.search(r"^Page size: (\d+)", statistics, re.M)
    if not page or int(page[1]) < LARGEST_PAGE[machine]:
        raise CannotPackage(
            f"the program is not built for memory pages of {LARGEST_PAGE[machine] >> 10} KiB: "
            "run cargo in the project's folder, so that .cargo/config.toml applies"
        )


def version():
    """Returns the version of the sources."""
    return tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


def time_of_sources():
    """Returns the time of the sources in seconds since the Unix epoch. Packed files get this time, so that builds are reproducible."""
    given = os.environ.get("SOURCE_DATE_EPOCH")
    return int(given or run("git", "log", "-1", "--format=%ct").strip())


class Files:
    """Files of a package by path."""

    def __init__(self):
        self.files = {}

    def add(self, path, content, mode=0o644):
        """Adds a file from bytes, text, or the path of an existing file."""
        if isinstance(content, Path):
            content = content.read_bytes()
        self.files[path] = (content.encode() if isinstance(content, str) else content, mode)

    def content(self, path):
        return self.files[path][0]

    def include(self, other):
        self.files |= other.files

    def move(self, path, new_path):
        self.files[new_path] = self.files.pop(path)

    def below(self, folder):
        """Returns the same files in a folder."""
        moved = Files()
        moved.files = {f"{folder}/{path}": file for path, file in self.files.items()}
        return moved

    def install(self, prefix):
        """Writes the files below a folder, readable by all users."""
        mask = os.umask(0o022)
        try:
            for path, (content, mode) in self.files.items():
                file = prefix / path
                file.parent.mkdir(parents=True, exist_ok=True)
                # A running program cannot be overwritten.
                file.unlink(missing_ok=True)
                file.write_bytes(content)
                file.chmod(mode)
        finally:
            os.umask(mask)

    def write_tar_gz(self, path, effort):
        with (
            path.open("wb") as file,
            gzip.GzipFile("", "wb", effort.gzip, file, time_of_sources()) as packed,
            tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive,
        ):
            self.write(archive)

    def write(self, archive, prefix=""):
        """Writes the files and their folders to a tar archive, owned by root."""
        time, folders = time_of_sources(), set()
        for path, (content, mode) in sorted(self.files.items()):
            for folder in reversed(Path(path).parents[:-1]):
                if folder not in folders:
                    folders.add(folder)
                    entry = tarfile.TarInfo(f"{prefix}{folder}/")
                    entry.type, entry.mode, entry.mtime = tarfile.DIRTYPE, 0o755, time
                    entry.uname = entry.gname = "root"
                    archive.addfile(entry)
            entry = tarfile.TarInfo(f"{prefix}{path}")
            entry.size, entry.mode, entry.mtime = len(content), mode, time
            entry.uname = entry.gname = "root"
            archive.addfile(entry, io.BytesIO(content))
