"""Image as a file for `docker load` and `podman load`. Building it needs no container daemon.

The Dockerfile says what is in the image and how it starts. Its own step makes the file tree here, from the program that is packaged.
"""
import hashlib
import io
import json
import re
import shlex
import tarfile
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from .program import DEPLOY, CannotPackage, Files, run, time_of_sources

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def make(program, contents, to, effort):
    """Builds the package, and returns its path."""
    if not Path("/usr/share/doc/libc6/copyright").exists():
        raise CannotPackage("the image needs the licence files of Debian or Ubuntu: use `docker build`, and name the other forms here")
    with tempfile.TemporaryDirectory() as folder:
        tree = Path(folder) / "tree"
        prefix = Path(folder) / "installed"
        contents.install(prefix)
        make_tree(prefix, tree)
        layer = layer_of(tree)
    digest = hashlib.sha256(layer).hexdigest()
    created = datetime.fromtimestamp(time_of_sources(), UTC).isoformat().replace("+00:00", "Z")
    config = json.dumps({
        "architecture": ARCHITECTURES[program.machine],
        "os": "linux",
        "created": created,
        "config": settings(steps()),
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        "history": [{"created": created, "created_by": "deploy/package"}],
    }).encode()
    name = f"{hashlib.sha256(config).hexdigest()}.json"
    manifest = [{"Config": name, "RepoTags": [f"tidemark:{program.version}"], "Layers": [f"{digest}/layer.tar"]}]
    files = Files()
    files.add(name, config)
    files.add(f"{digest}/layer.tar", layer)
    files.add("manifest.json", json.dumps(manifest))
    path = to / f"tidemark-{program.version}-{program.machine}-image.tar.gz"
    files.write_tar_gz(path, effort)
    return path


def steps():
    """Returns the steps of the Dockerfile, each in one line: (instruction, value)."""
    lines = [line for line in (DEPLOY / "Dockerfile").read_text().splitlines() if not line.startswith("#")]
    text = "\n".join(lines).replace("\\\n", " ")
    return [tuple(line.split(None, 1)) for line in text.splitlines() if line.strip()]


def make_tree(prefix, tree):
    """Builds the image's file tree from an installed program, with the same step as the Dockerfile."""
    making = next(value for name, value in steps() if name == "RUN" and "/root-of-image" in value)
    step = making.replace("/root-of-image", str(tree)).replace("/prefix-of-image", str(prefix))
    run("bash", "-euo", "pipefail", "-c", "umask 022; " + step.replace("/state-of-image", str(tree / "var/lib")))


def layer_of(tree):
    """Returns the tree as a layer. The image's user owns the folders that it writes to."""
    user, state = 65532, "var/lib/tidemark"
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        for path in sorted(tree.rglob("*")):
            name = str(path.relative_to(tree))
            entry = archive.gettarinfo(path, name)
            entry.uid = entry.gid = user if name == state else 0
            entry.uname = entry.gname = ""
            entry.mtime = time_of_sources()
            with path.open("rb") if path.is_file() else io.BytesIO() as content:
                archive.addfile(entry, content)
    return layer.getvalue()


def settings(all_steps):
    """Returns the image's configuration, from the last stage of the Dockerfile."""
    last = max(at for at, (name, _) in enumerate(all_steps) if name == "FROM")
    of: dict[str, list[str]] = {}
    for name, value in all_steps[last + 1:]:
        of.setdefault(name, []).append(value)

    def pairs(name):
        return dict(word.split("=", 1) for value in of[name] for word in shlex.split(value))

    return {
        "Env": [f"{name}={value}" for name, value in pairs("ENV").items()],
        "Labels": pairs("LABEL"),
        "WorkingDir": of["WORKDIR"][-1],
        "User": of["USER"][-1],
        "ExposedPorts": {port: {} for port in re.findall(r"\S+", of["EXPOSE"][-1])},
        "StopSignal": of["STOPSIGNAL"][-1],
        "Entrypoint": json.loads(of["ENTRYPOINT"][-1]),
        "Cmd": json.loads(of["CMD"][-1]),
    }
