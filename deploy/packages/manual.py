"""Manual for reading offline: each page as Markdown for `tidemark docs`, and as HTML for a browser.

It has README.md, docs/, the examples in deploy/, and all pages and files that their links lead to. Paths are those of the repository.
A link to source code becomes text that names the file.
"""
import html
import importlib
import importlib.util
import os
import posixpath
import re
import sys
from collections import Counter
from urllib.parse import unquote, urlsplit

from .program import DEPLOY, ROOT, Files, run

RENDERER = "markdown-it-py==4.3.0"
# Outside these folders only pages are part of the manual.
FOLDERS = ("docs/", "deploy/", "proto/proto/", "client/examples/")
PICTURES = (".png", ".jpg", ".svg", ".gif", ".webp")

PAGE = """\
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title}</title>
<link rel="stylesheet" href="{top}manual.css">
<nav><a href="{top}index.html">Tidemark {version}</a> <a href="{top}index.html#documentation">All pages</a></nav>
<main>
{body}</main>
</html>
"""


def make(version):
    """Returns the files of the manual."""
    manual = Manual(version)
    manual.files.add("manual.css", DEPLOY / "packages/manual.css")
    for path in sorted(manual.sources):
        if path.startswith(("README.md", "docs/", "deploy/examples/", "deploy/grafana/", "deploy/clickhouse/")):
            manual.add(path)
    return manual.files


def renderer():
    """Returns a renderer of Markdown. If Python has none, installs one from PyPI into the folder `target`."""
    if not importlib.util.find_spec("markdown_it"):
        folder = ROOT / "target/deploy-package" / RENDERER
        if not folder.exists():
            run(sys.executable, "-m", "pip", "install", "--quiet", "--target", folder, RENDERER)
        sys.path.append(str(folder))
    return importlib.import_module("markdown_it").MarkdownIt("commonmark").enable(["table", "strikethrough"])


def source_files():
    """Returns the paths of the project's files. Files that git does not track may be secrets."""
    if (ROOT / ".git").exists():
        return {path for path in run("git", "ls-files", "-z").split("\0") if (ROOT / path).is_file()}
    paths: set[str] = set()
    for folder, inner, names in os.walk(ROOT):
        inner[:] = [name for name in inner if name not in ("target", "node_modules", "secrets", "__pycache__")]
        paths.update(os.path.relpath(f"{folder}/{name}", ROOT) for name in names)
    return paths


def shown_as(path):
    """Returns the file that a browser opens for a file of the project."""
    if path.endswith(PICTURES):
        return path
    return "index.html" if path == "README.md" else f"{path.removesuffix('.md')}.html"


def anchor(heading):
    """Returns the anchor of a heading, in GitHub's form."""
    return re.sub(r"[^\w -]", "", heading.strip().lower()).replace(" ", "-")


class Manual:
    def __init__(self, version):
        self.version = version
        self.markdown = renderer()
        self.sources = source_files()
        self.files = Files()

    def add(self, path):
        """Adds a file or folder with all that it links to. Returns the file for a browser; None if the path is no part of the manual."""
        if path not in self.sources:
            return self.add_folder(path)
        if not path.endswith((".md", *PICTURES)) and not path.startswith(FOLDERS):
            return None
        if path not in self.files.files:
            self.files.add(path, ROOT / path, 0o755 if os.access(ROOT / path, os.X_OK) else 0o644)
            if path.endswith(".md"):
                self.add_page(path)
            elif not path.endswith(PICTURES):
                text = html.escape((ROOT / path).read_text(errors="replace"))
                self.add_html(shown_as(path), path, f"<h1>{html.escape(path)}</h1>\n<pre><code>{text}</code></pre>\n")
        return shown_as(path)

    def add_folder(self, folder):
        paths = sorted(path for path in self.sources if path.startswith(f"{folder}/"))
        if not paths or not f"{folder}/".startswith(FOLDERS):
            return None
        listing = f"{folder}/index.html"
        if listing not in self.files.files:
            # A page of the folder may link to the folder.
            self.files.add(listing, "")
            links = {posixpath.relpath(path, folder): posixpath.relpath(self.add(path), folder) for path in paths}
            items = "".join(f'<li><a href="{html.escape(target)}">{html.escape(name)}</a></li>\n' for name, target in links.items())
            self.add_html(listing, folder, f"<h1>{html.escape(folder)}</h1>\n<ul>\n{items}</ul>\n")
        return listing

    def add_page(self, path):
        tokens = self.markdown.parse((ROOT / path).read_text())
        headings = []
        uses: Counter[str] = Counter()
        for at, token in enumerate(tokens):
            if token.type == "heading_open":
                headings.append("".join(part.content for part in tokens[at + 1].children if part.type in ("text", "code_inline")))
                name = anchor(headings[-1])
                token.attrSet("id", f"{name}-{uses[name]}" if uses[name] else name)
                uses[name] += 1
            for part in token.children or [token]:
                self.rewrite_links(path, part)
        body = self.markdown.renderer.render(tokens, self.markdown.options, {})
        self.add_html(shown_as(path), headings[0] if headings else path, body)

    def rewrite_links(self, page, token):
        if token.type in ("html_block", "html_inline"):
            attribute = re.compile(r' (href|src|srcset)="([^"]+)"')
            token.content = attribute.sub(lambda match: f' {match[1]}="{self.follow(page, match[2]) or match[2]}"', token.content)
        elif token.type == "image":
            token.attrSet("src", self.follow(page, token.attrs["src"]) or token.attrs["src"])
        elif token.type == "link_open":
            link = token.attrs["href"]
            target = self.follow(page, link)
            token.attrs = {"href": target} if target else {"class": "source", "title": f"In the source code: {resolved(page, link)}"}

    def follow(self, page, link):
        """Adds the target of a link, and returns the link for HTML; None if the target is no part of the manual."""
        parts = urlsplit(link)
        if parts.scheme or not parts.path:
            return link
        target = self.add(resolved(page, link))
        if target is None:
            return None
        return posixpath.relpath(target, posixpath.dirname(page) or ".") + (f"#{parts.fragment}" if parts.fragment else "")

    def add_html(self, path, title, body):
        self.files.add(path, PAGE.format(title=html.escape(title), top="../" * path.count("/"), version=self.version, body=body))


def resolved(page, link):
    """Returns the path in the project that a page's link leads to."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), unquote(urlsplit(link).path)))
