"""Signs people in at `oidc-provider`, with the settings and groups of docs/sign-in.md, and with each kind of signing key.

    PYTHONPATH=tests python3 tests/neighbours/oidc.py PROGRAM
"""

import json
import re
import subprocess
import tomllib

from neighbours.browser import Browser
from neighbours.tools import ROOT, Neighbour, free_ports, main, recipe, replaced, require, run
from session import Session, request

# The lock file of the browser tests has the provider.
PACKAGES = ROOT / "coordinator/dashboard/e2e"
PAGE = "docs/sign-in.md"
PATHS = ["v1/query?site=example.com", "v1/events?site=example.com", "v1/events?site=shop.example.com"]
STATUSES = {"editors": [200, 403, 403], "support": [403, 403, 200], "engineers": [200, 200, 200], "guests": [401, 401, 401]}


def install() -> None:
    require("node")
    if not (PACKAGES / "node_modules/oidc-provider").exists():
        subprocess.run(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], cwd=PACKAGES, check=True, timeout=600)


def start_provider(session: Session, port: int, settings: dict[str, str], algorithm: str) -> Neighbour:
    client = {
        "client_id": settings["oidc_client_id"],
        "redirect_uris": [settings["oidc_redirect_url"]],
        "id_token_signed_response_alg": algorithm,
    }
    secret = settings.get("oidc_client_secret")
    client |= {"client_secret": secret} if secret else {"token_endpoint_auth_method": "none"}
    command = ["node", f"{ROOT}/tests/neighbours/oidc-provider.mjs", str(PACKAGES), str(port), json.dumps(client)]
    provider = Neighbour(session, "provider", command)
    provider.until("the provider has keys", lambda: request(f"127.0.0.1:{port}", "GET /jwks")["status"] == 200)
    return provider


def check_group(session: Session, dashboard: str, group: str) -> None:
    (session.folder / "account").write_text(group)
    browser = Browser(dashboard)
    assert browser.status(PATHS[0]) == 401
    with browser.open("sign-in") as page:
        assert page.status == 200 and page.url.startswith(dashboard), (page.status, page.url)
    statuses = [browser.status(path) for path in PATHS]
    assert statuses == STATUSES[group], (group, statuses)
    if 200 in statuses:
        state = browser.json("session")
        assert (state["method"], state["name"]) == ("oidc", group), state
        assert browser.status("session", method="DELETE") < 300
        assert {browser.status(path) for path in PATHS} == {401}


def check_all(session: Session) -> None:
    run(session, "token make --tokens tokens --site * --scope admin --name operator")
    for algorithm, client in [("RS256", "confidential"), ("ES256", "public"), ("EdDSA", "confidential")]:
        ports = free_ports(["login", "stats"])
        local = {f"https://{host}.example.com": f"http://127.0.0.1:{port}" for host, port in ports.items()}
        settings = replaced(recipe(PAGE, "oidc_issuer"), local)
        if client == "public":
            settings = re.sub(r"oidc_client_secret.*", "", settings)
        (session.folder / "node.toml").write_text(settings + recipe(PAGE, "[groups.editors]"))
        provider = start_provider(session, ports["login"], tomllib.loads(settings), algorithm)
        node = session.serve(f"node --single --config node.toml --tokens tokens --listen 127.0.0.1:0 --http 127.0.0.1:{ports['stats']}")
        for group in STATUSES:
            check_group(session, f"http://{node.http}/", group)
        assert node.stop() == 0
        provider.kill()
        print(f"{algorithm}, {client} client: each group has its rights until it signs out", flush=True)


if __name__ == "__main__":
    main("oidc-provider", install, check_all)
