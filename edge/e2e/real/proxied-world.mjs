// A world whose site, edge and dashboard each have an HTTPS origin, behind a proxy for browsers.
//
// The proxy refuses all other hosts.
// The overlay needs such origins, and the tracker's posts are cross-site requests, as in production.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, request as httpRequest } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { connect } from "node:net";
import { setTimeout as pause } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { PATIENCE_MS, SITE, World, until } from "../world.mjs";

export const HOME = `https://${SITE}`;
export const EDGE = "https://edge.example";
export const DASHBOARD = "https://stats.example";
const POLL_MS = 100;

/** Waits until `read` returns `expected`. Fails with the last difference. */
export async function eventually(read, expected) {
  const deadline = performance.now() + PATIENCE_MS;
  let actual = await read();
  while (!isDeepStrictEqual(actual, expected) && performance.now() < deadline) {
    await pause(POLL_MS);
    actual = await read();
  }
  assert.deepEqual(actual, expected);
}

export async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

/** Streams a request to the server at `address`, and its response back. */
export function forward(request, reply, address) {
  const upstream = httpRequest(`http://${address}${request.url}`, { method: request.method, headers: request.headers, agent: false });
  upstream.on("response", (response) => response.pipe(reply.writeHead(response.statusCode, response.headers)));
  upstream.on("error", () => reply.destroy());
  request.pipe(upstream);
}

async function accepts(endpoint) {
  const socket = connect(endpoint);
  try {
    await once(socket, "connect");
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

export class ProxiedWorld extends World {
  children = [];
  tunnels = [];

  /** Starts the proxy, and returns its address. */
  async startProxy() {
    const flags = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout - -subj /CN=test".split(" ");
    const pem = execFileSync("openssl", flags, { stdio: ["ignore", "pipe", "ignore"] });
    const tls = createTlsServer({ key: pem, cert: pem }, (request, reply) => this.route(request, reply));
    this.proxy = createServer((_, reply) => reply.writeHead(403, { connection: "close" }).end());
    this.proxy.on("connect", (request, socket) => {
      this.tunnels.push(socket.on("error", () => socket.destroy()));
      if (![HOME, EDGE, DASHBOARD].some((origin) => `${origin}:443` === `https://${request.url}`)) return socket.end("HTTP/1.1 403 Forbidden\r\n\r\n");
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      tls.emit("connection", socket);
    });
    await once(this.proxy.listen(0, "127.0.0.1"), "listening");
    return `127.0.0.1:${this.proxy.address().port}`;
  }

  /** Starts a process that ends with the world, and waits until it accepts connections at `endpoint`. */
  async startServer(command, args, endpoint, env = {}) {
    const child = spawn(command, args, { stdio: ["ignore", "ignore", "pipe"], env: { ...process.env, ...env } });
    await once(child, "spawn");
    this.children.push(child);
    let log = "";
    child.stderr.setEncoding("utf8").on("data", (text) => (log += text));
    await until(`${command} listens`, () => {
      if (child.exitCode !== null) throw new Error(`${command} exited: ${log}`);
      return accepts(endpoint);
    });
  }

  async end() {
    for (const child of this.children) {
      if (child.kill("SIGKILL")) await once(child, "exit");
      child.stderr.destroy();
    }
    for (const socket of this.tunnels) socket.destroy();
    this.proxy?.close();
    await super.end();
  }

  sites() {
    return SITE;
  }

  route(request, reply) {
    const origin = `https://${request.headers.host}`;
    if (origin === EDGE && request.url === "/tidemark.js") this.serveTracker(reply);
    else if (origin === EDGE) forward(request, reply, this.edge.address);
    else if (origin === DASHBOARD) this.serveDashboard(request, reply);
    else this.serve(request, reply);
  }

  /** Serves the tracker so that it counts a driven browser. Firefox and WebKit have no flag for that. */
  async serveTracker(reply) {
    try {
      const script = await (await fetch(this.edgeUrl("/tidemark.js"))).text();
      reply.writeHead(200, { "content-type": "text/javascript" }).end(`Object.defineProperty(navigator, "webdriver", { value: false });${script}`);
    } catch {
      reply.destroy();
    }
  }

  serveDashboard(request, reply) {
    forward(request, reply, this.http);
  }

  /** Returns the sorted rows of pages below `path`, without rows whose measures are all zero. */
  async rows(path, measures, groupBy = ["url"]) {
    const rows = await this.query({ measures, groupBy, filters: [{ dimension: "url", prefix: path }] });
    return rows.filter((row) => row.slice(groupBy.length).some(Boolean)).sort();
  }
}
