"""Records what each scope may do: on each route, in each command, and with personal fields."""

import json
import re

import cases
from cases import RANGE, at, fields
from scenarios import counted
from session import Server, Session, names, request

from nodes import until

SCOPES = ["ingest", "query", "events", "admin"]
# Requests are about `a.example`. The scope `admin` alone needs all sites.
GRANTS = [
    *(("*", scope) for scope in SCOPES),
    *(("a.example", scope) for scope in ["ingest", "query", "events", "query,events", "ingest,events", "admin,query"]),
    ("b.example", ",".join(SCOPES)),
]
COMMANDS = [*fields("@ --site a.example --since 1h", "query --at HTTP", "events --at HTTP", "receipt --node GRPC"), "members --node GRPC"]
PERSONAL = ["email", "name", "phone", "address", "ip", "user_id", "customer_id"]


def make_tokens(session: Session, grants: list[tuple[str, str]]) -> dict[str, str]:
    tokens = {}
    for site, scope in grants:
        made = session.run(f"token make --tokens tokens --site '{site}' --scope {scope}")
        tokens[f"{scope} for {site}"] = re.findall(r"tmk_\S+", made.stdout)[0]
    return tokens


def bearer(token: str) -> dict:
    return {"Authorization": f"Bearer {token}"} if token else {}


def wait_for_answers(node: Server, token: str) -> None:
    line = "GET /v1/query?site=a.example&from=-2d"
    until(line, lambda: request(node.http, line, None, bearer(token))["body"]["facts"]["complete"])


def assert_routes_are_listed(address: str) -> None:
    """Fails if a member describes a route that needs a token, and that no case requests."""
    listed = {line.split("?")[0] for line in cases.ROUTES} | {"GET /duties/{name}", *cases.UNRELEASED_ROUTES}
    for path, methods in (request(address, "GET /openapi.json")["body"] or {}).get("paths", {}).items():
        for method, operation in methods.items():
            line = f"{method.upper()} {path}"
            assert line in listed or "401" not in operation["responses"], f"add {line} to ROUTES in cases.py"


def routes(session: Session) -> None:
    """Requests each route of members without tokens, and of members with tokens of each scope."""
    tokens = {"no token": "", "a wrong token": "tmk_wrong"} | make_tokens(session, GRANTS)
    node = session.node()
    counted(node, "a.example")
    edge = session.edge(node, "--sites a.example")
    secured = session.node("--tokens tokens")
    wait_for_answers(secured, tokens["query for *"])
    secured_edge = session.edge(node, "--sites a.example --tokens tokens")
    members = [("coordinator", node.http, secured.http), ("node", node.grpc, secured.grpc), ("edge", edge.http, secured_edge.http)]
    for member, address, secured_address in members:
        assert_routes_are_listed(address)
        for line in cases.ROUTES:
            body = cases.ROUTE_BODIES.get(line)
            reply = request(address, line, body)
            # Nothing relies on a route that a member does not have.
            if reply["type"] == "application/grpc" or reply["status"] in (404, 405):
                continue
            form = {"status": reply["status"], "type": reply["type"], "body": names(reply.get("body"))}
            session.record(f"route {line} at {member}", form)
            for name, token in tokens.items():
                reply = request(secured_address, line, body, bearer(token))
                # A post for a site that the token lacks gets 200, too.
                accepted = reply["body"].get("accepted") if line == "POST /v1/events?" else None
                session.record(f"access {line} at {member} with {name}", {"status": reply["status"], "accepted": accepted})
    for line in ["GET /nothing", "GET /v1/query/", "PUT /v1/events"]:
        session.record(f"route {line}", request(node.http, line))
    session.record("duty", {"status": request(secured.grpc, "GET /duties/alerts", None, bearer(tokens["query for *"]))["status"]})
    if link := make_link(secured, tokens["query for *"]):
        for line in cases.ROUTES:
            status = request(secured.http, line.replace("/", link, 1), cases.ROUTE_BODIES.get(line))["status"]
            session.record(f"access {line} with a shared link", {"status": status})
    record_commands(session, secured, tokens)


def record_commands(session: Session, node: Server, tokens: dict[str, str]) -> None:
    """Runs commands that use gRPC with each token."""
    for line in COMMANDS:
        succeeds = {}
        for name, token in tokens.items():
            session.environment["TIDEMARK_TOKEN"] = token
            succeeds[name] = session.run(line.replace("HTTP", node.http).replace("GRPC", node.grpc)).returncode == 0
        assert any(succeeds.values()), line
        session.record(f"access {line}", succeeds)


def make_link(node: Server, token: str) -> str | None:
    """Returns the path of a shared link, or None if the program has no links."""
    line = "POST /v1/shared-links?site=a.example"
    return (request(node.http, line, cases.ROUTE_BODIES[line], bearer(token))["body"] or {}).get("path")


def fields_outside_the_schema(session: Session) -> None:
    """Records who learns a value. A status would not do: the comparison lets an invalid query become valid."""
    tokens = make_tokens(session, [("*", "ingest"), ("*", "query"), ("*", "query,events")])
    node = session.node("--tokens tokens")
    dimensions = dict.fromkeys([*PERSONAL, "plan", "product_name"], "secret")
    event = {"site": "a.example", "url": "/found", "time": at(0), "dimensions": dimensions, "properties": {"note": "secret"}}
    assert request(node.http, "POST /v1/events", event, bearer(tokens.pop("ingest for *")))["body"]["accepted"] == 1
    wait_for_answers(node, tokens["query for *"])
    readers = {name: ("/", token) for name, token in tokens.items()}
    if link := make_link(node, tokens["query for *"]):
        readers["a shared link"] = (link, "")
    questions = [
        *fields("query?groupBy=more.@", *dimensions, "note", "email&format=csv"),
        *("watch?groupBy=more.email", "explain?groupBy=more.email", "query?groupBy=url&filter=more.email^=s", "events?limit=1"),
    ]
    for reader, (root, token) in readers.items():
        for question in questions:
            reply = json.dumps(request(node.http, f"GET {root}v1/{question}&site=a.example&{RANGE}", None, bearer(token)))
            session.record(f"field {question} with {reader}", {"revealed": "secret" in reply or "/found" in reply})


ALL = [routes, fields_outside_the_schema]
