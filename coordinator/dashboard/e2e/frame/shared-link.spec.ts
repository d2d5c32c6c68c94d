// Shared links: an editor makes one, a guest opens it, a website embeds it, and it ends.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { SITE, TestCluster } from "../support/cluster";
import { choose, useAssets } from "../support/dashboard";

const ASSETS = process.env["TIDEMARK_E2E_ASSETS"];
const ANN = {
  site: SITE,
  url: "/ann",
  visitor: "a",
  dimensions: { author: "Ann", title: "Harbour opens", country: "DE", published_at: new Date().toISOString() },
  values: { visit_start: 1, visit_view: 1, visit_ms: 9_000 },
};
const BEN = { site: SITE, url: "/ben", visitor: "b", dimensions: { author: "Ben", title: "Bridge closes" } };

let cleanups: (() => unknown)[] = [];

test.afterEach(async () => {
  for (const cleanup of cleanups.reverse()) await cleanup();
  cleanups = [];
});

/** Unlike `useAssets` alone, it keeps the coordinator's headers, and its page for an ended link. */
async function useSharedAssets(page: Page): Promise<void> {
  if (ASSETS === undefined) return;
  await useAssets(page);
  await page.route(/\/v1\/shared\/\w+\/(\?|$)/, async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, ...(response.ok() && { body: readFileSync(join(ASSETS, "index.html")) }) });
  });
}

async function openDialog(page: Page) {
  await page.getByTestId("share").click();
  await page.getByRole("button", { name: "Share with others" }).click();
  return page.getByRole("dialog", { name: `Share ${SITE} with others` });
}

test("a guest sees one author, also in a frame of the named website, until the link is revoked", async ({
  page,
  browser,
}) => {
  const folder = mkdtempSync(join(tmpdir(), "tidemark-link-"));
  const tokens = ["--tokens", join(folder, "tokens")];
  const make = ["token", "make", ...tokens, "--site", SITE, "--scope", "ingest,query"];
  const token = execFileSync(process.env["TIDEMARK_PROGRAM"] ?? "", make, { encoding: "utf8", stdio: "pipe" }).trim();
  const cluster = await TestCluster.single(...tokens, "--proxy-path", "/stats");
  let embedCode = "";
  const website = createServer((_, response) => response.setHeader("content-type", "text/html").end(embedCode));
  await new Promise<void>((resolve) => website.listen(0, "127.0.0.1", resolve));
  const { port } = website.address() as AddressInfo;
  const guest = await browser.newPage();
  cleanups.push(
    () => rmSync(folder, { recursive: true }),
    () => cluster.end(),
    () => website.close(),
    () => guest.close(),
  );
  const post = { method: "POST", headers: { authorization: `Bearer ${token}` }, body: JSON.stringify([ANN, BEN]) };
  expect((await fetch(cluster.url("/v1/events"), post)).ok).toBe(true);

  await useAssets(page);
  await page.goto(cluster.url(`/stats/?site=${SITE}&view=traffic&where.author=Ann`));
  await page.getByLabel("Token").fill(token);
  await page.getByRole("button", { name: "Sign in" }).click();
  const dialog = await openDialog(page);
  await expect(dialog.getByTestId("link-reach")).toContainText("that matches Author is Ann, for any period");
  await dialog.getByLabel("Name").fill("For <Ann>");
  await dialog.getByLabel("Websites that may show it").fill(`http://localhost:${port}`);
  await expectAccessible(page);
  await dialog.getByRole("button", { name: "Make link" }).click();
  const [link = "", start] = (await dialog.getByLabel("Link", { exact: true }).inputValue()).split("?");
  expect(start).toBe("view=traffic");
  expect(link).toContain(cluster.url("/stats/v1/shared/"));
  embedCode = await dialog.getByLabel("Embed code").inputValue();
  await expectAccessible(page);

  await useSharedAssets(guest);
  const refused: string[] = [];
  guest.on("response", (response) => {
    const message = response.headers()["grpc-message"];
    if (response.status() >= 400 || message) refused.push(`${response.url()} ${message}`);
  });
  for (const [view, shown] of Object.entries({
    now: "Harbour opens",
    traffic: "Harbour opens",
    "url&url=/ann": "Harbour opens",
    "url&url=/ann&where.city=Kiel": "This story against the usual",
    authors: "New stories",
    "traffic&range=today&versus=week": "Harbour opens",
    "traffic&panel.places=map": "Germany",
  })) {
    await guest.goto(`${link}?view=${view}`);
    await expect(guest.getByRole("main")).toContainText(shown);
    await expect(guest.getByRole("main")).not.toContainText(/Bridge closes|Loading …|Waiting for/);
    // The refusal of one query is no status of the response.
    await expect(guest.getByTestId(/^(error|gap|partial)$/), view).toHaveCount(0);
    await expect(guest.getByTestId("total-visit_duration_ms"), "an author has only parts of visits").toHaveCount(0);
  }
  await expect(guest.getByTestId("share")).toHaveCount(0);
  expect(refused).toEqual([]);

  const frame = guest.frameLocator("iframe");
  await guest.goto(`http://127.0.0.1:${port}/page`);
  await expect.poll(() => guest.frames()[1]?.url()).toContain("chrome-error:");
  await guest.goto(`http://localhost:${port}/page`);
  await expect(frame.getByRole("main")).toContainText("Harbour opens");
  expect(await guest.context().cookies()).toEqual([]);

  await dialog.getByRole("button", { name: "Revoke For <Ann>" }).click();
  await dialog.getByRole("button", { name: "Yes, revoke" }).click();
  await expect(dialog).toContainText("There are no shared links");
  await expect(frame.getByRole("heading", { name: "This link has ended" })).toBeVisible();
  await guest.goto(link);
  await expectAccessible(guest);
});

test("without tokens the dialog says that everything is open, and it names a wrong website", async ({ page }) => {
  const cluster = await TestCluster.single();
  cleanups.push(() => cluster.end());
  await cluster.send([ANN]);
  await useAssets(page);
  await page.goto(cluster.url(`/?site=${SITE}`));
  const dialog = await openDialog(page);
  await expect(dialog).toContainText("can also see everything else");
  await expect(dialog.getByTestId("link-reach")).toContainText(`all of ${SITE}`);
  await dialog.getByLabel("Name").fill("Board");
  await dialog.getByLabel("Websites that may show it").fill("*.com");
  await dialog.getByRole("button", { name: "Make link" }).click();
  await expect(dialog.getByRole("alert")).toContainText("is not a website");
  await page.keyboard.press("Escape");
  await expect(page.getByTestId("share")).toBeFocused();
});

test("an advertiser's link shows a saved view, on paper too, and only its website can call it", async ({
  page,
  browser,
}) => {
  const cluster = await TestCluster.single();
  let example = "";
  const website = createServer((_, response) => response.setHeader("content-type", "text/html").end(example));
  await new Promise<void>((resolve) => website.listen(0, "127.0.0.1", resolve));
  const { port } = website.address() as AddressInfo;
  const guest = await browser.newPage();
  cleanups.push(
    () => cluster.end(),
    () => website.close(),
    () => guest.close(),
  );
  const sponsored = (url: string, title: string, country = "DE") => ({
    site: SITE,
    url,
    dimensions: { tag: "acme", title, country },
  });
  const anvils = sponsored("/anvils", "Anvils <b>sell</b>");
  await cluster.send([ANN, BEN, anvils, sponsored("/abroad", "Abroad", "fr")]);

  await useAssets(page);
  await page.goto(cluster.url(`/?site=${SITE}&view=traffic&range=today&where.tag=acme&where.country!=FR`));
  await page.getByRole("button", { name: "Filter", exact: true }).click();
  await page.getByRole("button", { name: "Save these filters" }).click();
  await page.getByRole("dialog").getByLabel("Name").fill("Acme <Inc>");
  await expectAccessible(page);
  await page.getByRole("button", { name: "Save view" }).click();
  await expect(page.getByTestId("saved-views")).toContainText("Acme <Inc>");

  await page.goto(cluster.url(`/?site=${SITE}&view=traffic&range=today`));
  await expect(page.getByTestId("total-views")).toHaveText("4");
  await page.getByRole("button", { name: "Filter", exact: true }).click();
  await choose(page.getByTestId("saved-views"), "Acme <Inc>");
  await expect(page.getByTestId("chip")).toHaveCount(2);
  await expect(page.getByTestId("total-views")).toHaveText("1");
  const dialog = await openDialog(page);
  const reach = "Tag is acme, and Country is not France";
  await expect(dialog.getByTestId("link-reach")).toContainText(reach);
  await dialog.getByLabel("Name").fill("Acme");
  await dialog.getByLabel("Websites that may show it").fill(`http://localhost:${port}`);
  await dialog.getByRole("button", { name: "Make link" }).click();
  const link = await dialog.getByLabel("Link", { exact: true }).inputValue();
  await expect(dialog.getByRole("listitem")).toContainText(reach);
  await page.keyboard.press("Escape");
  await page.getByRole("button", { name: "Filter", exact: true }).click();
  await page.getByRole("button", { name: "Delete this saved view" }).click();
  await page.getByRole("button", { name: "Delete view" }).click();
  await expect(page.getByTestId("saved-views")).toHaveCount(0);

  await useSharedAssets(guest);
  await guest.goto(link);
  await expect(guest.getByTestId("total-views")).toHaveText("1");
  await expect(guest.getByTestId("shared-scope")).toHaveText(`${SITE} · ${reach}`);
  await expect(guest.getByRole("main")).toContainText("Anvils");
  await expect(guest.getByRole("main")).not.toContainText(/Harbour|Bridge|Abroad/);
  await guest.emulateMedia({ media: "print" });
  await guest.evaluate(() => dispatchEvent(new Event("beforeprint")));
  await expect(guest.getByTestId("report-head")).toContainText(new RegExp(`Traffic · ${SITE}.+${reach}As of`));
  await expect(guest.getByRole("navigation")).toBeHidden();
  await expect(guest.getByRole("group", { name: "Time range" })).toBeHidden();

  const [base = ""] = link.split("?");
  example = readFileSync(join(import.meta.dirname, "../../../../deploy/examples/page/index.html"), "utf8")
    .replace(/LINK = ".*"/, `LINK = "${base}"`)
    .replace(/SITE = ".*"/, `SITE = "${SITE}"`);
  const post = (credentials: RequestCredentials) =>
    guest.evaluate(
      ({ url, body, credentials }) =>
        fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body, credentials }).then(
          async (reply) => (await reply.json()).rows,
          () => "refused",
        ),
      { url: `${base}v1/query`, body: JSON.stringify({ site: SITE, measures: ["views"] }), credentials },
    );
  await guest.goto(`http://localhost:${port}/`);
  await expect(guest.getByRole("heading", { level: 1 })).toHaveText("1 views today");
  const rockets = sponsored("/rockets", "Rockets");
  await cluster.send([BEN, rockets, rockets]);
  await expect(guest.getByRole("heading", { level: 1 })).toHaveText("3 views today");
  await expect(guest.getByRole("listitem")).toHaveText(["Rockets: 2", "Anvils <b>sell</b>: 1"]);
  expect([await post("omit"), await post("include")]).toEqual([[[3]], "refused"]);
  await guest.goto(`http://127.0.0.1:${port}/`);
  await expect(guest.getByRole("status")).toContainText("Offline");
  expect(await post("omit")).toBe("refused");
});

test("a link to a campaign shows hours, and is refused nothing", async ({ page }) => {
  const cluster = await TestCluster.single();
  cleanups.push(() => cluster.end());
  await cluster.send([{ ...ANN, dimensions: { ...ANN.dimensions, campaign: "spring" } }, BEN]);
  const filters = [{ dimension: "campaign", in: ["spring"] }];
  const body = JSON.stringify({ name: "Agency", expires: "2100-01-01", filters });
  const { path } = await (await fetch(cluster.url(`/v1/shared-links?site=${SITE}`), { method: "POST", body })).json();
  await useSharedAssets(page);
  await page.goto(cluster.url(path));
  await page.getByTestId("hours-only").getByRole("link").click();
  await expect(page.getByRole("main")).toContainText("Harbour opens");
  await expect(page.getByRole("main")).not.toContainText(/Bridge closes|Loading …/);
  await expect(page.getByTestId(/^(error|gap|partial)$/)).toHaveCount(0);
  await page.goto(cluster.url(`${path}?view=url&url=/ann`));
  await expect(page.getByTestId("total-views")).toHaveText("1");
  await expect(page.getByRole("main")).not.toContainText(/This story against the usual|Loading …/);
  await expect(page.getByTestId(/^(error|gap|partial)$/)).toHaveCount(0);
});
