"""Tarball: the program with its folder `share`, its settings and its units, in one folder."""
import hashlib

from .contents import PROGRAM
from .program import DEPLOY, ROOT, Files


def make(program, contents, to, effort):
    """Builds the package, and returns its path."""
    files = Files()
    files.include(contents)
    files.move(PROGRAM, "tidemark")
    for file in [ROOT / "LICENSE", ROOT / "NOTICE", *(DEPLOY / f"{role}.toml" for role in ("serve", "tidemark", "coordinator", "edge"))]:
        files.add(file.name, file)
    for file in sorted((DEPLOY / "systemd").iterdir()):
        files.add(f"systemd/{file.name}", file)
    sums = [f"{hashlib.sha256(content).hexdigest()}  {path}\n" for path, (content, _) in sorted(files.files.items())]
    files.add("SHA256SUMS", "".join(sums))
    name = f"tidemark-{program.version}-{program.machine}-linux"
    path = to / f"{name}.tar.gz"
    files.below(name).write_tar_gz(path, effort)
    return path
