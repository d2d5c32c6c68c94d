// First screen of a new installation: its lines are pasted into real pages and shells.

import { execFile, execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type RequestListener, createServer, request as send } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { type Page, devices, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { fullBrowser } from "../support/browser";
import { Process, until } from "../support/cluster";
import { useAssets } from "../support/dashboard";

// A headless browser would count as a bot.
test.use({ launchOptions: fullBrowser(), userAgent: devices["Desktop Chrome"].userAgent });

/** Browsers resolve this name to loopback. */
const NEWS = "news.localhost";
const run = promisify(execFile);
const cleanups: (() => unknown)[] = [];
let folder = "";

test.beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "tidemark-setup-"));
});

test.afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
  rmSync(folder, { recursive: true, force: true });
});

async function startNode(...settings: string[]): Promise<{ http: string; grpc: string }> {
  const ready = "coordinator is listening";
  const node = await Process.start(
    [
      "node",
      "--single",
      "--shards",
      "2",
      "--listen",
      "127.0.0.1:0",
      "--http",
      "127.0.0.1:0",
      "--data",
      join(folder, "node"),
      ...settings,
    ],
    ready,
  );
  cleanups.push(() => node.kill());
  return { http: node.address(ready), grpc: node.address("the node serves") };
}

async function startEdge(command: string[]): Promise<string> {
  const ready = "the edge is listening";
  const edge = await Process.start([...command, "--listen", "127.0.0.1:0", "--spool", join(folder, "edge")], ready);
  cleanups.push(() => edge.kill());
  await until("the edge is ready", async () => (await fetch(`http://${edge.address(ready)}/readyz`)).ok);
  return edge.address(ready);
}

/** Returns the port of a new server. */
async function serve(listener: RequestListener): Promise<number> {
  const server = createServer(listener);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  cleanups.push(() => server.close().closeAllConnections());
  return (server.address() as AddressInfo).port;
}

function makeToken(site: string, scope: string): string {
  return execFileSync(
    process.env["TIDEMARK_PROGRAM"] ?? "",
    ["token", "make", "--tokens", join(folder, "tokens"), "--site", site, "--scope", scope],
    { encoding: "utf8", stdio: "pipe" },
  ).trim();
}

async function signIn(page: Page, home: string, token: string): Promise<void> {
  await useAssets(page);
  await page.goto(home);
  await page.getByRole("textbox", { name: "Token" }).fill(token);
  await page.getByRole("button", { name: "Sign in" }).click();
}

async function storyWithShownLine(page: Page): Promise<string> {
  return `<!doctype html><title>Ferry is back</title>${await page.getByTestId("tracker-line").innerText()}<p>Text`;
}

async function expectCounted(dashboard: Page, story: string): Promise<void> {
  await (await dashboard.context().newPage()).goto(story);
  await expect(dashboard.getByText("Ferry is back").first()).toBeVisible();
  await expect(dashboard.getByTestId("empty")).toHaveCount(0);
}

test("after the quick start, the shown command and line count a local page, and a goal", async ({ page }) => {
  const node = await startNode();
  await useAssets(page);
  await page.goto(`http://${node.http}/`);
  await expect(page.getByTestId("tracker-line")).toContainText('src="http://127.0.0.1:8200/s.js"');
  await expectAccessible(page);
  // Tests cannot have the default ports.
  const command = await page.getByTestId("edge-command").innerText();
  expect(command).toContain("--to http://127.0.0.1:7100");
  const edge = await startEdge(command.replace("127.0.0.1:7100", node.grpc).replaceAll("'", "").split(" ").slice(1));
  await page.getByLabel("Address of the edge").fill(edge);
  await expect(page.getByTestId("tracker-line")).toContainText(edge);
  const story = await storyWithShownLine(page);
  const port = await serve((_, response) => response.setHeader("content-type", "text/html").end(story));
  await expectCounted(page, `http://127.0.0.1:${port}/ferry`);

  await (await page.context().newPage()).goto(`http://127.0.0.1:${port}/thanks`);
  await expect(page.locator('[data-url$="/thanks"]')).toBeVisible();
  await page.getByRole("link", { name: "Goals" }).click();
  await page.getByRole("radio", { name: `${port}/thanks` }).check();
  await page.getByRole("button", { name: "Save goal" }).click();
  await expect(page.getByTestId("total-conversions")).toHaveText("1");
  await page.getByRole("link", { name: "Now", exact: true }).click();
  await expect(page.getByTestId("goal-today")).toContainText("Thanks today1");
});

test("on one server, the edge is found behind the proxy, and a site that it lacks gets no line", async ({ page }) => {
  const operator = makeToken("*", "admin,query,events");
  writeFileSync(join(folder, "edge-token"), makeToken(NEWS, "ingest"), { mode: 0o600 });
  const node = await startNode("--tokens", join(folder, "tokens"));
  let story = "";
  const website = `http://${NEWS}:${await serve((_, response) => response.setHeader("content-type", "text/html").end(story))}`;
  const edge = await startEdge([
    "edge",
    "--to",
    `http://${node.grpc}`,
    "--sites",
    `${NEWS}=${website}`,
    "--tokens",
    join(folder, "tokens"),
    "--token-file",
    join(folder, "edge-token"),
  ]);
  const proxy = await serve((request, response) => {
    const { url = "", method, headers } = request;
    const target = url.startsWith("/r/") ? edge + url.slice(2) : node.http + url;
    const sent = send(`http://${target}`, { method, headers }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)),
    );
    request.pipe(sent).on("error", () => response.destroy());
  });
  const home = `http://127.0.0.1:${proxy}/`;
  await signIn(page, home, operator);
  const line = page.getByTestId("tracker-line");
  await expect(line).toHaveText(`<script async src="${home}r/s.js" data-dashboard="${home}"></script>`);
  story = await storyWithShownLine(page);

  await page.getByLabel("Your website").fill("typo.example");
  await expect(page.getByTestId("setup-problem")).toContainText("does not count typo.example");
  await expect(line).toHaveCount(0);
  await page.getByLabel("Your website").fill(`${website}/ferry`);
  await expect(line).toContainText(`data-site="${NEWS}"`);
  await expectCounted(page, `${website}/ferry`);
});

test("without an edge the page asks for one, and its curl line sends a token", async ({ page }) => {
  const token = makeToken("*", "query,ingest");
  const node = await startNode("--tokens", join(folder, "tokens"));
  await signIn(page, `http://${node.http}/`, token);
  await expect(page.getByTestId("setup-problem")).toContainText("Enter the address");
  await page.getByLabel("Address of the edge").fill(node.http);
  await expect(page.getByTestId("setup-problem")).toContainText("No edge answers");
  await expect(page.getByTestId("tracker-line")).toHaveCount(0);

  await page.getByText("from a terminal").click();
  const curl = await page.getByTestId("curl").innerText();
  await expect(run("sh", ["-c", curl], { env: { ...process.env, TIDEMARK_TOKEN: "" } })).rejects.toMatchObject({
    stderr: expect.stringContaining("TIDEMARK_TOKEN"),
  });
  await run("sh", ["-c", curl], { env: { ...process.env, TIDEMARK_TOKEN: token } });
  await expect(page.getByText("/hello", { exact: true }).first()).toBeVisible();
});
