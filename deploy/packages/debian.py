"""Debian package: the program with its manual, its settings in /etc/tidemark, and its units. No service starts automatically."""
import gzip
import hashlib
import io
import tarfile

from .contents import COMPLETIONS, MAN_PAGES, MANUAL, NOTICES
from .program import DEPLOY, ROOT, Files, time_of_sources

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
ROLES = {"serve": "serve.toml", "node": "tidemark.toml", "coordinator": "coordinator.toml", "edge": "edge.toml"}

CONTROL = """\
Package: tidemark
Version: {version}
Architecture: {architecture}
Maintainer: Tidemark maintainers
Installed-Size: {kib}
Depends: libc6 (>= {glibc}), libgcc-s1
Recommends: ca-certificates
Section: web
Priority: optional
Description: real-time web analytics in memory
 An analytics cluster for web content: it counts events per URL, per five
 minutes and by any dimension, and answers in milliseconds.
 .
 The unit tidemark runs everything on one server. A cluster uses tidemark-node,
 tidemark-coordinator and tidemark-edge. All read their settings from
 /etc/tidemark. None of them starts by itself.
"""

# `DPKG_ROOT` is set if a package is installed into another folder than /.
AFTER_INSTALL = """\
#!/bin/sh
set -e
if [ "$1" = configure ]; then
  if command -v systemd-sysusers >/dev/null; then
    systemd-sysusers ${DPKG_ROOT:+--root="$DPKG_ROOT"} tidemark.conf
  fi
  # Running members keep their old program until they are restarted, one machine at a time.
  if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload
  fi
fi
"""
BEFORE_REMOVAL = """\
#!/bin/sh
set -e
if [ "$1" = remove ] && [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
  systemctl disable --now tidemark tidemark-edge tidemark-coordinator tidemark-node
fi
"""
# /var/lib/tidemark contains acknowledged events, so the package never deletes it.
AFTER_REMOVAL = """\
#!/bin/sh
set -e
if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
if [ "$1" = purge ] && [ -d "$DPKG_ROOT/var/lib/tidemark" ]; then
  echo "tidemark: the events in /var/lib/tidemark are still there"
fi
"""


def make(program, contents, to, effort):
    """Builds the package, and returns its path."""
    files = contents.below("usr")
    files.move(f"usr/{COMPLETIONS['zsh']}", "usr/share/zsh/vendor-completions/_tidemark")
    for page in [path for path in files.files if path.startswith(f"usr/{MAN_PAGES}/")]:
        files.add(f"{page}.gz", gzip.compress(files.files.pop(page)[0], mtime=0))
    # Minimal systems drop /usr/share/doc, so the manual is elsewhere.
    files.add("usr/share/doc/tidemark/README", f"The manual is /usr/{MANUAL}/index.html. In a terminal, run `tidemark docs`.\n")
    files.add("usr/share/doc/tidemark/copyright", (ROOT / "LICENSE").read_bytes() + b"\n" + contents.content(NOTICES))
    files.add("usr/lib/sysusers.d/tidemark.conf", DEPLOY / "systemd/tidemark.sysusers")
    for unit in sorted(DEPLOY.glob("systemd/*.service")):
        files.add(f"usr/lib/systemd/system/{unit.name}", unit.read_text().replace("/usr/local/bin/", "/usr/bin/"))
    for role, settings in ROLES.items():
        files.add(f"etc/tidemark/{role}.toml", DEPLOY / settings)

    architecture = ARCHITECTURES[program.machine]
    kib = sum(len(content) for content, _ in files.files.values()) // 1024 + 1
    control = Files()
    control.add("control", CONTROL.format(version=program.version, architecture=architecture, kib=kib, glibc=program.glibc))
    control.add("conffiles", "".join(f"/etc/tidemark/{role}.toml\n" for role in ROLES))
    sums = ((hashlib.md5(content).hexdigest(), path) for path, (content, _) in sorted(files.files.items()))
    control.add("md5sums", "".join(f"{digest}  {path}\n" for digest, path in sums if not path.startswith("etc/")))
    control.add("postinst", AFTER_INSTALL, 0o755)
    control.add("prerm", BEFORE_REMOVAL, 0o755)
    control.add("postrm", AFTER_REMOVAL, 0o755)

    path = to / f"tidemark_{program.version}_{architecture}.deb"
    members = [("debian-binary", b"2.0\n"), ("control.tar.xz", packed(control, effort)), ("data.tar.xz", packed(files, effort))]
    path.write_bytes(b"!<arch>\n" + b"".join(member(name, content) for name, content in members))
    return path


def packed(files, effort):
    """Returns files as an archive for dpkg."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:xz", format=tarfile.GNU_FORMAT, preset=effort.xz) as tar:
        files.write(tar, "./")
    return archive.getvalue()


def member(name, content):
    """Returns an entry of an `ar` archive."""
    header = f"{name:<16}{time_of_sources():<12}{0:<6}{0:<6}{100644:<8}{len(content):<10}`\n".encode()
    return header + content + b"\n" * (len(content) % 2)
