"""Compares Tidemark with ClickHouse and DuckDB on this machine: python3 tests/bench/peers --help

This file installs the other systems, and starts the comparison in their virtual environment.
"""

import argparse
import os
import pathlib
import subprocess
import sys
import venv

ROOT = pathlib.Path(__file__).resolve().parents[3]
FOLDER = ROOT / "target" / "peers"
ENVIRONMENT = FOLDER / "python"
PYTHON = ENVIRONMENT / "bin" / "python"
REQUIREMENTS = pathlib.Path(__file__).resolve().with_name("requirements.txt")


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 tests/bench/peers", description="Compares Tidemark with ClickHouse and DuckDB (Linux).")
    parser.add_argument("--events", type=int, metavar="N", help="events of the hour (default: 2000000) or of the year (12000000)")
    parser.add_argument("--year", action="store_true", help="ask about 30 days and a year of one site, not about an hour of 50 sites")
    program = ROOT / "target" / "release" / "tidemark"
    parser.add_argument("--program", type=pathlib.Path, default=program, metavar="PATH", help="default: target/release/tidemark")
    arguments = parser.parse_args()
    if arguments.events is None:
        arguments.events = 12_000_000 if arguments.year else 2_000_000
    if arguments.events < 1:
        parser.error("--events must be at least 1")
    if not os.access(arguments.program, os.X_OK):
        parser.error(f"{arguments.program} is not a program: run cargo build --release, or name one with --program")
    return arguments


def install() -> None:
    """Installs the required packages, unless this version of the list is installed."""
    installed = ENVIRONMENT / "installed.txt"
    if installed.exists() and installed.read_text() == REQUIREMENTS.read_text():
        return
    print("Installing ClickHouse and DuckDB: several minutes the first time.", file=sys.stderr)
    venv.create(ENVIRONMENT, symlinks=True, with_pip=True)
    subprocess.run([PYTHON, "-m", "pip", "install", "--quiet", "--requirement", REQUIREMENTS], check=True)
    installed.write_text(REQUIREMENTS.read_text())


def generate_protocol() -> None:
    """Generates the Python code of Tidemark's .proto files, and adds it to the import path."""
    generated, source = FOLDER / "protocol", ROOT / "proto" / "proto"
    generated.mkdir(exist_ok=True)
    output = [f"--python_out={generated}", f"--grpc_python_out={generated}"]
    subprocess.run([PYTHON, "-m", "grpc_tools.protoc", f"-I{source}", *output, *source.glob("tidemark/v1/*.proto")], check=True)
    sys.path.insert(1, str(generated))


def main() -> None:
    arguments = options()
    if pathlib.Path(sys.prefix) != ENVIRONMENT:
        install()
        os.execv(PYTHON, [str(PYTHON), __file__, *sys.argv[1:]])
    # Imports begin at the root of the repository, not in this folder.
    sys.path[0] = str(ROOT / "tests")
    generate_protocol()
    from bench.peers import comparison, year

    compare = year.compare if arguments.year else comparison.compare
    compare(arguments.events, arguments.program.resolve(), FOLDER)


if __name__ == "__main__":
    main()
