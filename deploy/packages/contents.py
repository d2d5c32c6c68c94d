"""Files that every package of the program has, in the layout of a prefix like /usr/local."""
import tempfile
from pathlib import Path

from . import manual, notices, sbom
from .program import Files, run

PROGRAM = "bin/tidemark"
# `tidemark docs` looks for this folder.
MANUAL = "share/tidemark/manual"
SBOM = "share/tidemark/sbom.cdx.json"
NOTICES = "share/tidemark/THIRD-PARTY-NOTICES"
MAN_PAGES = "share/man/man1"
COMPLETIONS = {
    "bash": "share/bash-completion/completions/tidemark",
    "zsh": "share/zsh/site-functions/_tidemark",
    "fish": "share/fish/vendor_completions.d/tidemark.fish",
}


def collect(program):
    """Returns the program with its manual, bill of materials, licence notices, man pages and completions."""
    files = Files()
    files.add(PROGRAM, program.path, 0o755)
    for shell, path in COMPLETIONS.items():
        files.add(path, run(program.path, "completions", shell))
    with tempfile.TemporaryDirectory() as folder:
        run(program.path, "man", "--out", folder)
        for page in sorted(Path(folder).iterdir()):
            files.add(f"{MAN_PAGES}/{page.name}", page)
    files.include(manual.make(program.version).below(MANUAL))
    files.add(SBOM, sbom.make(program))
    files.add(NOTICES, notices.make(program, files.content(SBOM)))
    if page := notices.standard_library():
        files.add(f"{NOTICES}-rust-std.html", page)
    return files
