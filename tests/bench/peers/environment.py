"""Virtual environment with ClickHouse, DuckDB and gRPC."""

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
PROGRAM = ROOT / "target" / "release" / "tidemark"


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


def enter(script: str) -> None:
    """Starts the script again in the virtual environment, unless it runs there."""
    if pathlib.Path(sys.prefix) != ENVIRONMENT:
        install()
        os.execv(PYTHON, [str(PYTHON), script, *sys.argv[1:]])
    generate_protocol()


def program(path: str) -> pathlib.Path:
    """Parses the value of a flag that names a program."""
    if not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"{path} is not a program: run cargo build --release, or name another one")
    return pathlib.Path(path).resolve()
