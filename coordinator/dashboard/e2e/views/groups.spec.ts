// An editor of three of eight titles holds the morning meeting, saves a group, and shares it. Its owner has it mailed.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { Process, freeAddress, until } from "../support/cluster";
import { choose, offeredSites, useAssets } from "../support/dashboard";
import { NOON_ZONE } from "../support/noon";

const DAY_MS = 86_400_000;
const TITLES = ["coast", "east", "harbour", "hills", "island", "north", "south", "west"].map(
  (name) => `${name}.example`,
);
const [COAST = "", EAST = "", HARBOUR = ""] = TITLES;
const EDITED = [COAST, EAST, HARBOUR];

let folder = "";
let server: Process;
let home = "";

test.beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "tidemark-groups-"));
  const http = await freeAddress();
  home = `http://${http}/`;
  const flags = ["--listen", "127.0.0.1:0", "--http", http, "--data", folder, "--accept-late", "30d"];
  server = await Process.start(["serve", ...flags, "--public-url", home], "coordinator is listening");
});

test.afterEach(async () => {
  await server.kill();
  rmSync(folder, { recursive: true, force: true });
});

async function joinBy(page: Page, link: string, name = ""): Promise<void> {
  await useAssets(page);
  await page.goto(link);
  await page.getByLabel("Your name").fill(name);
  await page.getByRole("button", { name: "Join" }).click();
  await expect(page.getByRole("banner")).toBeVisible();
}

/** Posts with the session of a page, or with a token. */
async function post(page: Page, path: string, data: object, token?: string) {
  const headers = token ? { authorization: `Bearer ${token}` } : { "x-requested-with": "tidemark" };
  const reply = await page.request.post(`${home}v1/${path}`, { headers, data });
  await expect(reply).toBeOK();
  return reply.json();
}

function views(site: string, story: string, readers: number, daysAgo: number, source = "Search") {
  // The usual has only a part of the running five minutes.
  const time = Date.now() - daysAgo * (DAY_MS + 60_000) - 5_000;
  const dimensions = { title: `${story} of ${site}`, author: `${story} writer`, tag: story, visit_source: source };
  return Array.from({ length: readers }, (_, reader) => ({
    site,
    url: `/${story}`,
    time,
    visitor: `${site} ${story} ${source} ${reader}`,
    dimensions: { ...dimensions, published_at: "2025-01-01" },
  }));
}

/** Each title has 100 views at this time of each week. Today the first has 300 more, and the second has lost 80. */
async function addTitle(owner: Page, site: string): Promise<void> {
  await post(owner, "settings/sites", { site, timezone: NOON_ZONE });
  const { secret } = await post(owner, "settings/tokens", { site, name: "Server" });
  const events: object[] = [7, 14, 21, 22].flatMap((daysAgo) => [
    ...views(site, "storm", 20, daysAgo),
    ...views(site, "derby", 80, daysAgo),
  ]);
  events.push(...views(site, "storm", 20, 0), ...views(site, "derby", site === EAST ? 0 : 80, 0));
  if (site === COAST) events.push(...views(site, "storm", 300, 0, "Reddit"));
  const kind = site === COAST ? "purchase" : "subscribe";
  const sales = views(site, "storm", 2, 0).map(({ visitor, time }) => ({
    ...{ site, kind, url: "/thanks", time, visitor, values: { revenue_cents: 500 } },
    dimensions: { visit_story: "/storm", visit_source: "Search", currency: "EUR" },
  }));
  await post(owner, "events", [...events, ...sales], secret);
  await post(owner, `goals?site=${site}`, { name: "Subscriptions", kind });
}

async function expectNoProblem(page: Page): Promise<void> {
  await expect(page.getByTestId(/^(error|gap|partial)$/)).toHaveCount(0);
  await expect(page.getByRole("main")).not.toContainText(/hills|island|north|south|west/);
}

test("an editor of three of eight titles has their table, a group, and a link to it", async ({ page, browser }) => {
  const owner = await browser.newPage();
  const guest = await browser.newPage();
  await joinBy(owner, await until("the link", async () => /http\S+#join=\w+/.exec(server.printed)?.[0]), "Olga");
  for (const site of TITLES) await addTitle(owner, site);
  const { secret } = await post(owner, "settings/people", { name: "Ed", role: "editor", sites: EDITED });
  await joinBy(page, `${home}#join=${secret}`);
  const rows = page.getByTestId("site-row");

  await test.step("the morning meeting", async () => {
    const subscriptions: string[] = [];
    page.on("request", (request) => subscriptions.push(...(/Subscribe/.exec(request.url()) ?? [])));
    await page.goto(`${home}?site=${COAST}&view=sites&range=today`);
    await expect(rows.getByRole("rowheader")).toHaveText([COAST, HARBOUR, EAST]);
    await expect(rows.getByTestId("views")).toHaveText(["400", "100", "20"]);
    await expect(rows.getByTestId("readers")).toHaveText(["400", "100", "20"]);
    await expect(rows.getByTestId("mark")).toHaveText([/above usual/, "As usual", /below usual/]);
    await expect(rows.getByTestId("reason")).toHaveText([/300 more views.*Reddit/, /80 fewer views.*derby of east/]);
    await expect(rows.getByTestId("conversions")).toHaveText(["2", "2", "2"]);
    await expect(rows.getByTestId("top-story")).toHaveText([
      `storm of ${COAST}`,
      `derby of ${HARBOUR}`,
      `storm of ${EAST}`,
    ]);
    expect(subscriptions).toHaveLength(1);
    await expectNoProblem(page);
    await expectAccessible(page);
    await rows.getByTestId("reason").first().click();
    await expect(page.getByTestId("total-views")).toHaveText("300");
  });

  await test.step("all sites are those of the editor", async () => {
    await page.goto(`${home}?site=${COAST}&view=traffic&range=today`);
    await expect(offeredSites(page)).toHaveText([...EDITED, "All sites"]);
    await choose(page.getByTestId("site"), "All sites");
    await expect(page.getByTestId("total-views")).toHaveText("520");
    await expectNoProblem(page);
  });

  await test.step("save a group", async () => {
    await page.getByRole("button", { name: "Filter", exact: true }).click();
    await page.getByRole("button", { name: "Save a group of sites" }).click();
    await page.getByRole("textbox", { name: "Name" }).fill("Seaside");
    await page.getByRole("checkbox", { name: EAST }).uncheck();
    await expect(page.getByLabel("Time zone")).toHaveValue(NOON_ZONE);
    await expectAccessible(page);
    await page.getByRole("button", { name: "Save view" }).click();
    await expect(page.getByTestId("site")).toContainText("Seaside");
    await expect(page.getByTestId("total-views")).toHaveText("500");
    const open = (name: string) => page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
    await open("Now");
    await expect(page.getByTestId("story")).toHaveCount(4);
    await expect(page.getByTestId("goal-today")).toContainText("Subscriptions today4");
    await expectNoProblem(page);
    await open("Authors");
    await expect(page.getByTestId("author-row").first()).toContainText(/storm writer.*340.*4$/);
    await expectNoProblem(page);
    await open("Goals");
    await expect(page.getByTestId("total-conversions")).toHaveText("4");
    await expect(page.getByTestId("total-revenue")).toHaveText("€20.00");
    const stories = page.getByTestId("goal-visit_story").getByTestId("goal-row");
    await expect(stories).toHaveText([/storm of coast.*€10.00/, /storm of harbour.*€10.00/]);
    await expectNoProblem(page);
  });

  await test.step("share its storm with an advertiser", async () => {
    await page.goto(`${page.url()}&where.tag=storm`);
    await page.getByTestId("share").click();
    await page.getByRole("button", { name: "Share with others" }).click();
    const dialog = page.getByRole("dialog", { name: "Share 2 sites with others" });
    await dialog.getByLabel("Name").fill("Acme");
    await dialog.getByLabel("Goals and revenue").check();
    await dialog.getByLabel("What stands behind").check();
    await expect(dialog.getByTestId("link-reach")).toContainText(
      `traffic of ${COAST}, ${HARBOUR} that matches Tag is storm`,
    );
    await expectAccessible(page);
    await dialog.getByRole("button", { name: "Make link" }).click();
    await guest.goto(await dialog.getByLabel("Link", { exact: true }).inputValue());
    await expect(guest.getByTestId("total-revenue")).toHaveText("€20.00");
    await expect(guest.getByTestId("basis")).toContainText(
      "This report has 340 views.It leaves out 0 requests of bots.",
    );
    await expectNoProblem(guest);
    await expectAccessible(guest);
    for (const name of ["Now", "Authors", "Traffic"]) {
      await guest.getByRole("navigation").getByRole("link", { name }).click();
      await expect(guest.getByRole("main")).toContainText("storm");
      await expect(guest.getByRole("main")).not.toContainText(/derby|east/);
      await expectNoProblem(guest);
    }
    await choose(guest.getByTestId("site"), HARBOUR);
    await expect(guest.getByTestId("total-views")).toHaveText("20");
    await expect(guest.getByTestId("basis")).toContainText("Without your own choice");
  });

  await test.step("the owner has the group mailed", async () => {
    await owner.goto(`${home}?site=${HARBOUR}&view=settings&panel.settings=mails`);
    await owner.getByRole("button", { name: "Add a mail" }).click();
    await owner.getByLabel("Send to").fill("board@example.com");
    await owner.getByLabel("Seaside").check();
    await owner.getByRole("button", { name: "Add mail" }).click();
    await expect(owner.getByTestId("setting")).toContainText(`for Seaside (${COAST}, ${HARBOUR})`);
  });
  await Promise.all([owner.close(), guest.close()]);
});
