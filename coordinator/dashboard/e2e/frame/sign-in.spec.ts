// Sign-in as docs/sign-in.md describes it: the settings are those of the page, with other addresses.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import {
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type RequestListener,
  type Server,
  createServer,
  request as send,
} from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Page, expect, test } from "@playwright/test";
import { Process, SITE, freeAddress, until } from "../support/cluster";
import { useAssets, offeredSites } from "../support/dashboard";
import { CLIENT_SECRET, TestProvider } from "../support/provider";

const program = process.env["TIDEMARK_PROGRAM"] ?? "";
const SHOP = "shop.example.com";
const LINK = `?site=${SITE}&view=traffic&range=1h`;
const MANUAL = readFileSync(new URL("../../../../docs/sign-in.md", import.meta.url), "utf8");

let folder = "";
let http = "";
let home = "";
let sending = "";
let node: Process | undefined;
let provider: TestProvider | undefined;
let servers: Server[] = [];

test.beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "tidemark-sign-in-"));
  http = await freeAddress();
  home = `http://${http}/`;
  sending = token("make", "--site", "*", "--scope", "ingest");
});

test.afterEach(async () => {
  await node?.kill();
  await provider?.stop();
  for (const server of servers) server.close().closeAllConnections();
  servers = [];
  rmSync(folder, { recursive: true, force: true });
});

/** Returns the block of settings in the manual that contains `part`. */
function documented(part: string): string {
  const block = [...MANUAL.matchAll(/```toml\n([^`]*)```/g)].find(([, text]) => text?.includes(part))?.[1];
  if (block === undefined) throw new Error(`docs/sign-in.md has no settings with ${part}`);
  return block;
}

function token(...args: string[]): string {
  return execFileSync(program, ["token", ...args, "--tokens", join(folder, "tokens")], {
    encoding: "utf8",
    stdio: "pipe",
  }).trim();
}

/** Starts the node, or kills and restarts it. */
async function start(settings = ""): Promise<void> {
  await node?.kill();
  const file = join(folder, "node.toml");
  writeFileSync(file, settings);
  const places = [
    "--id",
    "one",
    "--listen",
    "127.0.0.1:0",
    "--http",
    http,
    "--data",
    join(folder, "data"),
    "--tokens",
    join(folder, "tokens"),
  ];
  node = await Process.start(
    ["node", "--single", "--shards", "2", "--config", file, ...places],
    "coordinator is listening",
  );
}

async function view(site = SITE): Promise<void> {
  const post = {
    method: "POST",
    headers: { authorization: `Bearer ${sending}` },
    body: JSON.stringify([{ site, url: "/a" }]),
  };
  await until("the event is accepted", async () => (await fetch(`http://${http}/v1/events`, post)).ok);
}

/** Starts a server, and returns its port. */
async function serve(listener: RequestListener): Promise<number> {
  const server = createServer(listener);
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return (server.address() as AddressInfo).port;
}

/**
 * Starts a proxy that serves the node below /stats, replaces the host like nginx, and adds headers. Returns its port.
 */
function startProxy(
  added: OutgoingHttpHeaders = {},
  onStatus = (_request: IncomingMessage, _status: number) => {},
): Promise<number> {
  return serve((request, response) => {
    const { url = "", method, headers } = request;
    const sent = send(
      `http://${http}${url.replace(/^\/stats/, "")}`,
      { method, headers: { ...headers, ...added, host: http } },
      (reply) => {
        onStatus(request, reply.statusCode ?? 0);
        reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers));
      },
    );
    sent.on("error", () => response.destroy());
    response.on("close", () => sent.destroy());
    request.pipe(sent);
  });
}

async function open(page: Page, url: string): Promise<Page> {
  await useAssets(page);
  await page.goto(url);
  return page;
}

async function enterToken(page: Page, text: string): Promise<void> {
  await page.getByRole("textbox", { name: "Token" }).fill(text);
  await page.getByRole("button", { name: "Sign in" }).click();
}

async function enterAccount(page: Page, account: string): Promise<void> {
  await page.getByRole("link", { name: "Sign in" }).click();
  await page.getByLabel("Account").fill(account);
  await page.getByRole("button", { name: "Continue" }).click();
}

async function signOut(page: Page): Promise<void> {
  await page.getByTestId("account").click();
  await page.getByRole("button", { name: "Sign out" }).click();
}

const views = (page: Page) => page.getByTestId("total-views");
const problem = (page: Page) => page.getByTestId("sign-in").getByRole("alert");

/** Creates the provider, and returns the settings for it. */
async function withProvider(more = ""): Promise<[TestProvider, string]> {
  provider = new TestProvider(Number((await freeAddress()).split(":")[1]), `${home}signed-in`);
  const settings = documented("oidc_issuer")
    .replace("https://login.example.com", provider.issuer)
    .replace("https://stats.example.com/", home)
    .replace("from the provider", CLIENT_SECRET);
  return [provider, `${more}\n${settings}${documented("[groups.")}`];
}

test("one sign-in with a token serves all tabs, outlasts a restart, and ends by signing out or with the token", async ({
  context,
}) => {
  const ours = token("make", "--site", SITE, "--scope", "query");
  await start();
  await view();
  const first = await open(await context.newPage(), home + LINK);
  const second = await open(await context.newPage(), home + LINK);
  const tabs = [first, second];
  await enterToken(first, sending);
  await expect(problem(first)).toContainText("meant for a program");
  await enterToken(first, ` ${ours} `);
  for (const tab of tabs) await expect(views(tab)).toHaveText("1");
  expect(first.url()).toBe(home + LINK);
  expect(await first.evaluate(() => document.cookie + JSON.stringify([localStorage, sessionStorage]))).toBe("[{},{}]");
  expect(await context.cookies()).toMatchObject([
    { httpOnly: true, sameSite: "Lax", value: expect.not.stringContaining(ours.slice(17)) },
  ]);

  await start();
  await view();
  for (const tab of tabs) await expect(views(tab)).toHaveText("2");

  await signOut(second);
  for (const tab of tabs) await expect(tab.getByTestId("sign-in")).toBeVisible();
  expect(await context.cookies()).toEqual([]);

  await enterToken(second, ours);
  for (const tab of tabs) await expect(views(tab)).toHaveText("2");
  token("revoke", ours.split("_")[1] ?? "");
  for (const tab of tabs) await expect(problem(tab)).toContainText("revoked");
  await expect(views(first)).toHaveCount(0);
});

// Chromium resolves names below localhost by itself, and treats them like HTTPS: it sends `sec-fetch-site`. Plain HTTP
// lacks the header.
for (const isPlain of [false, true]) {
  test(`pages of other sites and subdomains cannot post with the session ${isPlain ? "over plain HTTP" : "in a secure context"}`, async ({
    page,
  }) => {
    const ours = token("make", "--site", SITE, "--scope", "query,ingest");
    await start();
    await view();
    const statuses = new Map<string, number>();
    const port = await startProxy({}, ({ method, url, headers }, status) => {
      if (!headers.origin?.startsWith("http://stats.")) statuses.set(`${method} ${url}`, status);
    });
    if (isPlain) servers[0]?.prependListener("request", ({ headers }) => delete headers["sec-fetch-site"]);
    const dashboard = `http://stats.news.localhost:${port}/stats/`;
    await enterToken(await open(page, dashboard + LINK), ours);
    await expect(views(page)).toHaveText("1");
    expect(await page.context().cookies()).toMatchObject([{ path: "/stats" }]);
    // Playwright approves all preflights while it intercepts requests.
    await page.unrouteAll();

    const foreignPort = await serve((_, response) =>
      response.writeHead(200, { "content-type": "text/html" }).end(`<a href="${dashboard}${LINK}">Numbers</a>`),
    );
    const event = JSON.stringify([{ site: SITE, url: "/forged" }]);
    // A subdomain gets the cookie sent along. Another site does not.
    for (const [host, status] of [
      ["blog.news.localhost", 403],
      ["other.localhost", 401],
    ] as const) {
      statuses.clear();
      await page.goto(`http://${host}:${foreignPort}/page`);
      await page.evaluate(
        async ({ dashboard, event, ours }) => {
          const post = (path: string, request: RequestInit) =>
            fetch(dashboard + path, { method: "POST", credentials: "include", ...request }).catch(() => undefined);
          await post("v1/events", { mode: "no-cors", body: event });
          await post("session", { mode: "no-cors", body: JSON.stringify({ token: ours }) });
          await post("tidemark.v1.Analytics/Query", { mode: "no-cors" });
          // These two fail at their preflight.
          await post("session", { method: "DELETE" });
          await post("tidemark.v1.Analytics/Sites", {
            headers: { "content-type": "application/grpc-web", "x-requested-with": "tidemark" },
          });
          Object.assign(document.body.appendChild(document.createElement("form")), {
            method: "POST",
            action: `${dashboard}v1/events?form`,
          }).submit();
        },
        { dashboard, event, ours },
      );
      await page.waitForURL(/form$/);
      const changing = [...statuses].filter(([request]) => !/^(GET|OPTIONS)/.test(request));
      expect(Object.fromEntries(changing), host).toEqual({
        "POST /stats/v1/events": status,
        "POST /stats/session": 403,
        // Without a preflight, a page cannot send the content type of gRPC-Web.
        "POST /stats/tidemark.v1.Analytics/Query": 400,
        "POST /stats/v1/events?form": status,
      });
    }
    // The coordinator refuses a call of gRPC-Web also if a proxy approves its preflight.
    const cookie = (await page.context().cookies()).map(({ name, value }) => `${name}=${value}`).join("; ");
    const headers = {
      cookie,
      "content-type": "application/grpc-web",
      "sec-fetch-site": "same-site",
      "x-requested-with": "tidemark",
    };
    const call = await fetch(`${home}tidemark.v1.Analytics/Sites`, {
      method: "POST",
      headers,
      body: new Uint8Array(5),
    });
    expect(decodeURIComponent(call.headers.get("grpc-message") ?? "")).toContain("other origins");

    await page.goto(`http://other.localhost:${foreignPort}/page`);
    await page.getByRole("link").click();
    await expect(views(page)).toHaveText("1");
    expect(
      await page.evaluate(
        async (body) =>
          (await fetch("v1/events", { method: "POST", headers: { "x-requested-with": "tidemark" }, body })).status,
        event,
      ),
    ).toBe(200);
    await expect(views(page)).toHaveText("2");
  });
}

test("a company account leads back to the link, and its groups decide about sites and events", async ({
  context,
  page,
}) => {
  home = `http://127.0.0.1:${await startProxy()}/stats/`;
  const [provider, settings] = await withProvider();
  await start(settings);
  await Promise.all([view(), view(SHOP), view("secret.example")]);
  await open(page, home + LINK);
  await page.getByRole("link", { name: "Sign in" }).click();
  await expect(problem(page)).toContainText("does not answer");

  await provider.start();
  await page.getByRole("link", { name: "Sign in" }).click();
  await page.getByRole("link", { name: "Cancel" }).click();
  await expect(problem(page)).toContainText("cancelled");
  await enterAccount(page, "eve");
  await expect(problem(page)).toContainText("no access to any site");

  const second = await open(await context.newPage(), home + LINK);
  await expect(second.getByTestId("sign-in")).toBeVisible();
  await enterAccount(page, "ben");
  for (const tab of [page, second]) await expect(views(tab)).toHaveText("1");
  expect(page.url()).toBe(home + LINK);
  await second.close();
  await expect(offeredSites(page)).toHaveText([SITE, SHOP, "All sites"]);
  await page.goto(`${home}?site=${SITE}&view=events`);
  await expect(page.getByTestId("error")).toContainText("no access");
  await page.goto(`${home}?site=${SHOP}&view=events`);
  await expect(page.getByTestId("event")).toHaveAttribute("data-url", "/a");
  for (const [site, status] of [
    [SITE, 403],
    [SHOP, 200],
  ] as const) {
    expect((await page.request.get(`${home}v1/check?site=${site}`)).status(), site).toBe(status);
  }

  // The provider changes its key, and names the groups in the ID token.
  await provider.stop();
  await provider.start({ groupsInIdToken: true });
  await signOut(page);
  await enterAccount(page, "ann");
  await expect(page.getByTestId("error")).toContainText("no access");

  await provider.stop();
  await start(settings);
  await page.goto(home + LINK);
  await expect(views(page)).toHaveText("1");
  await page.getByTestId("account").click();
  await expect(page.getByText("Signed in as ann <b>Example</b>")).toBeVisible();
});

test("the provider renews an open page by itself, until the person leaves the group", { tag: "@timed" }, async ({
  page,
}) => {
  const [provider, settings] = await withProvider(`oidc_lifetime = "3s"`);
  await provider.start();
  await start(settings);
  await view();
  await enterAccount(await open(page, home + LINK), "ann");
  await page.waitForRequest(/prompt=none/);
  await view();
  await expect(views(page)).toHaveText("2");
  expect(page.url()).toBe(home + LINK);

  provider.groups.set("ann", []);
  await expect(problem(page)).toContainText("no access to any site");
  provider.groups.set("ann", ["editors"]);
  await enterAccount(page, "ann");
  await expect(views(page)).toHaveText("2");
  await page.context().clearCookies({ domain: "localhost" });
  await expect(problem(page)).toContainText("session has ended");
});

test("a wrong secret of the client is a problem with a text", async ({ page }) => {
  const [provider, settings] = await withProvider();
  await provider.start();
  await start(settings.replace(CLIENT_SECRET, "wrong"));
  await enterAccount(await open(page, home + LINK), "ann");
  await expect(problem(page)).toContainText("its log has the reason");
});

test("the headers of a proxy sign people in, and those of other peers do not", async ({ page }) => {
  const settings = documented("proxy_addresses") + documented("[groups.");
  await start(settings);
  await Promise.all([view(), view(SHOP)]);
  const headers = { "x-forwarded-email": "ann@example.com", "x-forwarded-groups": "all-staff,editors" };
  home = `http://127.0.0.1:${await startProxy(headers)}/stats/`;
  await open(page, home + LINK);
  await expect(views(page)).toHaveText("1");
  await expect(offeredSites(page)).toHaveText([SITE]);
  await page.getByTestId("account").click();
  await expect(page.getByText("Signed in as ann@example.com")).toBeVisible();
  await expect(page.getByRole("button", { name: "Sign out" })).toHaveCount(0);

  headers["x-forwarded-groups"] = "all-staff";
  await page.reload();
  await expect(problem(page)).toContainText("no access to any site");

  headers["x-forwarded-groups"] = "editors";
  await start(settings.replace("127.0.0.1", "127.0.0.2"));
  await page.reload();
  await expect(page.getByRole("textbox", { name: "Token" })).toBeVisible();
  await expect(problem(page)).toHaveCount(0);
});

for (const way of ["a company account", "a proxy"]) {
  test(`an editor who is signed in by ${way} shares a link that needs no sign-in, and outlasts a restart`, async ({
    page,
    request,
  }) => {
    const [provider, ofProvider] = await withProvider();
    await provider.start();
    const settings = way === "a proxy" ? documented("proxy_addresses") + documented("[groups.") : ofProvider;
    await start(settings);
    await Promise.all([view(), view(SHOP)]);
    const headers = { "x-forwarded-email": "ann@example.com", "x-forwarded-groups": "editors" };
    if (way === "a proxy") await open(page, `http://127.0.0.1:${await startProxy(headers)}/stats/${LINK}`);
    else await enterAccount(await open(page, home + LINK), "ben");
    await page.getByTestId("share").click();
    await page.getByRole("button", { name: "Share with others" }).click();
    await page.getByRole("dialog").getByLabel("Name").fill("Board");
    await page.getByRole("button", { name: "Make link" }).click();
    const link = new URL("./", await page.getByLabel("Link", { exact: true }).inputValue()).href;
    // The editor's own rights do not widen the link.
    for (const query of [`site=${SHOP}`, `site=${SITE}&measures=revenue_cents`])
      expect((await page.request.get(`${link}v1/query?${query}`)).ok(), query).toBe(false);

    await start(settings);
    const query = `v1/query?site=${SITE}&measures=views`;
    await expect
      .poll(async () => (await (await request.get(home + link.slice(link.indexOf("v1/shared/")) + query)).json()).rows)
      .toEqual([[1]]);
    expect((await request.get(home + query)).status()).toBe(401);
  });
}

test("an open page leads to the sign-in of the proxy when the proxy's own session ends", async ({ page }) => {
  await start(documented("proxy_addresses") + documented("[groups."));
  await view();
  const port = await startProxy({ "x-forwarded-email": "ann@example.com", "x-forwarded-groups": "editors" });
  await page.clock.install();
  await open(page, `http://127.0.0.1:${port}/stats/${LINK}`);
  await expect(views(page)).toHaveText("1");
  await page.unrouteAll();
  servers[0]?.removeAllListeners("request").on("request", ({ url }, response) => {
    if (url === "/login") response.writeHead(200, { "content-type": "text/html" }).end("<h1>Company</h1>");
    else response.writeHead(302, { location: "/login" }).end();
  });
  await page.clock.fastForward("05:00");
  await expect(page.getByRole("heading", { name: "Company" })).toBeVisible();
});

test("a session waits while the store is away, and continues by itself", async ({ page }) => {
  const reading = token("make", "--site", SITE, "--scope", "query");
  const store = join(folder, "store");
  await start(`store = "${store}"`);
  await view();
  await enterToken(await open(page, home + LINK), reading);
  await expect(page.getByTestId("account")).toBeVisible();
  await node?.kill();
  renameSync(store, `${store}-away`);
  await start(`store = "${store}"`);
  await page.reload();
  await expect(page.getByText("cannot check your session")).toBeVisible();
  renameSync(`${store}-away`, store);
  await expect(page.getByTestId("account")).toBeVisible();
});
