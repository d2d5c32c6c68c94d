"""Sends the mails of `tidemark serve` to Debian's Exim, with TLS, a password and the recipe of docs/owners.md.

    PYTHONPATH=tests python3 tests/neighbours/exim.py PROGRAM

Exim listens on loopback, and its only route ends in a folder of the session.
The server restarts with a later clock, so that summaries become due.
"""

import contextlib
import json
import os
import re
import socket
import time
from collections.abc import Iterator
from email import message_from_bytes, policy
from pathlib import Path
from typing import Any
from urllib.parse import quote

from neighbours.browser import Browser
from neighbours.tools import TARGET, Neighbour, from_debian, main, recipe, replaced, require, run
from neighbours.traffic import SITE
from nodes import free_port
from session import Server, Session

INSTALLATION = TARGET / "exim"
PROGRAM = INSTALLATION / "usr/sbin/exim4"
# Libraries that a machine without a mail server may lack.
LIBRARIES = ["libdb5.3", "libevent-2.1-7", "libgnutls-dane0", "libidn12", "libnsl2", "libunbound8"]
HOUR = 3600
DAY = 24 * HOUR
NOBODY = 65534

SENDER = "stats@example.com"
ANN, BO, EDITORS = "ann@example.com", "bo@example.com", "editors@example.com"
# Both passwords need escapes in a URL. Their common word is the same in either form, so that a search finds both.
PASSWORD_WORD = "heliotrope"
PASSWORD, WRONG_PASSWORD = f"{PASSWORD_WORD}@/1", f"{PASSWORD_WORD}@/2"
LINK_SUBJECT = "Your link to Tidemark"

CONFIGURATION = """
primary_hostname = mail.example.com
local_interfaces = 127.0.0.1.STARTTLS_PORT : 127.0.0.1.TLS_PORT
tls_on_connect_ports = TLS_PORT
tls_certificate = FOLDER/exim.crt
tls_privatekey = FOLDER/exim.key
spool_directory = FOLDER/spool
log_file_path = FOLDER/%s.log
keep_environment = ^NSS_WRAPPER_
deliver_drop_privilege
acl_smtp_rcpt = accept authenticated = *

begin routers
everyone:
  driver = accept
  transport = folder

begin transports
folder:
  driver = appendfile
  directory = FOLDER/mails
  maildir_format
  envelope_to_add

begin authenticators
plain:
  driver = plaintext
  public_name = PLAIN
  server_prompts = :
  server_condition = ${if and{{eq{$auth2}{SENDER}}{eq{$auth3}{PASSWORD}}}}
  server_advertise_condition = ${if def:tls_in_cipher}
"""


def install() -> None:
    require("openssl")
    from_debian(INSTALLATION, "exim4-daemon-light", "libnss-wrapper", "libfaketime", *LIBRARIES)
    # The package has the setuid bit, which no file of a test may keep.
    PROGRAM.chmod(0o755)


def library(name: str) -> Path:
    return next(INSTALLATION.rglob(name))


def make_certificate(session: Session, name: str) -> None:
    key = f"-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout exim/{name}.key"
    subject = f"-subj /CN={name} -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    run(session, f"req -x509 -days 7 {key} {subject} -out exim/{name}.crt", Path("openssl"))


class Exim:
    def __init__(self, session: Session) -> None:
        self.folder = session.folder / "exim"
        self.folder.mkdir()
        self.starttls_port, self.tls_port = free_port(), free_port()
        make_certificate(session, "exim")
        make_certificate(session, "stranger")
        ports = {"STARTTLS_PORT": str(self.starttls_port), "TLS_PORT": str(self.tls_port)}
        configuration = session.folder / "exim.conf"
        configuration.write_text(replaced(CONFIGURATION, ports | {"FOLDER": str(self.folder), "SENDER": SENDER, "PASSWORD": PASSWORD}))
        configuration.chmod(0o644)
        # `main` prints the logs of the session's folder after a failure.
        (session.folder / "exim-main.log").symlink_to(self.folder / "main.log")
        (self.folder / "main.log").touch()
        command = [str(PROGRAM), "-C", str(configuration), "-bdf"]
        self.process = Neighbour(session, "exim", command, self.prepare_account(session))
        self.process.until("Exim listens", lambda: socket.create_connection(("127.0.0.1", self.starttls_port)))
        self.checked: set[Path] = set()

    def prepare_account(self, session: Session) -> dict[str, str]:
        """Returns the environment of Exim. It needs the account that only an installation makes, and never delivers as root."""
        user, group = (NOBODY, NOBODY) if os.getuid() == 0 else (os.getuid(), os.getgid())
        (self.folder / "passwd").write_text(f"root:x:0:0::/:/bin/false\nDebian-exim:x:{user}:{group}::{self.folder}:/bin/false\n")
        (self.folder / "group").write_text(f"Debian-exim:x:{group}:\n")
        session.folder.chmod(0o711)
        for path in [self.folder, *self.folder.iterdir()]:
            os.chown(path, user, group)
        wrapper = library("libnss_wrapper.so")
        return {
            "LD_LIBRARY_PATH": str(wrapper.parent),
            "LD_PRELOAD": str(wrapper),
            "NSS_WRAPPER_PASSWD": str(self.folder / "passwd"),
            "NSS_WRAPPER_GROUP": str(self.folder / "group"),
        }

    def starttls_url(self, password: str = PASSWORD) -> str:
        return f"smtp://{quote(SENDER)}:{quote(password, safe='')}@127.0.0.1:{self.starttls_port}?tls=required"

    def tls_url(self) -> str:
        return f"smtps://{quote(SENDER)}:{quote(PASSWORD, safe='')}@127.0.0.1:{self.tls_port}"

    def arrivals(self) -> list[str]:
        """Returns a line for each accepted mail. Exim writes the line before it replies to the sender."""
        return re.findall(r" <= .*", (self.folder / "main.log").read_text())

    def next_mail(self, receiver: str, subject: str) -> str:
        """Waits for a mail, checks that no other has arrived since the last one, and returns its text."""
        path, *_ = self.process.until(f"{receiver} has a mail", lambda: set(self.folder.glob("mails/new/*")) - self.checked)
        self.checked.add(path)
        assert len(self.arrivals()) == len(self.checked), self.arrivals()
        # The protocol's name says that the sender has used TLS and signed in.
        assert " P=esmtpsa " in self.arrivals()[-1], self.arrivals()
        mail = message_from_bytes(path.read_bytes(), policy=policy.default)
        assert (mail["envelope-to"], mail["to"], mail["from"]) == (receiver, receiver, SENDER) and subject in mail["subject"], mail.items()
        text = mail.get_body(("plain",))
        assert text, mail.items()
        return text.get_content()


class Site:
    """Server that keeps its data and its address across restarts, and the browser of its owner."""

    def __init__(self, session: Session, exim: Exim) -> None:
        self.session = session
        self.exim = exim
        self.address = f"127.0.0.1:{free_port()}"
        self.owner = self.new_browser()
        # Every faked time is in the future, when the certificates are valid.
        self.midnight = (time.time() // DAY + 1) * DAY

    def new_browser(self) -> Browser:
        return Browser(f"http://{self.address}/")

    @contextlib.contextmanager
    def running(self, hour: int, mail_server: str, trusted: str = "exim") -> Iterator[Server]:
        """Runs the server from this many hours after the next midnight in UTC."""
        settings = re.sub(r'smtp://[^"]+', mail_server, recipe("docs/owners.md", "mail_server"))
        (self.session.folder / "serve.toml").write_text(settings)
        environment = {
            "SSL_CERT_FILE": f"{self.exim.folder}/{trusted}.crt",
            "LD_PRELOAD": str(library("libfaketimeMT.so.1")),
            "FAKETIME": f"{self.midnight + hour * HOUR - time.time():+.0f}",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }
        addresses = f"--listen 127.0.0.1:0 --http {self.address}"
        server = self.session.serve(f"serve --config serve.toml --data data --shards 2 {addresses}", environment)
        yield server
        assert server.stop() == 0
        assert PASSWORD_WORD not in server.log
        assert len(self.exim.arrivals()) == len(self.exim.checked), self.exim.arrivals()

    def ask_for_link(self, address: str) -> None:
        assert self.new_browser().status("link-by-mail", json.dumps({"email": address}).encode()) == 204

    def mailed_secret(self, address: str) -> str:
        text = self.exim.next_mail(address, LINK_SUBJECT)
        link = re.search(r"^https://stats\.example\.com/#join=(\w+)\s", text, re.M)
        assert link, text
        return link[1]

    def failures(self) -> list[dict[str, Any]]:
        settings = self.owner.json(f"v1/settings?site={SITE}")
        assert PASSWORD_WORD not in json.dumps(settings)
        return [failure for record in settings["records"] for failure in record.get("failures") or []]


def post(browser: Browser, path: str, **fields: Any) -> Any:
    with browser.open(path, json.dumps(fields).encode()) as reply:
        assert reply.status < 300, (path, reply.status, reply.read())
        return json.loads(reply.read() or "null")


def set_up(site: Site, server: Server) -> None:
    """Ann gives her address when she joins, and Bo sets his later."""
    post(site.owner, "session-by-link", secret=server.logged("#join="), name="Ann", email=ANN)
    post(site.owner, "v1/settings/sites", site=SITE, timezone="UTC")
    post(site.owner, "v1/settings/mails", site=SITE, interval="daily", to=[EDITORS])
    invitation = post(site.owner, "v1/settings/people", name="Bo", role="viewer", sites=[SITE])
    viewer = site.new_browser()
    post(viewer, "session-by-link", secret=invitation["secret"])
    post(viewer, "v1/settings/me", email=BO)


def check_links(site: Site, server: Server) -> None:
    site.ask_for_link(ANN)
    secret = site.mailed_secret(ANN)
    site.ask_for_link(ANN)
    site.ask_for_link("stranger@example.com")
    # A mail for either request would have a head start on this one.
    site.ask_for_link(BO)
    site.mailed_secret(BO)
    browser = site.new_browser()
    post(browser, "session-by-link", secret=secret)
    assert browser.status(f"v1/settings?site={SITE}") == 200
    assert site.new_browser().status("session-by-link", json.dumps({"secret": secret}).encode()) == 401
    assert secret not in server.log
    print("with STARTTLS, a link arrives once and signs in once, and an unknown address gets none")


def check_failed_link(site: Site, server: Server, reason: str) -> None:
    site.ask_for_link(ANN)
    server.until(f"the log has {reason!r}", lambda: re.search(f"cannot mail a link.*{reason}", server.log))


def check_failed_summary(site: Site, server: Server, reason: str) -> None:
    failures = server.until(f"the settings show {reason!r}", lambda: [failure for failure in site.failures() if reason in failure["error"]])
    assert [failure["to"] for failure in failures] == [EDITORS], failures


def check_all(session: Session) -> None:
    exim = Exim(session)
    site = Site(session, exim)
    with site.running(7, exim.starttls_url()) as server:
        set_up(site, server)
        check_links(site, server)
        # A restart catches up only on the mails that have this record.
        server.until("the store has a record of deliveries", lambda: list(session.folder.glob("data/**/deliveries/*")))

    with site.running(9, exim.starttls_url(WRONG_PASSWORD)) as server:
        check_failed_link(site, server, "535")
        check_failed_summary(site, server, "535")
    print("a wrong password delivers nothing, and the owner sees the reply of Exim")

    with site.running(24 + 9, exim.starttls_url(), trusted="stranger") as server:
        check_failed_link(site, server, "certificate")
        check_failed_summary(site, server, "certificate")
    with site.running(24 + 10, exim.tls_url(), trusted="stranger") as server:
        check_failed_link(site, server, "certificate")
    print("an untrusted certificate delivers nothing on either port")

    with site.running(24 + 11, exim.tls_url()) as server:
        exim.next_mail(EDITORS, SITE)
        server.until("the settings show no failure", lambda: not site.failures())
    print("with implicit TLS, the delayed summary arrives once")


if __name__ == "__main__":
    main("Exim", install, check_all)
