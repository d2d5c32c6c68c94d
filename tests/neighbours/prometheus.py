"""Scrapes a single node with Prometheus and the configuration of deploy/grafana, and runs all rules and panel queries.

    PYTHONPATH=tests python3 tests/neighbours/prometheus.py PROGRAM
"""

import json
import re
import shutil
from typing import Any
from urllib.parse import urlencode

from neighbours.tools import ROOT, TARGET, Neighbour, free_ports, from_debian, main, replaced
from neighbours.traffic import make_events, send, views_by_page
from session import Server, Session, request

# `deploy/check` unpacks the same package here.
INSTALLATION = TARGET / "deploy-check/prometheus"
GRAFANA = ROOT / "deploy/grafana"
EVENTS = 50


class Prometheus(Neighbour):
    def __init__(self, session: Session, node: Server) -> None:
        local = {"127.0.0.1:7100": node.grpc, "127.0.0.1:8100": node.http}
        local["scrape_interval: 5s"] = "scrape_interval: 1s\n  evaluation_interval: 1s"
        (session.folder / "prometheus.yml").write_text(replaced((GRAFANA / "prometheus.yml").read_text(), local))
        shutil.copy(GRAFANA / "alerts.yml", session.folder)
        self.address = f"127.0.0.1:{free_ports(['web'])['web']}"
        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=series", f"--web.listen-address={self.address}"]
        super().__init__(session, "prometheus", [f"{INSTALLATION}/usr/bin/prometheus", *flags])
        self.until("Prometheus is ready", lambda: request(self.address, "GET /-/ready")["status"] == 200)

    def query(self, expression: str) -> list[float]:
        headers = {"content-type": "application/x-www-form-urlencoded"}
        reply = request(self.address, "POST /api/v1/query", urlencode({"query": expression}), headers)
        assert reply["status"] == 200, (expression, reply)
        return [float(series["value"][1]) for series in reply["body"]["data"]["result"]]

    def rules(self) -> list[dict[str, Any]]:
        return [rule for group in request(self.address, "GET /api/v1/rules")["body"]["data"]["groups"] for rule in group["rules"]]

    def active_alerts(self) -> set[str]:
        return {rule["name"] for rule in self.rules() if rule["state"] != "inactive"}


def check_rules(prometheus: Prometheus) -> None:
    prometheus.until("all rules have run", lambda: all(rule["health"] == "ok" for rule in prometheus.rules()))
    prometheus.until("a healthy node has no alert", lambda: not prometheus.active_alerts())
    rules = prometheus.rules()
    assert len(rules) == (GRAFANA / "alerts.yml").read_text().count("- alert:")
    for rule in rules:
        for metric in re.findall(r"\b(?:tidemark|process)_\w+(?:\{.*?\})?", rule["query"]):
            assert prometheus.query(metric), f"{rule['name']} cannot fire without {metric}"
    print(f"{len(rules)} rules run, and have their metrics")


def check_panels(prometheus: Prometheus) -> None:
    dashboards = "".join(file.read_text() for file in (GRAFANA / "dashboards").glob("*.json"))
    expressions = [json.loads(text) for text in re.findall(r'"expr": (".*")', dashboards)]
    assert expressions
    empty = [text for text in expressions if not prometheus.query(replaced(text, {"$node": ".*", "$__rate_interval": "1m"}))]
    assert not empty, empty
    print(f"{len(expressions)} queries of panels have data")


def check_all(session: Session) -> None:
    node = session.node()
    send(node, make_events(1, EVENTS))
    views_by_page(node)
    prometheus = Prometheus(session, node)
    prometheus.until("there are samples for a rate", lambda: prometheus.query("min(sum_over_time(up[1m])) >= 3"))
    counted = prometheus.query("sum(tidemark_ingest_events_counted_total)")
    assert counted == [EVENTS], f"panels show {counted} of {EVENTS} events"
    check_rules(prometheus)
    check_panels(prometheus)
    assert node.stop() == 0
    prometheus.until("alerts notice the stop", lambda: prometheus.active_alerts() == {"TidemarkDown", "TidemarkNotJudged"})
    print("a stopped node raises its alerts")


if __name__ == "__main__":
    main("Prometheus", lambda: from_debian(INSTALLATION, "prometheus"), check_all)
