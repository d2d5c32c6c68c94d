"""systemd: checks that systemd accepts the units and rates them as secure."""
import re
import shutil
import tomllib
from pathlib import Path

from .program import temporary
from .report import Failed, expect
from .tools import DEPLOY, on_machine, run

FOLDER = DEPLOY / "systemd"
# Largest exposure, from 0 to 100 in systemd's own rating. 15 is "OK" with some reserve; without the hardening it is 96.
MOST_EXPOSED = 15
# Optional system calls. Without this check, nobody would notice that a filter blocks them.
NEEDED_CALLS = {"setpriority": "lets other threads go first", "prlimit64": "raises its limit on open files"}


def check(report, program):
    for unit in sorted(FOLDER.glob("*.service")):
        role = unit.stem.partition("-")[2] or "serve"
        with report.check(f"systemd accepts {unit.name}"):
            verified(unit)
        with report.check(f"{unit.name} exposes at most {MOST_EXPOSED / 10} by systemd's measure"):
            analyze = on_machine("systemd-analyze")
            said = run(analyze, "security", "--offline=true", f"--threshold={MOST_EXPOSED}", "--no-pager", unit)
            print("   " + said.strip().splitlines()[-1].strip(" →🙂"))
        with report.check(f"{unit.name} allows what the program asks of the system"):
            calls_are_allowed(unit)
        with report.check(f"the program has the command of {unit.name}, and stops in time"):
            if role == "edge":
                program.needs("edge")
            stops_in_time(unit, role, program)
    with report.check("serve.toml starts a closed server, in the folder that its unit may write to"):
        serves_with_its_file(program)
    with report.check("systemd creates the user of the units"):
        user_is_made()


def verified(unit):
    analyze = on_machine("systemd-analyze")
    with temporary() as folder:
        root = Path(folder)
        units = root / "etc/systemd/system"
        units.mkdir(parents=True)
        # Units refer to targets, but not to other services, whose errors are not relevant.
        for target in Path("/usr/lib/systemd/system").glob("*.target"):
            if not target.is_symlink():
                shutil.copy(target, units)
        shutil.copy(unit, units)
        program = root / "usr/local/bin/tidemark"
        program.parent.mkdir(parents=True)
        program.write_text("#!/bin/sh\n")
        program.chmod(0o755)
        said = run(analyze, "verify", f"--root={root}", unit.name)
        # Unknown keys cause only a message, not an error.
        if said.strip():
            raise Failed(said.strip())


def settings(unit):
    """Returns the unit's settings: key -> values."""
    lines = [line.split("=", 1) for line in unit.read_text().splitlines() if re.match(r"\w+=", line)]
    return {key: [value for name, value in lines if name == key] for key, _ in lines}


def calls_are_allowed(unit):
    """Evaluates the filter as systemd does: the first line allows calls, and later ones remove (~) or add some."""
    analyze = on_machine("systemd-analyze")

    def calls(name):
        if not name.startswith("@"):
            return {name}
        words = run(analyze, "syscall-filter", "--no-pager", name).split("\n")[1:]
        return set().union(*(calls(word.strip()) for word in words if word.strip() and not word.strip().startswith("#")))

    allowed: set[str] = set()
    for line in settings(unit)["SystemCallFilter"]:
        named = set().union(*(calls(name) for name in line.lstrip("~").split()))
        allowed = allowed - named if line.startswith("~") else allowed | named
    denied = NEEDED_CALLS.keys() - (allowed | calls("@default"))
    expect(not denied, "; ".join(f"{call} is denied: the program {NEEDED_CALLS[call]}" for call in sorted(denied)))


def stops_in_time(unit, role, program):
    of = settings(unit)
    expect(of["ExecStart"] == [f"/usr/local/bin/tidemark {role} --config /etc/tidemark/{role}.toml"], of["ExecStart"])
    help_text = program.run(role, "--help")
    expect("--config" in help_text, f"`tidemark {role}` has no --config")
    drain = re.search(r"--drain-timeout.*?\[default: (\d+)s\]", help_text, re.S)
    if drain:
        stop = int(of["TimeoutStopSec"][0].rstrip("s"))
        expect(stop > int(drain[1]), f"it is killed after {stop} s while it may drain for {drain[1]} s")


def serves_with_its_file(program):
    file = DEPLOY / "serve.toml"
    data = tomllib.loads(file.read_text())["data"]
    expect(data == "/var/lib/" + settings(FOLDER / "tidemark.service")["StateDirectory"][0], f"the unit cannot write to {data}")
    with temporary() as folder:
        arguments = ["serve", "--config", file, "--data", folder, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        with program.start(arguments, {}) as server:
            server.is_closed_server()
            server.stops_well(40)


def user_is_made():
    sysusers = on_machine("systemd-sysusers")
    with temporary() as folder:
        (Path(folder) / "etc").mkdir()
        run(sysusers, f"--root={folder}", FOLDER / "tidemark.sysusers")
        expect("tidemark:" in (Path(folder) / "etc/passwd").read_text(), "there is no user tidemark")
