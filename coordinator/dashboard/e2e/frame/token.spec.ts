// Access tokens: the dashboard asks for one, shows what it allows, and says what it does not allow.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Page, expect, test } from "@playwright/test";
import { useAssets, choose, offeredSites } from "../support/dashboard";
import { Process, SITE, freeAddress, until } from "../support/cluster";

const program = process.env["TIDEMARK_PROGRAM"] ?? "";
const OTHER = "other.example";

const folder = mkdtempSync(join(tmpdir(), "tidemark-token-"));
const tokens = join(folder, "tokens.toml");
let node: Process;
let home = "";

function make(site: string, scope: string): string {
  return execFileSync(program, ["token", "make", "--tokens", tokens, "--site", site, "--scope", scope], {
    encoding: "utf8",
    stdio: "pipe",
  }).trim();
}

test.beforeAll(async () => {
  const sending = make("*", "ingest");
  const [listen, http] = [await freeAddress(), await freeAddress()];
  home = `http://${http}/`;
  node = await Process.start(
    ["node", "--single", "--listen", listen, "--http", http, "--data", join(folder, "data"), "--tokens", tokens],
    "coordinator is listening",
  );
  await until("events are taken", async () => {
    const body = JSON.stringify([
      { site: SITE, url: "/a" },
      { site: OTHER, url: "/b" },
    ]);
    const sent = await fetch(`${home}v1/events`, {
      method: "POST",
      headers: { authorization: `Bearer ${sending}` },
      body,
    });
    return sent.ok;
  });
});

test.afterAll(async () => {
  await node.kill();
  rmSync(folder, { recursive: true, force: true });
});

/** Signs in with a token, which may be new to the node. */
async function signIn(page: Page, token: string): Promise<void> {
  await until("the token is known", async () => {
    const reply = await fetch(`${home}v1/describe`, { headers: { authorization: `Bearer ${token}` } });
    return reply.status !== 401;
  });
  await page.getByRole("textbox", { name: "Token" }).fill(token);
  await page.getByRole("button", { name: "Sign in" }).click();
  await expect(page.getByTestId("sign-in")).toBeHidden();
}

test("the dashboard asks for a token, shows its site with it, and asks again when it is revoked", async ({ page }) => {
  const ours = make(SITE, "query");
  await useAssets(page);
  await page.goto(home);
  const dialog = page.getByTestId("sign-in");
  await expect(dialog).toBeVisible();
  await expect(page.getByTestId("away")).toHaveCount(0);
  await page.getByRole("textbox", { name: "Token" }).fill("tmk_wrong");
  await page.getByRole("button", { name: "Sign in" }).click();
  await expect(dialog).toContainText("not known here");
  await signIn(page, ours);
  await expect(page.locator("body")).toContainText(SITE);
  await expect(page.locator("body")).toContainText("/a");
  await expect(page.locator("body")).not.toContainText(OTHER);

  execFileSync(program, ["token", "revoke", "--tokens", tokens, ours.split("_")[1] ?? ""]);
  await expect(dialog).toBeVisible();
  await expect(dialog).toContainText("revoked");
  await expect(page.getByTestId("away")).toHaveCount(0);
});

test("what a token does not allow is explained, and not offered", async ({ page }) => {
  await useAssets(page);
  await page.goto(home);
  await signIn(page, make(SITE, "query"));
  const error = page.getByTestId("error");
  await expect(page.getByTestId("story")).toHaveCount(1);
  await expect(offeredSites(page)).toHaveText([SITE]);
  for (const [query, text] of [
    [`?site=${SITE}+${OTHER}`, "no access to this site"],
    ["?view=flow", "no access to all sites"],
    [`?site=${OTHER}`, "no access to this site"],
    [`?site=${SITE}&view=events`, "no access to single events"],
  ]) {
    await page.goto(home + query);
    await expect(error, query).toContainText(text ?? "");
    await expect(page.getByTestId("connection")).toHaveText("No answer");
    await expect(page.getByTestId("away")).toHaveCount(0);
  }
});

test("a token for events shows events, and says why there are no numbers", async ({ page }) => {
  await useAssets(page);
  await page.goto(home);
  await signIn(page, make(SITE, "events"));
  await expect(page.getByTestId("error")).toContainText("no access to the numbers");
  await page.getByTestId("tools").click();
  await page.getByRole("link", { name: "Events" }).click();
  await expect(page.getByTestId("event")).toHaveAttribute("data-url", "/a");
});

test("a token for all sites shows them together", async ({ page }) => {
  await useAssets(page);
  await page.goto(home);
  await signIn(page, make("*", "query"));
  await choose(page.getByTestId("site"), "All sites");
  await expect(page.getByTestId("story")).toHaveCount(2);
});
