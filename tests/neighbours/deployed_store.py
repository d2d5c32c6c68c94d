"""Runs the store of compose and of the development overlay, with the commands, variables and health checks of their files.

    PYTHONPATH=tests python3 tests/neighbours/deployed_store.py PROGRAM

Only folders, ports and the public address are replaced. SeaweedFS of the image's version and BusyBox stand in for the image.
"""

import contextlib
import re
import shutil
import socket
import subprocess
import tomllib
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from neighbours import seaweedfs
from neighbours.tools import ROOT, TARGET, Neighbour, free_ports, from_conda, from_debian, from_pypi, main, recipe, replaced, run
from neighbours.traffic import make_events, send, views_by_page
from session import Session, request

BUSYBOX = TARGET / "busybox"
COMPOSE = ROOT / "deploy/compose"
OVERLAY = ROOT / "deploy/kubernetes/overlays/development"
PORTS = {"master": "9333", "volume": "8080", "filer": "8888", "s3": "9000"}
# Each part of SeaweedFS has a second port at this distance.
GRPC_OFFSET = 10_000


@dataclass
class Deployment:
    name: str
    image: str
    command: list[str]
    health_check: list[str]
    variables: dict[str, str]
    script: Path
    script_mount: str
    data_mount: str
    node_variables: dict[str, str]
    # Commands of the manual that carry history to a new volume.
    migration: str


def install() -> None:
    from_pypi(TARGET / "yaml", "PyYAML==6.0.3")
    from_conda(seaweedfs.WEED, f"seaweedfs={seaweedfs.VERSION}")
    from_debian(BUSYBOX, "busybox")


def read_compose() -> Deployment:
    import yaml

    services = yaml.safe_load(re.sub(r"\$\{\w+:-(.*?)\}", r"\1", (COMPOSE / "compose.yaml").read_text()))["services"]
    store, node = services["store"], services["node1"]
    assert node["depends_on"]["store"] == {"condition": "service_healthy"}
    data, script = (volume.split(":") for volume in store["volumes"])
    return Deployment(
        name="compose",
        image=store["image"],
        command=store["entrypoint"],
        health_check=store["healthcheck"]["test"][1:],
        variables=store["environment"],
        script=COMPOSE / script[0],
        script_mount=script[1],
        data_mount=data[1],
        node_variables={name: value for name, value in node["environment"].items() if name.startswith(("AWS_", "TIDEMARK_STORE"))},
        migration=recipe("deploy/README.md", "docker volume rm"),
    )


def read_overlay() -> Deployment:
    import yaml

    objects = {document["kind"]: document for document in yaml.safe_load_all((OVERLAY / "store.yaml").read_text())}
    container = objects["Deployment"]["spec"]["template"]["spec"]["containers"][0]
    mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
    commands = recipe("deploy/README.md", "-n tidemark-development create secret").replace('"$(openssl rand -hex 16)"', "0f" * 16)
    secret = dict(re.findall(r"--from-literal=(\w+)=(\S+)", commands))
    return Deployment(
        name="overlay",
        image=container["image"],
        command=container["command"],
        health_check=container["readinessProbe"]["exec"]["command"],
        variables={entry["name"]: entry.get("value") or secret[entry["valueFrom"]["secretKeyRef"]["key"]] for entry in container["env"]},
        script=OVERLAY / "store.sh",
        script_mount=f"{mounts['script']}/store.sh",
        data_mount=mounts["data"],
        node_variables=secret | {"TIDEMARK_STORE": tomllib.loads((OVERLAY / "node.toml").read_text())["store"]},
        migration=recipe("deploy/README.md", "pvc/store"),
    )


def free_port_pairs() -> dict[str, int]:
    for _ in range(100):
        ports = {part: port - GRPC_OFFSET for part, port in free_ports(list(PORTS)).items()}
        with contextlib.suppress(OSError):
            for port in ports.values():
                socket.create_server(("127.0.0.1", port)).close()
            return ports
    raise OSError("no free ports")


class Container:
    """Local stand-in for the container of the store. The programs of the session use it as their S3."""

    def __init__(self, session: Session, deployment: Deployment) -> None:
        self.session = session
        self.deployment = deployment
        folder = session.folder / deployment.name
        self.volume = folder / "volume"
        self.volume.mkdir(parents=True)
        busybox = next(BUSYBOX.rglob("bin/busybox"))
        for name, program in {"sh": busybox, "sleep": busybox, "wget": busybox, "weed": seaweedfs.WEED}.items():
            (folder / name).symlink_to(program)
        self.variables = deployment.variables | {"PATH": str(folder)}
        ports = free_port_pairs()
        for part, port in ports.items():
            for socket_name in (f"{part}-{port}", f"{part}-grpc-{port + GRPC_OFFSET}"):
                session.callback(Path(f"/tmp/seaweedfs-{socket_name}.sock").unlink, missing_ok=True)
        self.address = f"127.0.0.1:{ports['s3']}"
        self.local = {PORTS[part]: str(port) for part, port in ports.items()} | {"0.0.0.0": "127.0.0.1", "//store:": "//127.0.0.1:"}
        self.local |= {"/bin/sh": f"{folder}/sh", deployment.script_mount: f"{folder}/store.sh", deployment.data_mount: str(self.volume)}
        (folder / "store.sh").write_text(replaced(deployment.script.read_text(), self.local))
        session.environment |= {name: replaced(value, self.local) for name, value in deployment.node_variables.items()}

    def launch(self) -> Neighbour:
        command = [replaced(word, self.local) for word in self.deployment.command]
        # The store must not inherit the key of the nodes.
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        return Neighbour(self.session, self.deployment.name, ["env", "-i", *variables, *command])

    def is_healthy(self) -> bool:
        return subprocess.run([replaced(word, self.local) for word in self.deployment.health_check], env=self.variables).returncode == 0

    def start(self) -> Neighbour:
        store = self.launch()
        store.until("the health check passes", self.is_healthy)
        return store


def check_old_volume(container: Container) -> None:
    mark = container.volume / ".minio.sys"
    mark.mkdir()
    store = container.launch()
    assert store.wait(10) == 1 and "README.md#from-minio" in store.log
    assert not container.is_healthy() and list(container.volume.iterdir()) == [mark]
    mark.rmdir()


def check_deployment(session: Session, deployment: Deployment) -> None:
    assert deployment.image == f"chrislusf/seaweedfs:{seaweedfs.VERSION}"
    assert "-master.telemetry=false" in deployment.script.read_text()
    container = Container(session, deployment)
    check_old_volume(container)
    store = container.start()
    assert request(container.address, "GET /tidemark")["status"] == 403

    events = make_events(1, 200)
    data = session.folder / deployment.name / "node"
    flags = f"--data {data} --settle 0s"
    node = seaweedfs.start_node(session, flags)
    send(node, events)
    assert node.stop() == 0
    store.terminate()
    # SeaweedFS can take longer to stop than Docker allows.
    with contextlib.suppress(subprocess.TimeoutExpired):
        store.wait(10)
    store.kill()
    store = container.start()
    location = deployment.node_variables["TIDEMARK_STORE"]
    seaweedfs.check_store(session, f"{deployment.name}, restarted", location, events)

    commands = (recipe("deploy/README.md", "move --to") + deployment.migration).replace("/var/lib/tidemark", str(data))
    move_out, move_in = dict.fromkeys(re.findall(r"\bmove --.+", commands))
    run(session, move_out)
    store.kill()
    shutil.rmtree(container.volume)
    container.volume.mkdir()
    store = container.start()
    node = session.node(f"{flags} --drain-timeout 1s")
    assert views_by_page(node) is None, "an empty store passes for the history"
    run(session, move_in)
    node.stop()
    node = seaweedfs.start_node(session, flags)
    assert views_by_page(node) == Counter(event["url"] for event in events)
    assert node.stop() == 0
    seaweedfs.check_store(session, f"{deployment.name}, new volume", location, events)
    store.kill()


def check_all(session: Session) -> None:
    for deployment in (read_compose(), read_overlay()):
        check_deployment(session, deployment)


if __name__ == "__main__":
    main("SeaweedFS with BusyBox and PyYAML", install, check_all)
