"""Sends the cases to one program. Each scenario has a session of its own."""

import json
import re
import socket
import subprocess
from pathlib import Path

import cases
from cases import RANGE, at
from session import Server, Session, names, request

from nodes import until


def counted(node: Server, site: str) -> list:
    """Returns the numbers of a site, from a complete answer."""
    groups = "url,section,referrer,source,campaign,device"
    line = f"GET /v1/query?site={site}&from=-2d&measures=views,shares,visitors,bytes&groupBy={groups}"
    return complete_answer(node, line)["rows"]


def complete_answer(node: Server, line: str) -> dict:
    def probe():
        answer = request(node.http, line)["body"]
        return answer if answer["facts"]["complete"] else None

    return until(line, probe)


def expand(text: str, site: str) -> str:
    for word, value in {"EVENT": '{"site":"SITE","url":"/a"}', "SITE": site, **cases.WORDS}.items():
        text = text.replace(word, value)
    return text


def posts(line: str, form: str) -> list[tuple]:
    """Returns the name, request, body, headers and conversion of each post. `@` in the form stands for the fields of an event."""
    listed: list[tuple] = []
    for field in cases.FIELDS:
        event = field if field.startswith('"url"') else f'"url":"/a",{field}'
        listed.append((field, line, form.replace("@", event), {}, str.encode))
    listed += [(f"body {body!r}", line, body, {}, str.encode) for body in cases.BODIES]
    return listed + [(name, line, form.replace("@", '"url":"/a"'), *encoding) for name, encoding in cases.ENCODINGS.items()]


def posts_at_a_coordinator(session: Session) -> None:
    node = session.node()
    for number, (name, line, body, headers, convert) in enumerate(posts("POST /v1/events", '{"site":"SITE",@}')):
        site = f"s{number}.example"
        reply = request(node.http, line, convert(expand(body, site)), headers)
        session.record(f"post {name}", reply | {"counted": counted(node, site)})
    identity = f"?producer={'ab' * 16}&seq=1&sealedAt={cases.START}000"
    for name, parameters, headers, field in [
        ("key", "", {"Idempotency-Key": "a"}, {}),
        ("identity", identity, {}, {}),
        ("id", "", {}, {"id": "a"}),
    ]:
        event = {"site": f"{name}.example", "url": "/", **field}
        replies = [request(node.http, f"POST /v1/events{parameters}", event, headers) for _ in range(2)]
        session.record(f"retry with {name}", {"replies": replies, "counted": counted(node, event["site"])})


def counters(session: Session) -> None:
    node = session.node()
    events = [{"site": "a.example", "url": "/"}] * 3 + [{"site": "a.example", "url": ""}]
    for _ in range(2):
        request(node.http, "POST /v1/events", events, {"Idempotency-Key": "a"})
    of_posts = cases.fields("tidemark_http_events_@_total", "accepted", "duplicate", "rejected")
    of_node = cases.fields("tidemark_ingest_events_@_total", "received", "counted", "duplicate", "rejected", "refused")
    record_metrics(session, "coordinator", node.http, *of_posts, *of_node)


def record_metrics(session: Session, member: str, address: str, *counters: str) -> None:
    reply = request(address, "GET /metrics")
    session.record(f"metrics of {member}", reply | {"totals": {name: reply["totals"].get(name) for name in counters}})


def node_with_history(session: Session) -> Server:
    """Returns a node that has `HISTORY` only in its store, so that no flush changes the facts of answers."""
    # The first node commits nothing before it has all blocks, so each bucket gets one commit.
    node = session.node("--data data --settle 1h")
    session.record("post history", request(node.http, "POST /v1/events", cases.HISTORY))
    session.record("query in memory", complete_answer(node, f"GET /v1/query?site=a.example&{RANGE}"))
    node.stop()
    node = session.node("--data data --settle 100ms --keep 0s --compact-after 2d")
    until("all buckets are committed", lambda: complete_answer(node, f"GET /v1/query?site=*&{RANGE}")["facts"]["fromMemory"] == 0)
    return node


def queries(session: Session) -> None:
    node = node_with_history(session)
    for parameters in cases.QUERIES:
        site = "" if parameters.startswith("site=") else "site=a.example&"
        session.record(f"query {parameters}", request(node.http, f"GET /v1/query?{site}{RANGE}&{parameters}"))
    for body in cases.QUERY_BODIES:
        query = {"site": "a.example", "from": at(0), "to": at(7200)} | body
        session.record(f"query {json.dumps(body):.70}", request(node.http, "POST /v1/query", query))
    for number, start in enumerate(["-2d", "-1day 12h", "yesterday", at(0, "%Y-%m-%d"), at(0, "%Y-%m-%d %H:%M"), f"{cases.START}000", "x"]):
        reply = request(node.http, f"GET /v1/query?site=a.example&from={start}")
        session.record(f"form {number} of a time", {"status": reply["status"], "rows": reply["body"].get("rows")})
    for route in ["watch?", "events?limit=0", *cases.fields("events?limit=3&@", "visitor=v1", "filter=kind=share", "filter=url^=/n")]:
        session.record(f"read {route}", request(node.http, f"GET /v1/{route}&site=a.example&{RANGE}"))
    session.record("note", request(node.http, "POST /v1/notes?site=a.example", {"text": "Sent", "time": at(0)}))
    record_metrics(session, "node", node.grpc)
    client_commands(session, node, "command", session.program)
    for version, program in session.releases.items():
        client_commands(session, node, f"client {version}", program)
    session.record("stop node", {"exit": node.stop()})
    for line in cases.STORE_COMMANDS:
        session.record(f"command {line}", session.command(f"{line} --data data"))


def client_commands(session: Session, node: Server, prefix: str, program: Path) -> None:
    """Runs the commands that use gRPC."""
    selection = f"--site a.example --from {at(0)} --to {at(7200)}"
    for line in [*(f"query {flags}" for flags in cases.QUERY_FLAGS), "events --json --limit 2", "events --json --url /news/a --limit 1"]:
        session.record(f"{prefix} {line}", session.command(f"{line} {selection} --at {node.http}", program))
    session.record(f"{prefix} receipt", session.command(f"receipt --json {selection} --node {node.grpc}", program))
    for line in ["members", "placement"]:
        session.record(f"{prefix} {line}", session.command(f"{line} --node {node.grpc}", program))


def problems(session: Session) -> None:
    """Asks about rejected events, and about a store that has lost its files."""
    node = node_with_history(session)
    session.results.clear()

    def examine():
        request(node.http, "POST /v1/events", [{"site": "a.example", "url": ""}] * 200)
        ended = session.command(f"doctor --json --for 100ms --node {node.grpc} --at {node.http}")
        findings = [finding for finding in ended["body"]["findings"] if "rejected" in finding["check"] + finding["subject"]]
        checks = {f"{finding['check']} of {finding['subject']}": finding["severity"] for finding in findings}
        # At first only the receipts of the last hour show them, which is a warning.
        return "critical" in checks.values() and ended | {"body": names(ended["body"] | {"notices": []}), "checks": names(checks)}

    session.record("doctor", until("doctor finds the rejected events", examine))
    refused = "GET /v1/events/refused?site=a.example"
    session.record("refused", names(until(refused, lambda: request(node.http, refused)["body"]["events"])))
    node.stop()
    for file in (session.folder / "data/history").rglob("*.parquet"):
        file.unlink()
    node = session.node("--data data --keep 0s")
    session.record("partial query", session.command(f"query --site a.example --since 1d --at {node.http}"))
    session.record("failed verify", session.command("verify --since 1d --data data --shards 2"))


def imports(session: Session) -> None:
    node = session.node()
    requests = ['GET /a HTTP/1.1" 200', 'GET /a.css HTTP/2.0" 200', 'GET /a HTTP/1.1" 404', 'HEAD /a HTTP/1.1" 200', 'GET /b?c" 304']
    lines = [f'192.0.2.1 - - [{at(0, "%d/%b/%Y:%H:%M:%S")} +0000] "{text} 5 "-" "{cases.BROWSER}"\n' for text in requests]
    # The first hundred lines identify a log.
    log = "".join(lines[:1] * 100 + lines[1:4])
    edited = log.replace(" 404 ", " 200 ") + lines[0] * 3
    for name, text in {"new": log, "same": log, "longer": log + lines[4] + "broken\n", "edited": edited}.items():
        (session.folder / "access.log").write_text(text)
        ended = session.command(f"import --json --site a.example --node {node.grpc} access.log")
        session.record(f"import {name} log", ended | {"body": names(ended["body"]), "counted": counted(node, "a.example")})


def record_start(session: Session, case: str, server: Server) -> None:
    result: dict = {"exit": server.poll() or 0}
    if result["exit"] == 0 and server.grpc:
        reply = request(server.http, "POST /v1/events", cases.HISTORY[:5])
        result["accepted"] = reply["body"].get("accepted")
        answer = complete_answer(server, f"GET /v1/query?site=a.example&{RANGE}")
        schema = request(server.http, "GET /v1/describe")["body"]
        result |= {"columns": answer["columns"], "rows": answer["rows"], "dimensions": dict.fromkeys(schema["dimensions"])}
        result["measures"] = {measure["name"]: measure for measure in schema["measures"]}
    session.record(case, result)
    server.kill()


def settings(session: Session) -> None:
    file = session.folder / "settings.toml"
    for text in cases.NODE_FILES:
        file.write_text(text)
        record_start(session, f"node file {text!r}", session.node("--config settings.toml"))
    for text in cases.NODE_VARIABLES:
        name, value = text.split("=")
        record_start(session, f"node variable {text!r}", session.node("", {name: value}))
    node = session.node()
    for text in cases.EDGE_FILES:
        file.write_text(text)
        record_start(session, f"edge file {text!r}", session.edge(node, "--config settings.toml"))


def own_dimensions(session: Session) -> None:
    """Adds as many dimensions as 0.3.0 had room for, and some more."""
    defaults = request(session.node().http, "GET /v1/describe")["body"]["dimensions"]
    can_add = "--add-dimensions" in session.run("node --help").stdout
    for count in [4, 12, 15]:
        own = [f"own_{number}" for number in range(count)]
        node = session.node(f"--add-dimensions {','.join(own)}" if can_add else f"--dimensions {','.join(defaults + own)}")
        if node.has_ended():
            continue
        request(node.http, "POST /v1/events", {"site": "a.example", "url": "/", "dimensions": dict.fromkeys(own, "a")})
        schema = request(node.http, "GET /v1/describe")["body"]["dimensions"]
        result = {"dimensions": dict.fromkeys(schema), "displaced": [name for name in defaults if name not in schema]}
        result["rows"] = complete_answer(node, f"GET /v1/query?site=a.example&groupBy={own[-1]}")["rows"]
        session.record(f"{count} own dimensions", result | {"advises the given flag": "use only --add-dimensions" in node.log})
        node.kill()


def example_files(session: Session) -> None:
    """Starts each kind of member with the example file of a release."""
    for version in session.releases:
        for name in ["tidemark", "edge", "coordinator"]:
            show = ["git", "show", f"{cases.COMMITS[version]}:deploy/{name}.toml"]
            shown = subprocess.run(show, cwd=Path(__file__).parent, capture_output=True)
            if shown.returncode != 0:
                print(f"SKIPPED example files: this checkout lacks the commit of {version}")
                return
            (session.folder / name).write_bytes(shown.stdout)
        with socket.socket(type=socket.SOCK_DGRAM) as free:
            free.bind(("127.0.0.1", 0))
            seed = f"127.0.0.1:{free.getsockname()[1]}"
        node = session.node(f"--config tidemark --gossip {seed}")
        record_start(session, f"example edge of {version}", session.edge(node, "--config edge"))
        coordinator = session.serve(f"coordinator --config coordinator --shards 2 --http 127.0.0.1:0 --seeds {seed}")
        record_start(session, f"example coordinator of {version}", coordinator)
        record_start(session, f"example node of {version}", node)


def command_lines(session: Session) -> None:
    # A bound port refuses connections. At the default address, a developer's own coordinator might answer.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        session.environment["TIDEMARK_AT"] = f"http://127.0.0.1:{closed.getsockname()[1]}"
        for line in cases.COMMANDS:
            session.record(f"command {line}", session.command(line))
        del session.environment["TIDEMARK_AT"]
    pending = [""]
    while pending:
        command = pending.pop()
        text = session.run(f"{command} --help").stdout
        listed = text.partition("\nOptions:\n")[0]
        pending += [f"{command} {name}" for name in re.findall(r"^  ([a-z-]+)", listed, re.M) if name != "help"]
        parts = re.split(r"^(?:  -\w, | {6})(--[a-z-]+)", text, flags=re.M)
        flags = {}
        for flag, description in zip(parts[1::2], parts[2::2], strict=True):
            # A default with spaces is prose.
            flags[flag] = dict(re.findall(r"\[(env|default):\s+(\S+)\]", description))
            if flag == "--dimensions" and "default" in flags[flag]:
                # Further defaults may only follow the released ones.
                flags[flag]["default"] = {name: position for position, name in enumerate(flags[flag]["default"].split(","))}
        session.record(f"help{command}", flags)


ALL = [counters, settings, queries, posts_at_a_coordinator, problems, own_dimensions, imports, example_files, command_lines]
