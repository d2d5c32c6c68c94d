// Parts of the dashboard that editors and guests do not get.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "@playwright/test";
import { Process, SITE, TestCluster, freeAddress, until } from "../support/cluster";
import { useAssets } from "../support/dashboard";

let cleanups: (() => unknown)[] = [];

test.afterEach(async () => {
  for (const cleanup of cleanups.reverse()) await cleanup();
  cleanups = [];
});

test("an owner has the menu for operators, and an editor does not", async ({ page }) => {
  const folder = mkdtempSync(join(tmpdir(), "tidemark-menu-"));
  const http = await freeAddress();
  const args = ["serve", "--listen", "127.0.0.1:0", "--http", http, "--data", folder];
  const server = await Process.start(args, "coordinator is listening");
  cleanups.push(
    () => rmSync(folder, { recursive: true }),
    () => server.kill(),
  );
  async function post(path: string, data: object) {
    const reply = await page.request.post(`http://${http}/${path}`, { data });
    await expect(reply).toBeOK();
    return reply;
  }
  async function openMenu() {
    await page.goto(`http://${http}/?site=${SITE}&view=settings`);
    await expect(page.getByRole("region", { name: "Sites" })).toBeVisible();
    await page.getByTestId("tools").click();
    await expect(page.getByRole("link", { name: "Dead links" })).toBeVisible();
  }
  await useAssets(page);
  const secret = await until("the link is printed", async () => /#join=(\w+)/.exec(server.printed)?.[1]);
  await post("session-by-link", { secret, name: "Olga" });
  await post("v1/settings/sites", { site: SITE, timezone: "UTC" });
  await openMenu();
  await expect(page.getByRole("link", { name: "System" })).toBeVisible();

  const invited = await post("v1/settings/people", { name: "Ed", role: "editor", sites: [SITE] });
  await page.context().clearCookies();
  await post("session-by-link", { secret: (await invited.json()).secret });
  await openMenu();
  await expect(page.getByRole("navigation")).not.toContainText(/For operators|System|Check|Events/);
  await expect(page.getByRole("link", { name: "Other product" })).toBeVisible();

  // Only a company group has this right without an owner's role.
  await page.route(/\/v1\/settings(\?|$)/, async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, json: { ...(await response.json()), seesEvents: true } });
  });
  await openMenu();
  await expect(page.getByRole("navigation")).toContainText(/Check.*Events/);
  await expect(page.getByRole("navigation")).not.toContainText("System");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("a shared link shows a city only by the hour, in every view", async ({ page }) => {
  const cluster = await TestCluster.single("--accept-late", "5d");
  cleanups.push(() => cluster.end());
  const dimensions = { city: "Kiel", title: "Harbour opens", published_at: new Date().toISOString() };
  await cluster.send([
    { url: "/harbour", visitor: "a", dimensions },
    {
      url: "/ferry",
      visitor: "b",
      dimensions: { city: "Kiel", title: "Last ferry" },
      time: Date.now() - 3 * 86_400_000,
    },
  ]);
  const body = JSON.stringify({ name: "Guest", expires: "2100-01-01" });
  const { path } = await (await fetch(cluster.url(`/v1/shared-links?site=${SITE}`), { method: "POST", body })).json();
  await useAssets(page);
  for (const view of ["now", "board", "traffic&range=30m", "url&url=/harbour&range=1h"]) {
    await page.goto(cluster.url(`${path}?where.city=Kiel&view=${view}`));
    await expect(page.getByTestId("hours-only")).toBeVisible();
    await expect(page.getByRole("main")).not.toContainText("Harbour opens");
    await page.getByRole("link", { name: "Show the last 24 hours" }).click();
    await expect(page.getByTestId("total-views")).toHaveText("1");
    await expect(page.getByRole("main")).not.toContainText(/Reading now|Rising/);
    await expect(page.getByTestId(/^(error|gap|partial)$/), view).toHaveCount(0);
  }
  await page.keyboard.type("/last FERRY");
  await expect(page.getByTestId("other-pages")).toContainText("Last ferry");

  await page.clock.setFixedTime(new Date().setUTCHours(0, 30));
  await page.goto(cluster.url(`${path}?where.city=Kiel&view=traffic&range=today`));
  await expect(page.getByTestId("hours-only")).toBeVisible();
});
