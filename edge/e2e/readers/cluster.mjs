// A real node and real edges, whose time of day the test sets.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { start, until } from "../world.mjs";

class Edge {
  constructor(flags, environment) {
    Object.assign(this, { flags, environment });
  }

  async start() {
    this.process = await start(["edge", "--listen", "127.0.0.1:0", ...this.flags], "the edge is listening", this.environment);
    this.agent = new Agent({ keepAlive: true, timeout: 2_000 });
    await until("the edge is ready", async () => (await this.#get("/readyz")).ok);
    this.script ??= await (await this.#get("/tidemark.js")).text();
  }

  async restart() {
    this.agent.destroy();
    await this.process.kill("SIGTERM");
    await this.start();
  }

  async hasDelivered() {
    return /^tidemark_edge_events_spooled 0$/m.test(await (await this.#get("/metrics")).text());
  }

  #get(path) {
    return fetch(`http://${this.process.address}${path}`);
  }

  /** Returns a reply like that of `fetch`, which takes much more CPU time. */
  async post(body, headers) {
    const [reply] = await once(request(`http://${this.process.address}/v1/collect`, { method: "POST", headers, agent: this.agent }).end(body), "response");
    const answer = await text(reply);
    if (process.env.TIDEMARK_READERS_TRACE) console.log(this.process.address, body, answer);
    assert.ok(reply.statusCode < 300, `${answer} for ${body}`);
    return { status: reply.statusCode, headers: new Map(Object.entries(reply.headers)), text: async () => answer };
  }
}

export class Cluster {
  #folder = mkdtempSync(join(tmpdir(), "tidemark-readers-"));
  #environment = { LD_PRELOAD: join(this.#folder, "clock.so"), READERS_CLOCK: join(this.#folder, "clock") };
  #node;
  #nodeAddress;
  /** Three work together. `apart` has a key for visitors of its own, as that of another region may. */
  edges = {};

  async start(sites, time) {
    execFileSync("cc", ["-shared", "-fPIC", "-o", this.#environment.LD_PRELOAD, fileURLToPath(new URL("clock.c", import.meta.url)), "-ldl"]);
    writeFileSync(this.#environment.READERS_CLOCK, "");
    this.setTime(time);
    // The clock may skip weeks while a block is on its way.
    const node = "node --single --listen 127.0.0.1:0 --http 127.0.0.1:0 --shards 1 --add-dimensions sale,seed --accept-late 40d".split(" ");
    this.#node = await start([...node, "--data", join(this.#folder, "node")], "coordinator is listening", this.#environment);
    this.#nodeAddress = this.#node.logged().match(/the node serves.*address=(\S+)/)[1];
    const origins = sites.flatMap((site) => [`${site}=http://${site}`, `${site}=http://checkout.${site}`]);
    const flags = `--sites ${origins} --address-rate 0 --sync interval --batch-age 1ms`.split(" ");
    for (const name of ["first", "second", "restarted"]) await this.startEdge(name, flags);
    await this.startEdge("apart", [...flags, "--visitor-key", "a made-up key of one edge"]);
  }

  async startEdge(name, flags) {
    this.edges[name] = new Edge([...flags, "--to", `http://${this.#nodeAddress}`, "--spool", join(this.#folder, name)], this.#environment);
    await this.edges[name].start();
    return this.edges[name];
  }

  async end() {
    await Promise.all([this.#node, ...Object.values(this.edges).map((edge) => edge.process)].map((process) => process?.kill()));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  setTime(time) {
    writeFileSync(this.#environment.READERS_CLOCK, BigInt64Array.of(BigInt(time)), { flag: "r+" });
  }

  /** Sets a time beyond the week for which these edges have agreed on salts, and waits until they have stored those of the new week. */
  async skipWeeks(time, names) {
    const salts = (name) => readFileSync(join(this.#folder, name, "salts"));
    const before = names.map(salts);
    this.setTime(time);
    for (const [at, name] of names.entries()) {
      // For a moment, the file may have lost the old days and lack the new ones.
      const isRenewed = (stored) => !stored.equals(before[at]) && stored.length > 0.8 * before[at].length;
      await until(`${name} has new salts`, async () => isRenewed(salts(name)));
    }
  }

  async post(event) {
    const reply = await fetch(`http://${this.#node.address}/v1/events`, { method: "POST", body: JSON.stringify(event) });
    assert.equal((await reply.json()).accepted, 1);
  }

  /** Returns the coordinator's answer, once the node has all events. */
  async ask(path, parameters) {
    for (const edge of Object.values(this.edges)) await until("the spool is empty", () => edge.hasDelivered());
    return this.#get(path, parameters);
  }

  untilCounted(site, sale) {
    const query = { site, from: "-1h", groupBy: "sale", measures: "count(purchase)", filter: `sale=${sale}` };
    return until(`the sale ${sale} counts at ${site}`, async () => (await this.#get("/v1/query", query)).rows.length > 0);
  }

  async #get(path, parameters) {
    const reply = await fetch(`http://${this.#node.address}${path}?${new URLSearchParams(parameters)}`);
    const answer = await reply.json();
    assert.ok(reply.ok, JSON.stringify(answer));
    return answer;
  }
}
