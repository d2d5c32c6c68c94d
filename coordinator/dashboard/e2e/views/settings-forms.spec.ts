// Sign-in and settings warn before a step that locks a person out, and say what has happened to a site or a session.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Browser, type Locator, type Page, devices, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { Process, SITE, freeAddress, until } from "../support/cluster";
import { useAssets } from "../support/dashboard";

let folder = "";
let home = "";
let server: Process;

/** The page is that of Olga, the only owner. Her site has a view on another host. */
test.beforeEach(async ({ page }) => {
  folder = mkdtempSync(join(tmpdir(), "tidemark-settings-"));
  const http = await freeAddress();
  home = `http://${http}/`;
  const places = ["--listen", "127.0.0.1:0", "--http", http, "--data", folder];
  server = await Process.start(["serve", ...places], "coordinator is listening");
  const secret = await until("the link is printed", async () => /#join=(\w+)/.exec(server.printed)?.[1]);
  await post(page, "session-by-link", { secret, name: "Olga" });
  await post(page, "v1/settings/sites", { site: SITE, timezone: "UTC" });
  const token = await (await post(page, "v1/settings/tokens", { site: SITE, name: "Shop server" })).json();
  const body = JSON.stringify({ site: SITE, url: "https://pay.example.net/checkout" });
  const event = { method: "POST", headers: { authorization: `Bearer ${token.secret}` }, body };
  await until("the event is accepted", async () => (await fetch(`${home}v1/events`, event)).ok);
  await useAssets(page);
});

test.afterEach(async () => {
  await server.kill();
  rmSync(folder, { recursive: true, force: true });
});

async function post(page: Page, path: string, data: object) {
  const headers = { "x-requested-with": "tidemark", origin: new URL(home).origin };
  return page.request.post(home + path, { data, headers, failOnStatusCode: true });
}

async function invite(owner: Page, role: string, sites = [SITE]): Promise<string> {
  return (await (await post(owner, "v1/settings/people", { name: "Vera", role, sites })).json()).secret;
}

async function signedIn(browser: Browser, secret: string): Promise<Page> {
  const page = await browser.newPage();
  await useAssets(page);
  await post(page, "session-by-link", { secret });
  return page;
}

function button(place: Page | Locator, name: string): Locator {
  return place.getByRole("button", { name, exact: true });
}

function row(page: Page, name: string): Locator {
  return page.getByTestId("setting").filter({ hasText: name });
}

async function openSettings(page: Page, section: string): Promise<void> {
  await page.goto(`${home}?site=${SITE}&view=settings`);
  await button(page, section).click();
}

test("the invitation of a colleague names both people, outlasts a reload, and can be left unused", async ({ page }) => {
  const link = `${home}#join=${await invite(page, "viewer")}`;
  await page.goto(link);
  await expect(page.getByRole("alert")).toContainText(/signed in as Olga.*link of Vera \(viewer\).*only owner/);
  await expectAccessible(page);
  await button(page, "Stay signed in").click();
  await page.getByTestId("account").click();
  await expect(page.getByText("Signed in as Olga")).toBeVisible();

  await page.goto("about:blank");
  await page.goto(link);
  await expect(page.getByTestId("join")).toBeVisible();
  await page.reload();
  await button(page, "Sign out and join").click();
  await page.getByTestId("account").click();
  await expect(page.getByText("Signed in as Vera")).toBeVisible();
});

test("signing out asks the only owner first, and no longer once another one has joined", async ({ page, browser }) => {
  const secret = await invite(page, "owner", ["*"]);
  await page.goto(home);
  await page.getByTestId("account").click();
  await button(page, "Sign out").click();
  await expect(page.getByRole("dialog")).toContainText("You are the only owner");
  await page.keyboard.press("Escape");
  await expect(page.getByTestId("account")).toBeFocused();
  await (await signedIn(browser, secret)).close();
  await page.getByTestId("account").click();
  await button(page, "Sign out").click();
  await expect(page.getByTestId("sign-in")).toBeVisible();
});

test("an open page says that its site was removed, and shows it again after the restore", async ({ page, browser }) => {
  const viewer = await signedIn(browser, await invite(page, "viewer"));
  await viewer.clock.install();
  await viewer.goto(`${home}?site=${SITE}&view=traffic`);
  await expect(viewer.getByTestId("total-views")).toHaveText("1");
  await post(page, "v1/settings/removals", { site: SITE, confirmation: SITE });
  await viewer.clock.fastForward(10_000);
  await expect(viewer.getByRole("main")).toContainText("This site was removed");
  await viewer.goto(`${home}?site=${SITE}&view=traffic`);
  await expect(viewer.getByRole("main")).toContainText("can restore it until");

  await page.goto(`${home}?site=${SITE}`);
  await page.getByRole("link", { name: "Open the settings" }).click();
  await button(row(page, SITE), "Restore").click();
  await button(page.getByRole("dialog"), "Restore").click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await viewer.clock.fastForward(10_000);
  await expect(viewer.getByTestId("total-views")).toHaveText("1");
  await viewer.close();
});

test("a role changes without a link, and a removed owner reads what to do", async ({ page, browser }) => {
  const vera = await signedIn(browser, await invite(page, "viewer"));
  await openSettings(page, "People");
  await button(row(page, "Vera"), "Change").click();
  await page.getByRole("radio", { name: "Owner" }).check();
  await button(page, "Save").click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
  await openSettings(vera, "Tokens");

  await button(row(page, "Vera"), "Remove").click();
  await button(page.getByRole("dialog"), "Remove").click();
  await expect(vera.getByRole("main")).toContainText("Your access has ended. If you still need it, ask an owner");
  await vera.close();
});

test("an owner names the parameter of the search, and Traffic lists its terms", async ({ page }) => {
  await openSettings(page, "Sites");
  await button(page, "Change").click();
  const parameter = page.getByLabel("Parameter of the site’s own search");
  await parameter.fill("/search?q=ferry");
  await button(page, "Save").click();
  await expect(page.locator("form.change-form")).toContainText("for /search?q=ferry, give q");
  await parameter.fill("?q=");
  await button(page, "Save").click();
  await expect(parameter).toBeHidden();

  await page.goto(`${home}?site=${SITE}&view=traffic`);
  await button(page, "Site search").click();
  const terms = page.getByRole("region", { name: "Site search" });
  await expect(terms).toContainText("No searches in this time range");
  const headers = { origin: `https://${SITE}`, "user-agent": devices["Desktop Chrome"].userAgent };
  const body = JSON.stringify({ site: SITE, events: [{ url: `https://${SITE}/search?q=Ferry+Times` }] });
  await until("a term is listed", async () => {
    await fetch(`${home}r/e`, { method: "POST", headers, body: body.replace("Times", `Times&n=${Date.now()}`) });
    return terms.getByText("ferry times").isVisible();
  });
  await expectAccessible(page);
});

test("an unknown host is questioned, and saved hosts keep their scheme and port", async ({ page }) => {
  await openSettings(page, "Sites");
  const hosts = page.getByLabel("Other hosts");
  await button(page, "Change").click();
  await hosts.fill("localhost:3000, http://pay.exmple.net:8080");
  await button(page, "Save").click();
  await expect(page.getByTestId("doubt")).toContainText("has the host “pay.exmple.net”");
  await button(page, "Use “http://pay.example.net:8080”").click();
  await button(page, "Save").click();
  for (const origin of ["http://localhost:3000", "http://pay.example.net:8080"])
    await expect(row(page, SITE)).toContainText(origin);

  await button(page, "Corrections").click();
  await button(page, "A host has moved").click();
  for (const label of ["Old host", "New host", "Reason"]) await page.getByLabel(label).fill("pay.example.ent");
  await button(page, "Save move").click();
  await expect(page.getByTestId("doubt")).toContainText("Use “pay.example.net”");
});

test("the focus stays in the list after Revoke, and a mail is not added twice", async ({ page }) => {
  await openSettings(page, "Tokens");
  await button(page, "Revoke").press("Enter");
  await button(page.getByRole("dialog"), "Revoke").press("Enter");
  await expect(page.getByRole("region", { name: "Tokens" })).toBeFocused();

  await post(page, "v1/settings/mails", { site: SITE, interval: "weekly", to: ["ann@example.com"] });
  await button(page, "Mails").click();
  await button(page, "Add a mail").click();
  await page.getByLabel("Send to").fill("ann@example.com");
  await button(page, "Add mail").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText(/^ann@example.com gets the weekly mail/);
});

test("a monthly mail names a saved view, and goes to each author", async ({ page }) => {
  await post(page, `v1/saved-views?site=${SITE}`, {
    name: "Sport",
    filters: [{ dimension: "section", in: ["Sport"] }],
  });
  await openSettings(page, "Mails");
  await button(page, "Add a mail").click();
  for (const name of ["Each author gets their own", "Sport", "Monthly"]) await page.getByLabel(name).check();
  await page.getByLabel("Authors").fill("ann@example.com");
  await button(page, "Add mail").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("“Authors” needs a name and an address");
  await page.getByLabel("Authors").fill("Nobody Yet <new@example.com>");
  await button(page, "Add mail").click();
  await expect(page.getByTestId("doubt")).toContainText("No author of the last 30 days matches “Nobody Yet”");
  await expectAccessible(page);
  await button(page, "Add mail anyway").click();
  await expect(page.getByTestId("setting").first()).toContainText(
    /Monthly to Nobody Yet <new@example.com>.*only Sport.*each gets their own numbers/,
  );
});

test("a receiver whom the mail server has refused is shown with its reply", async ({ page }) => {
  await post(page, "v1/settings/mails", { site: SITE, interval: "daily", to: ["ann@example.com"] });
  // A real mail would leave only at 8:00.
  const failures = [{ to: "ann@example.com", error: "550 no such user", isRetried: false }];
  await page.route(/v1.settings\?site/, async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({
      json: { ...json, records: json.records.map((record: object) => ({ ...record, failures })) },
    });
  });
  await openSettings(page, "Mails");
  await expect(page.getByRole("main")).toContainText("has not reached ann@example.com: 550 no such user");
});
