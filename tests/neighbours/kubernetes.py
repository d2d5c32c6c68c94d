"""Applies the manifests to a Kubernetes API server: as a new installation, and over those of the previous release.

    PYTHONPATH=tests python3 tests/neighbours/kubernetes.py PROGRAM

The server validates objects, refuses changes of immutable fields, and enforces the Pod Security level. It runs no pods.
"""

import json
import secrets
import subprocess
from pathlib import Path
from typing import Any

from neighbours.tools import ROOT, TARGET, Neighbour, free_ports, from_conda, main, recipe, run
from session import Session

VERSION = "1.34"
PROGRAMS = TARGET / f"kubernetes-{VERSION}/bin"
KUBECTL = PROGRAMS / "kubectl"
MANIFESTS = "deploy/kubernetes"
NAMESPACES = {"base": "tidemark", "overlays/development": "tidemark-development"}


def install() -> None:
    from_conda(KUBECTL, f"kubernetes-server={VERSION}", f"kubernetes-client={VERSION}", "etcd")


def start_server(session: Session) -> None:
    """Starts the server, and makes it the only one that the session's kubectl knows."""
    ports = free_ports(["client", "peer", "api"])
    client, peer = (f"http://127.0.0.1:{ports[name]}" for name in ("client", "peer"))
    etcd = [f"{PROGRAMS}/etcd", "--data-dir=etcd", f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
    etcd += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]
    Neighbour(session, "etcd", etcd)
    run(session, "make-secrets api 127.0.0.1")
    token, key = secrets.token_hex(16), "api/tls/tls.key"
    (session.folder / "users.csv").write_text(f"{token},admin,admin,system:masters\n")
    command = [f"{PROGRAMS}/kube-apiserver", f"--etcd-servers={client}", f"--secure-port={ports['api']}", "--token-auth-file=users.csv"]
    command += ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]
    command += ["--tls-cert-file=api/tls/tls.crt", f"--tls-private-key-file={key}", "--service-cluster-ip-range=10.0.0.0/24"]
    command += ["--service-account-key-file=api/tls/tls.crt", f"--service-account-signing-key-file={key}"]
    command += ["--service-account-issuer=https://127.0.0.1", "--authorization-mode=RBAC"]
    # These plugins wait for controllers, which do not run here.
    command += ["--disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection"]
    server = Neighbour(session, "kube-apiserver", command)
    session.environment["KUBECONFIG"] = str(session.folder / "kubeconfig")
    kubectl(session, f"config set-cluster test --server=https://127.0.0.1:{ports['api']} --certificate-authority=api/tls/ca.crt")
    kubectl(session, f"config set-credentials test --token={token}")
    kubectl(session, "config set-context test --cluster=test --user=test")
    kubectl(session, "config use-context test")
    server.until("the API server is ready", lambda: session.run("get --raw /readyz", KUBECTL).returncode == 0)


def kubectl(session: Session, line: str) -> str:
    return run(session, f"--warnings-as-errors {line}", KUBECTL)


def apply(session: Session, folder: Path) -> dict[str, Any]:
    """Returns the templates of pods as the server has stored them, by the name of their owner."""
    objects = json.loads(kubectl(session, f"apply --validate=strict -k {folder} -o json"))["items"]
    templates = {}
    for owner in objects:
        if template := owner.get("spec", {}).get("template"):
            for claim in owner["spec"].get("volumeClaimTemplates", []):
                name = claim["metadata"]["name"]
                template["spec"]["volumes"].append({"name": name, "persistentVolumeClaim": {"claimName": name}})
            templates[owner["metadata"]["name"]] = template
    assert {"tidemark-node", "tidemark-coordinator"} <= templates.keys(), list(templates)
    return templates


def clear(session: Session, namespace: str) -> None:
    kubectl(session, f"-n {namespace} delete --all statefulset,deployment,job,service,pvc,pdb,networkpolicy,configmap")


def check_pod(session: Session, namespace: str, spec: dict[str, Any]) -> None:
    file = session.folder / "pod.json"
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pod", "namespace": namespace}}
    file.write_text(json.dumps(pod | {"spec": spec}))
    kubectl(session, f"create --dry-run=server -f {file}")
    # The namespace enforces the level that the pod has passed.
    file.write_text(json.dumps(pod | {"spec": spec | {"securityContext": {}}}))
    assert 'violates PodSecurity "restricted' in session.run(f"create --dry-run=server -f {file}", KUBECTL).stderr


def previous_manifests(session: Session) -> Path | None:
    commit = (ROOT / "tests/upgrade/commit").read_text().strip()
    archive = subprocess.run(["git", "archive", "--prefix=previous/", commit, MANIFESTS], cwd=ROOT, capture_output=True)
    if archive.returncode != 0:
        print(f"SKIPPED: the upgrade of the manifests: this checkout lacks the commit {commit}")
        return None
    subprocess.run(["tar", "x"], cwd=session.folder, input=archive.stdout, check=True)
    return session.folder / "previous" / MANIFESTS


def check_manual(session: Session) -> None:
    overlay = session.folder / "overlay"
    overlay.mkdir()
    (session.folder / "deploy").symlink_to(ROOT / "deploy")
    (overlay / "kustomization.yaml").write_text(recipe("deploy/README.md", "kind: Kustomization"))
    (overlay / "node.toml").write_text((ROOT / MANIFESTS / "base/node.toml").read_text())
    for template in apply(session, overlay).values():
        assert template["spec"]["containers"][0]["image"].startswith("registry.example/tidemark:")
    (overlay / "policy.yaml").write_text(recipe("deploy/README.md", "kind: NetworkPolicy"))
    kubectl(session, f"-n tidemark apply --validate=strict -f {overlay}/policy.yaml")
    print("the overlay and the policy of the manual apply")


def check_all(session: Session) -> None:
    start_server(session)
    previous = previous_manifests(session)
    for build, namespace in NAMESPACES.items():
        current = ROOT / MANIFESTS / build
        templates = apply(session, current)
        for template in templates.values():
            check_pod(session, namespace, template["spec"])
        print(f"{build} applies, and its {len(templates)} kinds of pods are admitted", flush=True)
        if previous:
            clear(session, namespace)
            run(session, f"apply -k {previous / build}", KUBECTL)
            upgraded = apply(session, current)
            assert upgraded == templates, f"upgraded:\n{upgraded}\nnew:\n{templates}"
            print(f"{build}: the upgrade gives the same pods", flush=True)
    check_manual(session)


if __name__ == "__main__":
    main("Kubernetes", install, check_all)
