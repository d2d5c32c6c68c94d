"""A folder as a store with the protocol of S3, which takes 50 ms for each request. It has what a node needs to start and to read."""

import hashlib
import http.server
import pathlib
import threading
import time
import urllib.parse
from datetime import UTC, datetime
from xml.sax.saxutils import escape

LATENCY_SECONDS = 0.05
BUCKET = "history"


class DistantStore(http.server.ThreadingHTTPServer):
    """Server on the loopback address. Written objects stay in memory, so the folder does not change."""

    request_queue_size = 256

    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.files = {file.relative_to(folder).as_posix(): file for file in sorted(folder.rglob("*")) if file.is_file()}
        # A node that starts on the folder itself deletes the rules of the one before.
        self.written = {key: self.files.pop(key).read_bytes() for key in list(self.files) if key.startswith("rules/")}
        self.lock = threading.Lock()
        # Requests for parts of objects, which is how queries read.
        self.range_requests = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def variables(self) -> dict[str, str]:
        """Returns the environment of a node with `--store s3://history`."""
        return {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}",
            "AWS_ALLOW_HTTP": "true",
            "AWS_REGION": "local",
            "AWS_ACCESS_KEY_ID": "any",
            "AWS_SECRET_ACCESS_KEY": "any",
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def size_of(self, key: str) -> int:
        return len(self.written[key]) if key in self.written else self.files[key].stat().st_size

    def read(self, key: str, start: int, end: int) -> bytes:
        if key in self.written:
            return self.written[key][start:end]
        with open(self.files[key], "rb") as file:
            file.seek(start)
            return file.read(end - start)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: DistantStore

    def log_message(self, *_: object) -> None:
        pass

    def key(self) -> str:
        return urllib.parse.unquote(urllib.parse.urlsplit(self.path).path).removeprefix(f"/{BUCKET}").lstrip("/")

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def reply(self, status: int, body: bytes = b"", **headers: str) -> None:
        time.sleep(LATENCY_SECONDS)
        self.send_response(status)
        etag = f'"{hashlib.sha256(self.key().encode()).hexdigest()}"'
        for name, value in {"Content-Length": str(len(body)), "ETag": etag, "Last-Modified": self.date_time_string(), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def do_GET(self) -> None:
        key = self.key()
        if not key:
            self.reply(200, self.listing(dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.path).query))))
        elif key not in self.server.files and key not in self.server.written:
            self.reply(404, b"<Error><Code>NoSuchKey</Code></Error>")
        elif "Range" in self.headers:
            first, last = (int(number) for number in self.headers["Range"].removeprefix("bytes=").split("-"))
            with self.server.lock:
                self.server.range_requests += 1
            content_range = {"Content-Range": f"bytes {first}-{last}/{self.server.size_of(key)}"}
            self.reply(206, self.server.read(key, first, last + 1), **content_range)
        else:
            self.reply(200, self.server.read(key, 0, self.server.size_of(key)))

    do_HEAD = do_GET

    def listing(self, parameters: dict[str, str]) -> bytes:
        prefix, after = parameters.get("prefix", ""), parameters.get("start-after", "")
        keys = sorted(key for key in [*self.server.files, *self.server.written] if key.startswith(prefix) and key > after)
        folders = []
        if "delimiter" in parameters:
            folders = sorted({prefix + key[len(prefix) :].split("/")[0] + "/" for key in keys if "/" in key[len(prefix) :]})
            keys = [key for key in keys if "/" not in key[len(prefix) :]]
        modified = f"<LastModified>{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}</LastModified>"
        entries = [f"<Contents><Key>{escape(key)}</Key><Size>{self.server.size_of(key)}</Size>{modified}</Contents>" for key in keys]
        entries += [f"<CommonPrefixes><Prefix>{escape(folder)}</Prefix></CommonPrefixes>" for folder in folders]
        return f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()

    def do_PUT(self) -> None:
        key, body = self.key(), self.body()
        with self.server.lock:
            is_taken = "If-None-Match" in self.headers and (key in self.server.files or key in self.server.written)
            if not is_taken:
                self.server.written[key] = body
        self.reply(412 if is_taken else 200)

    def do_DELETE(self) -> None:
        self.server.written.pop(self.key(), None)
        self.reply(204)

    def do_POST(self) -> None:
        """Deletes several objects."""
        keys = [part.split("</Key>")[0] for part in self.body().decode().split("<Key>")[1:]]
        for key in keys:
            self.server.written.pop(key, None)
        self.reply(200, f"<DeleteResult>{''.join(f'<Deleted><Key>{key}</Key></Deleted>' for key in keys)}</DeleteResult>".encode())
