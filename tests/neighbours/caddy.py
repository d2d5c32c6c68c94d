"""Puts Caddy before `tidemark serve`, with the recipes of docs/one-server.md and docs/sign-in.md.

    PYTHONPATH=tests python3 tests/neighbours/caddy.py PROGRAM

The sites use plain HTTP, so that Caddy asks for no certificate.
"""

import contextlib
import http.client
import json
import re
import time

from neighbours.browser import Browser
from neighbours.tools import ROOT, TARGET, Neighbour, free_ports, from_debian, main, recipe, replaced, run
from neighbours.traffic import SITE
from nodes import TIMEOUT, free_port, until
from session import Session, request

INSTALLATION = TARGET / "caddy"
OPTIONS = "{\nadmin off\nauto_https off\ndefault_bind 127.0.0.1\n}\n"
PAGE = "docs/one-server.md"
FIREFOX = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"


def start(session: Session) -> tuple[str, str]:
    """Returns the address of the whole server, and that of the site that has the dashboard under a path."""
    (session.folder / "serve.toml").write_text((ROOT / "deploy/serve.toml").read_text() + recipe(PAGE, "public_url"))
    (session.folder / "edge.toml").write_text(f'sites = ["{SITE}"]')
    files = "--config serve.toml --edge-config edge.toml --data data --tokens site-tokens"
    address = f"127.0.0.1:{free_port()}"
    session.serve(f"serve {files} --listen 127.0.0.1:0 --http {address}")
    server, site = (f"127.0.0.1:{port}" for port in free_ports(["server", "site"]).values())
    sites = f"{recipe(PAGE, 'reverse_proxy')}http://{site} {{\n{recipe('docs/sign-in.md', 'reverse_proxy')}}}\n"
    local = {"stats.example.com": f"http://{server}", "127.0.0.1:8100": address}
    (session.folder / "Caddyfile").write_text(OPTIONS + replaced(sites, local))
    caddy = Neighbour(session, "caddy", [f"{INSTALLATION}/usr/bin/caddy", "run", "--config", "Caddyfile"])
    caddy.until("Caddy listens", lambda: request(server, "GET /readyz") and request(site, "GET /stats/readyz"))
    return server, site


def view(server: str, url: str, reader: str = "127.0.0.1", claimed_address: str = "192.0.2.1") -> None:
    headers = {"origin": f"https://{SITE}", "user-agent": FIREFOX, "x-forwarded-for": claimed_address}
    with contextlib.closing(http.client.HTTPConnection(server, timeout=TIMEOUT, source_address=(reader, 0))) as connection:
        connection.request("POST", "/r/e", json.dumps({"site": SITE, "events": [{"url": url}]}), headers)
        reply = connection.getresponse()
        assert reply.status == 204 and reply.getheader("access-control-allow-origin"), (reply.status, reply.read())


def sign_in(dashboard: str, token: str) -> Browser:
    browser = Browser(dashboard)
    assert browser.status(f"v1/query?site={SITE}") == 401
    assert browser.status("session", json.dumps({"token": token}).encode()) < 300
    return browser


def check_edge(server: str, browser: Browser) -> None:
    script = request(server, "GET /r/s.js")
    assert script["status"] == 200 and "javascript" in script["type"], script
    for number, reader in enumerate(["127.0.0.2", "127.0.0.3", "127.0.0.3"]):
        view(server, "/story", reader, f"192.0.2.{number}")
    query = f"v1/query?site={SITE}&from=-1h&groupBy=browser&measures=views,visitors"
    rows = until("the views count", lambda: [row for row in browser.json(query)["rows"] if row[1] == 3])
    assert rows == [["Firefox", 3, 2]], rows
    print("the edge tells readers apart by their own addresses")


def check_dashboard(server: str, browser: Browser, url: str) -> None:
    with browser.open("") as page:
        files = re.findall(r'"\./(assets/[^"]+)"', page.read().decode())
    assert {browser.status(file) for file in files} == {200}, files

    # A proxy that buffers would hold these few bytes for minutes.
    deadline = time.monotonic() + 20
    with browser.open(f"v1/watch?site={SITE}&from=-1h&groupBy=url&every=100ms") as stream:
        assert b"event: answer\n" in stream
        view(server, url)
        while url.encode() not in stream.readline():
            assert time.monotonic() < deadline, "the view does not arrive"
    # The dashboard uses gRPC-Web. A frame is a byte of flags, a length and a message.
    with browser.open("tidemark.v1.Analytics/WatchFlow", bytes(5), kind="application/grpc-web+proto") as stream:
        for _ in range(2):
            head = stream.read(5)
            assert head[:1] == b"\0" and stream.read(int.from_bytes(head[1:])), (head, dict(stream.headers))
    assert time.monotonic() < deadline, "streams are late"
    print(f"{browser.dashboard} has its files, its session and live answers")


def check_all(session: Session) -> None:
    token = run(session, "token make --tokens site-tokens --site * --scope admin,query,events --name operator").strip()
    server, site = start(session)
    browser = sign_in(f"http://{server}/", token)
    check_edge(server, browser)
    check_dashboard(server, browser, "/first")
    check_dashboard(server, sign_in(f"http://{site}/stats/", token), "/second")
    with Browser(f"http://{site}/").open("stats") as page:
        assert page.url == f"http://{site}/stats/"


if __name__ == "__main__":
    main("Caddy", lambda: from_debian(INSTALLATION, "caddy"), check_all)
