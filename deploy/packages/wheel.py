"""Wheel for pip: the program as a script, and its folder `share`. It has no Python code."""
import base64
import hashlib
import stat
import time
import zipfile

from .contents import NOTICES, PROGRAM, SBOM
from .program import ROOT, Files, time_of_sources

METADATA = """\
Metadata-Version: 2.4
Name: tidemark
Version: {version}
Summary: Real-time web analytics: what is happening on every URL, right now
License-Expression: Apache-2.0
License-File: LICENSE
License-File: NOTICE
License-File: THIRD-PARTY-NOTICES
Classifier: Operating System :: POSIX :: Linux
Classifier: Programming Language :: Rust
Classifier: Topic :: Internet :: Log Analysis
Description-Content-Type: text/markdown

Tidemark is a real-time analytics cluster for web content. This package installs the program `tidemark`, with its dashboard and manual.

```sh
tidemark demo    # a cluster with made-up traffic; prints the address of the dashboard
tidemark docs    # the manual
```
"""
WHEEL = """\
Wheel-Version: 1.0
Generator: tidemark
Root-Is-Purelib: false
Tag: {tag}
"""
# The format has no times before 1980.
EARLIEST_TIME = 315_532_800


def make(program, contents, to, effort):
    """Builds the package, and returns its path."""
    name = f"tidemark-{program.version}"
    tag = f"py3-none-{platform(program)}"
    files = Files()
    for path, (content, mode) in contents.files.items():
        files.add(f"{name}.data/scripts/tidemark" if path == PROGRAM else f"{name}.data/data/{path}", content, mode)
    info = Files()
    info.add("METADATA", METADATA.format(version=program.version))
    info.add("WHEEL", WHEEL.format(tag=tag))
    info.add("sboms/tidemark.cdx.json", contents.content(SBOM))
    for text in ("LICENSE", "NOTICE"):
        info.add(f"licenses/{text}", ROOT / text)
    info.add("licenses/THIRD-PARTY-NOTICES", contents.content(NOTICES))
    files.include(info.below(f"{name}.dist-info"))
    record = f"{name}.dist-info/RECORD"
    lines = [f"{path},sha256={digest(content)},{len(content)}\n" for path, (content, _) in files.files.items()]
    files.add(record, "".join(lines) + f"{record},,\n")

    wheel = to / f"{name}-{tag}.whl"
    modified = time.gmtime(max(time_of_sources(), EARLIEST_TIME))[:6]
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, (content, mode) in files.files.items():
            entry = zipfile.ZipInfo(path, modified)
            entry.external_attr = (stat.S_IFREG | mode) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED, effort.gzip)
    return wheel


def platform(program):
    """Returns the tag with which pip refuses the wheel on a machine whose C library is too old (PEP 600)."""
    major, minor, *_ = program.glibc.split(".")
    return f"manylinux_{major}_{minor}_{program.machine}"


def digest(content):
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
