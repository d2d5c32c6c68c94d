// A node, an edge and pages with the tracker, for browser tests.

import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

/** Time limit for an expected result. */
export const PATIENCE_MS = 30_000;
/** Flag that keeps Chromium from setting `navigator.webdriver`, with which it would count as a bot. */
export const AS_READER = "--disable-blink-features=AutomationControlled";
/** The site of all tests. */
export const SITE = "shop.example";

/** Waits until `condition` returns a truthy value, and returns it. */
export async function until(what, condition, within = PATIENCE_MS) {
  const deadline = performance.now() + within;
  for (let last; ; ) {
    last = await condition();
    if (last) return last;
    if (performance.now() > deadline) throw new Error(`still not after ${within} ms: ${what}`);
    await pause(25);
  }
}

/** Starts a command of the program, and waits until it logs `ready`. That line has its address. */
export async function start(args, ready, environment) {
  const child = spawn(process.env.TIDEMARK_PROGRAM, args, { stdio: ["ignore", "ignore", "pipe"], env: { ...process.env, ...environment } });
  let logged = "";
  child.stderr.setEncoding("utf8").on("data", (text) => (logged += text));
  const line = await until(`${args.join(" ")} says: ${ready}`, async () => {
    if (child.exitCode !== null) throw new Error(logged);
    return logged.split("\n").find((line) => line.includes(ready));
  });
  const kill = async (signal = "SIGKILL") => {
    if (child.exitCode !== null || child.signalCode !== null) return;
    const gone = new Promise((resolve) => child.once("exit", resolve));
    child.kill(signal);
    await gone;
  };
  return { kill, address: line.match(/address=(\S+)/)?.[1], logged: () => logged };
}

export class World {
  /** HTML of pages that a test has written, by path. */
  ownPages = new Map();
  /** Number of posts that the proxy has refused in its outage; undefined while it works. */
  refusedPosts;

  /** Starts the node, the edge and the pages. */
  static async start() {
    const world = new this();
    world.folder = mkdtempSync(join(tmpdir(), "tidemark-tracker-"));
    world.pages = createServer((request, reply) => world.serve(request, reply));
    await new Promise((resolve) => world.pages.listen(0, "127.0.0.1", resolve));
    world.origin = `http://127.0.0.1:${world.pages.address().port}`;
    const data = ["--data", join(world.folder, "node"), "--shards", "8", ...world.schema()];
    world.node = await start(["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", ...data], "coordinator is listening");
    world.http = world.node.address;
    const nodeAddress = world.node.logged().match(/the node serves.*address=(\S+)/)[1];
    const spool = ["--spool", join(world.folder, "edge"), "--sites", world.sites(), ...world.limits()];
    world.edge = await start(["edge", "--listen", "127.0.0.1:0", "--to", `http://${nodeAddress}`, ...spool], "the edge is listening").catch(async (error) => {
      // The node would keep the test from ending.
      await world.end();
      throw error;
    });
    await until("the edge is ready", async () => (await fetch(world.edgeUrl("/readyz"))).ok);
    return world;
  }

  async end() {
    await Promise.all([this.edge?.kill(), this.node?.kill()]);
    this.pages?.closeAllConnections();
    await new Promise((resolve) => (this.pages ? this.pages.close(resolve) : resolve()));
    rmSync(this.folder, { recursive: true, force: true });
  }

  /** Returns flags of the node for dimensions and measures. */
  schema() {
    return [];
  }

  /** Returns the sites of the edge. */
  sites() {
    return `${SITE}=${this.origin},${SITE}=null`;
  }

  /** Returns flags of the edge for rates. */
  limits() {
    return [];
  }

  serve(request, reply) {
    if (request.url.startsWith("/stats/")) return this.pass(request, reply);
    reply.setHeader("content-type", "text/html; charset=utf-8");
    reply.end(this.ownPages.get(request.url) ?? this.page(request.url));
  }

  /** Passes a request below `/stats/` on to the edge. Like the firewall of a site, it refuses posts of plain text. */
  async pass(request, reply) {
    const parts = [];
    for await (const part of request) parts.push(part);
    const { method, headers } = request;
    if (method === "POST" && headers["content-type"] !== "application/json") return reply.writeHead(403).end();
    if (this.refusedPosts !== undefined && method === "POST") {
      this.refusedPosts++;
      return reply.writeHead(503, { "cache-control": "no-store", "content-type": "text/html" }).end("<h1>The origin is down</h1>");
    }
    const passed = { "user-agent": headers["user-agent"], "x-forwarded-for": "203.0.113.7" };
    if (headers.origin) passed.origin = headers.origin;
    const body = method === "POST" ? Buffer.concat(parts) : undefined;
    const answer = await fetch(this.edgeUrl(request.url.slice("/stats".length)), { method, headers: passed, body });
    reply.writeHead(answer.status, { "content-type": answer.headers.get("content-type") ?? "text/plain" });
    reply.end(Buffer.from(await answer.arrayBuffer()));
  }

  edgeUrl(path) {
    return `http://${this.edge.address}${path}`;
  }

  /** Returns a page that includes the tracker as documented. */
  page(path) {
    const calls = path.startsWith("/calls") ? `<script>window.tidemark = window.tidemark || function () { (tidemark.q = tidemark.q || []).push(arguments); };
      tidemark("share", { dimensions: { channel: "letter" } });</script>` : "";
    return `<!doctype html><meta charset="utf-8"><title>A page</title>${calls}
      ${this.tracker(path)}${path.startsWith("/twice") ? this.tracker(path) : ""}
      <h1>A page</h1><p>Some text at ${path.replaceAll(/[<&]/g, "")}.</p><a id="next" href="/next">next</a>`;
  }

  /** Returns the script element, with attributes that depend on the folder of the page. */
  tracker(path) {
    const attributes = [`data-site="${SITE}"`, 'data-dim-section="news"'];
    if (/^\/(offline|closed|lost|returning)/.test(path)) attributes.push("data-storage");
    if (path.startsWith("/hash")) attributes.push("data-hash");
    if (path.startsWith("/params")) attributes.push('data-params="page"');
    const link = (page) => `<link rel="canonical" href="${page}">`;
    const canonical = path.startsWith("/canonical") ? link("/canonical/story") : path.startsWith("/slash") ? link("/slash/a/") : "";
    const script = /^\/(proxied|outage)/.test(path) ? "/stats/s.js" : this.edgeUrl(path.startsWith("/own") ? "/s.js" : "/tidemark.js");
    return `${canonical}<script async src="${script}" ${attributes.join(" ")}></script>`;
  }

  /** Returns the rows of a query about pages below `path`. */
  rows(path, measures, groupBy = ["url"]) {
    return this.query({ measures, groupBy, filters: [{ dimension: "url", prefix: this.origin + path }] });
  }

  /** Returns the rows of a query about the last hour. */
  async query(of) {
    const question = { site: SITE, from: "-1h", ...of };
    const reply = await fetch(`http://${this.http}/v1/query`, { method: "POST", body: JSON.stringify(question) });
    const answer = await reply.json();
    if (!reply.ok) throw new Error(JSON.stringify(answer));
    return answer.rows;
  }

  /** Returns the sum of a measure over pages below `path`. */
  async sum(path, measure) {
    return (await this.rows(path, [measure], ["url"])).reduce((sum, row) => sum + row[1], 0);
  }
}
