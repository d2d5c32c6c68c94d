"""Files that all packages of the program share: manual, man pages, completions, bill of materials, licence notices."""
import importlib
import json
import re
from html.parser import HTMLParser
from urllib.parse import unquote, urlsplit

from packages.sbom import crates_named_in

from .report import expect
from .tools import ROOT, module, on_machine, run


def check(report, prefix):
    """Checks an unpacked tarball."""
    share = prefix / "share"
    with report.check("every link and picture of the manual works offline"):
        links_work(share / "tidemark/manual")
    with report.check("`tidemark docs` prints every page that the program and its settings name"):
        named_pages_exist(prefix)
    with report.check("groff formats the man pages without warnings"):
        # A long word is no defect.
        warnings = run(on_machine("groff"), "-k", "-man", "-Tutf8", "-Wbreak", "-z", *sorted((share / "man/man1").iterdir()))
        expect(not warnings, warnings)
    with report.check("bash completes commands and flags"):
        bash_completes(share / "bash-completion/completions/tidemark")
    with report.check("the bill of materials is valid CycloneDX"):
        bill_is_valid((share / "tidemark/sbom.cdx.json").read_text())
    with report.check("the bill of materials has the crates that the program names, and no tools of the build"):
        bill_matches(json.loads((share / "tidemark/sbom.cdx.json").read_text()), (prefix / "tidemark").read_bytes())


def notices_are_complete(share):
    text = (share / "tidemark/THIRD-PARTY-NOTICES").read_text()
    # Several headings can share the text below them.
    sections = re.findall(r"((?:^---- [^\n]+\n)+)(.*?)(?=^---- |\Z)", text, re.M | re.S)
    # Words that only the component's own notice has. The first three are those of bundled C libraries.
    holders = {
        "tikv-jemalloc-sys": "Jason Evans", "zstd-sys": "Meta Platforms", "lz4-sys": "Yann Collet", "ring": "Brian Smith",
        "ractor": "Sean Lawlor", "preact": "Jason Miller", "uplot": "Leon Sorokin", "crawler-user-agents": "Martin Monperrus",
    }
    components = json.loads((share / "tidemark/sbom.cdx.json").read_text())["components"]
    names = {component["name"] for component in components if not component["name"].startswith(("tidemark", "@ip-location-db/"))}
    for name in sorted(names | {"crawler-user-agents"}):
        heading = re.compile(rf"^---- {re.escape(name)}[ :\n]", re.M)
        notice = "".join(body for headings, body in sections if heading.search(headings))
        expect(len(notice) > 400 and holders.get(name, "") in notice, f"the notice of {name} is incomplete: {notice[:400]}")
    expect("DB-IP" in text, "the table of countries has no credit")
    expect("GNU GENERAL PUBLIC LICENSE" not in text, "a component has the GPL")


class Page(HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.anchors = set()
        self.links = []
        self.pictures = []
        self.feed(path.read_text())

    def handle_starttag(self, tag, attrs):
        for name, value in attrs:
            if name == "id":
                self.anchors.add(value)
            elif name == "href" and tag == "a":
                self.links.append(value)
            elif name in ("href", "src", "srcset"):
                self.pictures.append(value)


def links_work(manual):
    pages = {path: Page(path) for path in manual.rglob("*.html")}
    broken = []
    for path, page in pages.items():
        broken += [f"{path.name} loads {link}" for link in page.pictures if urlsplit(link).netloc]
        for link in map(urlsplit, page.links + page.pictures):
            if link.scheme:
                continue
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            if not target.is_file() or not target.is_relative_to(manual):
                broken.append(f"{path.name}: {link.path}")
            elif link.fragment and target in pages and unquote(link.fragment) not in pages[target].anchors:
                broken.append(f"{path.name}: {link.geturl()}")
    expect(not broken, "\n".join(broken))
    expect(any(link.endswith(".png") for link in pages[manual / "index.html"].pictures), "the first page has no picture")
    missing = [path for path in run("git", "ls-files", "docs/*.md", cwd=ROOT).split() if not (manual / path).exists()]
    expect(not missing, f"the manual lacks {missing}")


def named_pages_exist(prefix):
    # Man pages have all texts of --help. In the program, texts of libraries name pages of their own projects.
    texts = [path.read_text().replace("\\-", "-") for path in [*prefix.glob("*.toml"), *prefix.glob("share/man/man1/*")]]
    pages = {page for text in texts for page in re.findall(r"\b(?:docs|deploy)/[\w/-]+\.md(?:#[\w-]+)?", text)}
    expect(pages, "no page is named")
    for page in sorted(pages):
        expect(run(prefix / "tidemark", "docs", page).startswith("#"), f"{page} leads to no heading")


def bash_completes(script):
    complete = 'source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _tidemark tidemark "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[@]}"'
    for typed, expected in {"tidemark dem": "demo", "tidemark node --accept-la": "--accept-late", "tidemark token ma": "make"}.items():
        offered = run(on_machine("bash"), "-c", complete, script, *typed.split()).strip()
        expect(offered == expected, f"`{typed}` becomes `{offered}`")


def bill_is_valid(text):
    module("cyclonedx")
    version = importlib.import_module("cyclonedx.schema").SchemaVersion.V1_6
    error = importlib.import_module("cyclonedx.validation.json").JsonStrictValidator(version).validate_str(text)
    expect(error is None, str(error)[:2000])
    bill = json.loads(text)
    components = [bill["metadata"]["component"], *bill["components"]]
    references = {url for entry in bill["dependencies"] for url in [entry["ref"], *entry["dependsOn"]]}
    expect(references == {component["bom-ref"] for component in components}, "dependencies and components differ")
    unlicensed = [component["name"] for component in components if "licenses" not in component]
    expect(not unlicensed, f"without a licence: {unlicensed}")


def bill_matches(bill, code):
    listed = {(component["name"], component["version"]) for component in bill["components"]}
    named = crates_named_in(code)
    expect(len(named) > 50, f"the program names only {len(named)} crates")
    expect(named <= listed, f"the bill lacks {sorted(named - listed)}")
    names = {name for name, _ in listed}
    tools = names & {"proptest", "protox", "serde_derive", "tidemark-tests", "typescript", "vite"}
    expect(not tools, f"the bill has {tools}")
    imported = set(json.loads((ROOT / "coordinator/dashboard/package.json").read_text())["dependencies"])
    expect(imported <= names or b"assets/index" not in code, f"the bill lacks {imported - names}")
