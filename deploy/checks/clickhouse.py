"""ClickHouse: checks the compose file, and asks the questions over tables that the program writes."""
import contextlib
import json
import time
from pathlib import Path

from nodes import free_port

from .program import get, temporary, until
from .report import expect
from .tools import DEPLOY, module, on_machine, read_yaml, run

FOLDER = DEPLOY / "clickhouse"
FILE = FOLDER / "compose.yaml"
DAY_MS = 86_400_000


def check(report, program):
    with report.check("compose accepts the file together with that of the cluster"):
        run(on_machine("docker-compose"), "-f", DEPLOY / "compose" / "compose.yaml", "-f", FILE, "config")
    with report.check("the program supports the settings of its nodes"):
        services = read_yaml(FILE)["services"].values()
        for service in services:
            program.knows("node", service["environment"])
    with report.check("ClickHouse answers the questions like the program"):
        asks(program)


def asks(program):
    engine = module("chdb")
    # ClickHouse reads only files below its working folder.
    with temporary() as folder, contextlib.chdir(folder):
        node, coordinator = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        settings = {"TIDEMARK_TABLES": "rows,receipts,events", "TIDEMARK_DATA": folder, "TIDEMARK_SETTLE": "1s"}
        command = ["node", "--single", "--listen", node, "--http", coordinator]
        with program.start(command, settings) as member:
            member.until_answers(coordinator, "/readyz")
            yesterday = int(time.time() * 1000) - DAY_MS
            urls = ["/a", "/a", "/b"]
            events = [
                {"site": "example.com", "url": url, "time": yesterday, "visitor": f"v{at}", "dimensions": {"country": "DE"}}
                for at, url in enumerate(urls)
            ]
            status, text = get(program, coordinator, "/v1/events", body=events)
            expect(status == 200 and json.loads(text)["accepted"] == len(urls), text)
            tables = Path(folder) / "history" / "tables"
            has_log = (tables / "events" / "_delta_log" / ("0" * 20 + ".json")).exists

            def complete():
                found = [answer(engine, tables, question) for question in questions()] if has_log() else []
                return found if all(found) else None

            answers = until("the tables are complete", complete)
            expect(answers[0] == [["/a", 2], ["/b", 1]], f"top URLs: {answers[0]}")
            expect([row[1:3] for row in answers[1]] == [[3, 3]], f"days: {answers[1]}")
            expect(answers[2] == [["example.com", "/a", 2], ["example.com", "/b", 1]], f"by visitors: {answers[2]}")
            expect([row[-1] for row in answers[3]] == [3], f"sources: {answers[3]}")
            expect([row[-1] for row in answers[4]] == [2], f"months: {answers[4]}")


def questions():
    """Returns the statements of the file, without their comments."""
    lines = (FOLDER / "questions.sql").read_text().splitlines()
    return [text for text in "\n".join(line for line in lines if not line.startswith("--")).split(";") if text.strip()]


def answer(engine, tables, question):
    """Returns the rows of a question."""
    for name in ("rows", "receipts", "events"):
        question = question.replace(f"tidemark.{name}", f"deltaLakeLocal('{tables / name}')")
    reply = engine.query(question, "JSONCompactEachRow")
    rows = [json.loads(line) for line in str(reply).splitlines()]
    return [[int(value) if str(value).isdigit() else value for value in row] for row in rows]
