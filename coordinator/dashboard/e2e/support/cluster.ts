// Clusters of real processes for browser tests.

import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

/** Time limit for expected results. */
export const TIMEOUT_MS = 30_000;

const NODE_READY = "the node serves";
const COORDINATOR_READY = "coordinator is listening";
const PORT_TAKEN = "another program has it";

/** Event for `POST /v1/events`. */
export interface Event {
  site?: string;
  url: string;
  visitor?: string;
  time?: string | number;
  kind?: string;
  dimensions?: Record<string, string>;
  values?: Record<string, number>;
}

/** Site of all tests. */
export const SITE = "example.com";

/** Waits until `condition` returns a result. */
export async function until<T>(
  what: string,
  condition: () => Promise<T | undefined | false>,
  within = TIMEOUT_MS,
): Promise<T> {
  const deadline = performance.now() + within;
  for (;;) {
    const met = await condition();
    if (met !== undefined && met !== false) return met;
    if (performance.now() > deadline) throw new Error(`timeout after ${within} ms: ${what}`);
    await pause(25);
  }
}

/** Running process of the program. */
export class Process {
  /** Standard output so far. */
  printed = "";

  private constructor(
    private readonly child: ChildProcess,
    private readonly logged: string[],
  ) {}

  /** Starts the program and waits until it logs `ready`. */
  static async start(args: string[], ready: string): Promise<Process> {
    const program = process.env["TIDEMARK_PROGRAM"];
    if (!program) throw new Error("TIDEMARK_PROGRAM is not set: start the tests with e2e/run");
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
    const logged: string[] = [];
    const started = new Process(child, logged);
    child.stdout?.setEncoding("utf8").on("data", (text: string) => (started.printed += text));
    child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      logged.push(text);
      // The newest lines contain the error.
      if (logged.length > 500) logged.splice(0, 250);
    });
    try {
      await until(`${args.join(" ")} logs ${ready}`, async () => {
        if (child.exitCode !== null) throw new Error(logged.join(""));
        return started.hasLogged(ready);
      });
    } catch (error) {
      await started.kill();
      throw new Error(`${String(error)}\n${logged.join("")}`);
    }
    return started;
  }

  private hasLogged(what: string): boolean {
    return this.logged.join("").includes(what);
  }

  /** Returns the address in the log line that contains `what`. */
  address(what: string): string {
    const line = this.logged
      .join("")
      .split("\n")
      .find((line) => line.includes(what));
    const address = line?.match(/address=(\S+)/)?.[1];
    if (!address) throw new Error(`no address for ${what}`);
    return address;
  }

  /** Kills the process, and waits until it has ended. */
  async kill(): Promise<void> {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return;
    const gone = new Promise((resolve) => this.child.once("exit", resolve));
    this.child.kill("SIGKILL");
    await gone;
  }
}

/** Members by name. */
export class TestCluster {
  private readonly folder = mkdtempSync(join(tmpdir(), "tidemark-e2e-"));
  private readonly running = new Map<string, Process>();
  private readonly args = new Map<string, string[]>();
  /** Address of the coordinator, host:port. */
  http = "";

  /** Starts a node and a coordinator in one process. */
  static async single(...settings: string[]): Promise<TestCluster> {
    const cluster = new TestCluster();
    const data = join(cluster.folder, "single");
    const args = ["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data", data, ...settings];
    const single = await Process.start(args, COORDINATOR_READY);
    cluster.running.set("single", single);
    cluster.http = single.address(COORDINATOR_READY);
    return cluster.ready();
  }

  /** Starts nodes n0, n1, ... in zones a, b, ..., and a coordinator named `coordinator`. */
  static async of(nodes: number, replication: number): Promise<TestCluster> {
    for (let attempt = 0; ; attempt++) {
      const cluster = new TestCluster();
      try {
        await cluster.startAll(nodes, replication);
        return await cluster.ready();
      } catch (error) {
        await cluster.end();
        // Addresses must be chosen before the members start, so another process may have taken a port in between.
        if (attempt === 9 || !String(error).includes(PORT_TAKEN)) throw error;
      }
    }
  }

  private async startAll(nodes: number, replication: number): Promise<void> {
    const addresses = await Promise.all(Array.from({ length: nodes + 1 }, () => freeAddress()));
    this.http = addresses[nodes] ?? "";
    const shared = ["--seeds", addresses.slice(0, nodes).join(","), "--replication", String(replication)];
    shared.push("--shards", "16");
    for (let n = 0; n < nodes; n++) {
      const at = ["--id", `n${n}`, "--zone", "abc"[n % 3] ?? "a", "--listen", addresses[n] ?? ""];
      const data = ["--data", join(this.folder, `n${n}`), "--store", join(this.folder, "history")];
      this.args.set(`n${n}`, ["node", ...at, ...data, ...shared]);
    }
    this.args.set("coordinator", ["coordinator", "--id", "coordinator", "--http", this.http, ...shared]);
    await Promise.all([...this.args.keys()].map((member) => this.start(member)));
  }

  /** Starts a member, or restarts a killed one with the same address and folder. */
  async start(member: string): Promise<void> {
    const args = this.args.get(member);
    if (!args) throw new Error(`no member ${member}`);
    const started = await Process.start(args, args[0] === "node" ? NODE_READY : COORDINATOR_READY);
    this.running.set(member, started);
  }

  /** Starts an edge in front of a single node, behind one proxy. Returns its address. */
  async startEdge(): Promise<string> {
    const ready = "the edge is listening";
    const to = [
      "--to",
      `http://${this.running.get("single")?.address(NODE_READY)}`,
      "--sites",
      SITE,
      "--trusted-proxies",
      "1",
    ];
    const edge = await Process.start(
      ["edge", "--listen", "127.0.0.1:0", "--spool", join(this.folder, "edge"), ...to],
      ready,
    );
    this.running.set("edge", edge);
    await until("the edge is ready", async () => (await fetch(`http://${edge.address(ready)}/readyz`)).ok);
    return edge.address(ready);
  }

  /** Kills a member without a shutdown. */
  async kill(member: string): Promise<void> {
    await this.running.get(member)?.kill();
  }

  private async ready(): Promise<this> {
    await until("the coordinator is ready", async () => (await fetch(this.url("/readyz"))).ok);
    return this;
  }

  /** Returns the URL of a path on the coordinator. */
  url(path: string): string {
    return `http://${this.http}${path}`;
  }

  /** Sends events until all are acknowledged. Returns the time of the acknowledgement. */
  async send(events: Event[]): Promise<number> {
    const body = JSON.stringify(events.map((event) => ({ site: SITE, ...event })));
    return until("events are accepted", async () => {
      const reply = await fetch(this.url("/v1/events"), { method: "POST", body });
      const acknowledged = Date.now();
      const result = (await reply.json()) as { accepted?: number };
      // Posts are refused while owners change. The coordinator resumes a repeated post, so its events count once.
      return reply.ok && result.accepted === events.length ? acknowledged : undefined;
    });
  }

  /** Kills all members and deletes their data. */
  async end(): Promise<void> {
    await Promise.all([...this.running.values()].map((member) => member.kill()));
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/**
 * Each worker has ports of its own, below those that the system hands out. So no other test takes a port before its
 * member has started, or during a restart.
 */
const PORTS = 100;
const FIRST_PORT = 21_900 + PORTS * Number(process.env["TEST_PARALLEL_INDEX"] ?? 0);
/** Two runs on one machine start at different ports. */
let nextPort = process.pid;

/** Returns an unused address. */
export function freeAddress(): Promise<string> {
  return until("a port is free", async () => {
    const port = FIRST_PORT + (nextPort++ % PORTS);
    return (await isFree(port)) && `127.0.0.1:${port}`;
  });
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
