// An owner runs Tidemark from an empty folder, without a restart or an edited file.

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { type Locator, type Page, devices, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { fullBrowser } from "../support/browser";
import { Process, freeAddress, until } from "../support/cluster";
import { offeredSites, useAssets } from "../support/dashboard";
import { MailServer } from "../support/mail-server";
import { NOON_ZONE, localDate } from "../support/noon";

/** The browser maps the shop to this port, because a port in an address would be part of the page's name. */
const WEBSITE = new URL(`http://${await freeAddress()}`);

// A headless browser would count as a bot.
test.use({
  launchOptions: fullBrowser(`--host-resolver-rules=MAP *.localhost ${WEBSITE.host}`),
  userAgent: devices["Desktop Chrome"].userAgent,
});

const SHOP = "shop.localhost";
const BLOG = "blog.localhost";

const website = createServer();
let folder = "";
let server: Process;
let mailServer: MailServer;

test.beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "tidemark-owner-"));
  mailServer = new MailServer();
  const http = await freeAddress();
  const mails = ["--mail-server", await mailServer.start(), "--mail-from", "stats@example.com"];
  server = await Process.start(
    ["serve", "--listen", "127.0.0.1:0", "--http", http, "--data", folder, "--public-url", `http://${http}/`, ...mails],
    "coordinator is listening",
  );
  await new Promise<void>((resolve) => website.listen(Number(WEBSITE.port), WEBSITE.hostname, resolve));
});

test.afterEach(async () => {
  website.removeAllListeners("request").close().closeAllConnections();
  await server.kill();
  mailServer.end();
  rmSync(folder, { recursive: true, force: true });
});

function button(place: Page | Locator, name: string): Locator {
  return place.getByRole("button", { name, exact: true });
}

function row(page: Page, name: string): Locator {
  return page.getByTestId("setting").filter({ hasText: name });
}

async function openView(page: Page, name: string): Promise<void> {
  if (["Settings", "Events"].includes(name)) await page.getByTestId("tools").click();
  await page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
}

async function openSettings(page: Page, section: string): Promise<void> {
  await openView(page, "Settings");
  await button(page, section).click();
}

/** Fills in the open form, sends it, and waits until it is gone. */
async function submit(page: Page, action: string, fields: Record<string, string> = {}): Promise<void> {
  const form = page.locator("form.change-form");
  for (const [label, text] of Object.entries(fields))
    await form
      .getByRole("textbox", { name: label })
      .or(form.getByRole("combobox", { name: label }))
      .fill(text);
  await button(form, action).click();
  await expect(form).toHaveText([]);
}

async function accept(page: Page, link: string, name = "", email = ""): Promise<void> {
  await useAssets(page);
  await page.goto(link);
  await page.getByLabel("Your name").fill(name);
  await page.getByLabel("Your e-mail address").fill(email);
  expect(page.url()).not.toContain("join");
  await button(page, "Join").click();
}

function printedLink(): Promise<string> {
  return until("the link is printed", async () => /http\S+#join=\w+/.exec(server.printed)?.[0]);
}

/** Joins as the first owner, and adds the shop. */
async function setUpShop(page: Page): Promise<void> {
  await accept(page, await printedLink(), "Olga");
  await submit(page, "Add site", { "Name of the site": SHOP, "Time zone": NOON_ZONE });
}

/** Makes a token in the open Settings view, and returns it. */
async function makeToken(page: Page, name: string): Promise<string> {
  await button(page, "Tokens").click();
  await button(page, "Make a token").click();
  await submit(page, "Make token", { Name: name });
  const token = await page.getByRole("textbox", { name: "Token" }).inputValue();
  await button(page, "Done").click();
  return token;
}

test("an owner puts the most read pages of a section on the site, and revokes the list", async ({ page }) => {
  const headline = "<b>Mugs</b> & cups";
  const section = 'Tea, "hot"';
  await setUpShop(page);
  await openView(page, "Settings");
  const headers = { authorization: `Bearer ${await makeToken(page, "Shop server")}` };
  const views = (url: string, dimensions: object) =>
    Array.from({ length: 10 }, (_, reader) => ({ site: SHOP, url, visitor: `reader ${reader}`, dimensions }));
  const data = [...views("/mugs", { title: headline, section }), ...views("/pans", { title: "Pans", section: "Tea" })];
  await expect(await page.request.post(new URL("v1/events", page.url()).href, { headers, data })).toBeOK();

  await button(page, "Make a most read list").click();
  await expectAccessible(page);
  await page.getByLabel("Name").fill("Sidebar");
  await page.getByLabel("Feed").fill("other.example/feed.xml");
  await button(page, "Make list").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText(`is not on ${SHOP}`);
  await submit(page, "Make list", { Feed: "", Section: section });
  const html = `<!doctype html>${await page.getByRole("textbox", { name: "Code for your page" }).inputValue()}`;
  const address = await page.getByRole("textbox", { name: "Address" }).inputValue();
  await button(page, "Done").click();
  await expect(row(page, "Sidebar")).toContainText("top 5 of the last hour");

  website.on("request", (_, response) => response.setHeader("content-type", "text/html").end(html));
  const reader = await page.context().newPage();
  await reader.goto(`http://${SHOP}/`);
  await expect(reader.getByRole("link")).toHaveText([headline]);
  await expect(reader.getByRole("link")).toHaveAttribute("href", `https://${SHOP}/mugs`);

  await button(row(page, "Sidebar"), "Revoke").click();
  await submit(page, "Revoke");
  expect((await page.request.get(address)).status()).toBe(401);
});

test("an owner sets up two sites, invites a viewer, and corrects the past", async ({ page, browser }) => {
  const ownerLink = await printedLink();
  const viewer = await browser.newPage();

  await test.step("add two sites", async () => {
    await accept(page, ownerLink, "Olga");
    await submit(page, "Add site", { "Name of the site": BLOG, "Time zone": "Asia/Tokyo" });
    await openSettings(page, "Sites");
    await button(page, "Add a site").click();
    await submit(page, "Add site", { "Name of the site": SHOP, "Time zone": NOON_ZONE });
    await expect(offeredSites(page)).toHaveText([BLOG, SHOP, "All sites"]);
  });

  await test.step("count views", async () => {
    await expect(page.getByTestId("tracker-line")).toContainText(SHOP);
    const html = `<!doctype html>${await page.getByTestId("tracker-line").innerText()}<p>Text`;
    website.on("request", (_, response) => response.setHeader("content-type", "text/html").end(html));
    const reader = await page.context().newPage();
    for (const path of ["/mug", "/cup"]) {
      await reader.goto(`http://${SHOP}${path}`);
      await expect(page.locator(`[data-url="${path}"]`)).toBeVisible();
    }
    await reader.close();
  });

  await test.step("invite a viewer", async () => {
    await openSettings(page, "People");
    await button(page, "Invite a person").click();
    await expectAccessible(page);
    await submit(page, "Make link", { Name: "Vera" });
    const link = await page.getByRole("textbox", { name: "Link" }).inputValue();
    await button(page, "Done").click();
    await accept(viewer, ownerLink);
    await expect(viewer.getByRole("alert")).toContainText("has expired or was used");
    await viewer.goto("about:blank");
    await accept(viewer, link);
    await expect(offeredSites(viewer)).toHaveText([SHOP]);
  });

  await test.step("send two orders with a token, and set a goal", async () => {
    await button(page, "Tokens").click();
    await button(page, "Make a token").click();
    await submit(page, "Make token", { Name: "Shop server" });
    const env = { ...process.env, TIDEMARK_TOKEN: await page.getByRole("textbox", { name: "Token" }).inputValue() };
    const order = await page.getByTestId("order-line").innerText();
    const testOrder = order.replace("order-1017", "test").replace(":990", ":99900");
    await promisify(execFile)("sh", ["-c", `${order} --fail && ${testOrder} --fail`], { env });
    await button(page, "Done").click();
    await openView(page, "Goals");
    await page.getByRole("radio", { name: "purchase" }).check();
    await button(page, "Save goal").click();
    await expect(page.getByTestId("total-conversions")).toHaveText("2");
    await openView(viewer, "Goals");
    await expect(viewer.getByTestId("total-conversions")).toHaveText("2");
  });

  await test.step("hide the test order, and undo that", async () => {
    await openView(page, "Events");
    await page.getByLabel("Earlier day").fill(localDate());
    await page.locator('[data-kind="purchase"]').first().click();
    await expect(page.locator(".event-details")).toContainText("99900");
    await button(page, "Leave this out").click();
    await expect(page.getByTestId("preview")).toHaveText("This hides 1 event and €999.00 of revenue.");
    await submit(page, "Leave out", { Reason: "Test order" });
    await expect(viewer.getByTestId("total-conversions")).toHaveText("1");
    await expect(viewer.getByTestId("corrected")).toContainText("Test order");

    await openSettings(page, "Corrections");
    await expect(row(page, "Test order")).toContainText("by Olga");
    await button(row(page, "Test order"), "Undo").click();
    await submit(page, "Undo");
    await expect(viewer.getByTestId("total-conversions")).toHaveText("2");
    await expect(viewer.getByTestId("corrected")).toHaveCount(0);
  });

  await test.step("move a page", async () => {
    await openView(page, "Traffic");
    await page.locator('[data-url="/mug"]').getByTestId("url-link").click();
    await button(page, "This page has moved").click();
    await submit(page, "Save move", { "New address": "/cup", Reason: "New name" });
    await expect(page.getByTestId("url-view")).toHaveAttribute("data-url", "/cup");
    await expect(page.getByTestId("total-views")).toHaveText("2");
  });

  await test.step("import history", async () => {
    await openSettings(page, "Imports");
    const lines = [
      "date,page,views",
      `${localDate(3)},/mug,90`,
      `${localDate(2)},/plate,1200`,
      `${localDate()},/cup,7`,
    ];
    await button(page, "Import a file").click();
    await page
      .getByLabel("Export")
      .setInputFiles({ name: "pages.csv", mimeType: "text/csv", buffer: Buffer.from(lines.join("\n")) });
    await submit(page, "Import");
    await row(page, "1,290 views").getByRole("link").click();
    await expect(page.getByTestId("total-views")).toHaveText("1,290");
    await button(page, "30 days").click();
    await expect(page.getByTestId("total-views")).toHaveText("1,292");
    await expect(page.getByTestId("url-row").getByTestId("views")).toHaveText(["1,200", "92"]);
    await expect(page.locator(".chart-legend")).toContainText("Imported");
  });

  await test.step("the viewer changes nothing, and is signed out on removal", async () => {
    await expect(viewer.getByText(/Add goal|Remove this goal|Share with others/)).toHaveCount(0);
    await openSettings(viewer, "Corrections");
    await expect(row(viewer, "New name")).toBeVisible();
    await expect(viewer.getByTestId("settings-view").getByRole("button")).toHaveText(["Sites", "Corrections"]);
    await openView(viewer, "Traffic");
    await expect(viewer.getByTestId("total-views")).toHaveText("2");
    await expect(viewer.getByText(/Add note|Leave this out/)).toHaveCount(0);
    const status = await viewer.evaluate(async (site) => {
      const body = JSON.stringify({ name: "Cups", url: "/cup" });
      return (await fetch(`v1/goals?site=${site}`, { method: "POST", body })).status;
    }, SHOP);
    expect(status).toBe(403);

    await openSettings(page, "People");
    await button(row(page, "Vera"), "Remove").click();
    await submit(page, "Remove");
    await expect(viewer.getByTestId("sign-in")).toBeVisible();
    await viewer.close();
  });

  await test.step("remove a site, and restore it", async () => {
    await button(page, "Sites").click();
    await button(row(page, SHOP), "Remove").click();
    await expect(button(page, "Remove site")).toBeDisabled();
    await submit(page, "Remove site", { "to confirm": SHOP });
    await expect(offeredSites(page)).toHaveText([BLOG]);
    await expectAccessible(page);
    await button(row(page, SHOP), "Restore").click();
    await submit(page, "Restore");
    await expect(offeredSites(page)).toHaveText([BLOG, SHOP, "All sites"]);
  });
});

test("a person adds a browser, comes back by mail, and is removed with what she has made", async ({
  page,
  browser,
}) => {
  const laptop = await browser.newPage();
  const phone = await browser.newPage({ viewport: { width: 390, height: 800 } });
  await setUpShop(page);

  await test.step("join with an address", async () => {
    await openSettings(page, "People");
    await button(page, "Invite a person").click();
    await page.getByRole("radio", { name: "Owner" }).check();
    await submit(page, "Make link", { Name: "Ann" });
    const link = await page.getByRole("textbox", { name: "Link" }).inputValue();
    await button(page, "Done").click();
    await accept(laptop, link, "", "ann");
    await expect(laptop.getByRole("alert")).toContainText("not an e-mail address");
    await laptop.getByLabel("Your e-mail address").fill("old@example.com");
    await button(laptop, "Join").click();
  });

  await test.step("change the address, and add a browser", async () => {
    await laptop.getByTestId("account").click();
    await button(laptop, "Browsers and e-mail …").click();
    const address = laptop.getByLabel("Your e-mail address");
    await expect(address).toHaveValue("old@example.com");
    for (const [email, outcome] of [
      ["ann", "is not an address"],
      ["", "Your address is deleted."],
      ["ann@example.com", "Your address is saved."],
    ] as const) {
      await address.fill(email);
      await button(laptop, "Save address").click();
      await expect(laptop.getByRole("dialog")).toContainText(outcome);
    }
    await button(laptop, "Make link").click();
    const link = await laptop.getByRole("textbox", { name: "Link", exact: true }).inputValue();
    await expectAccessible(laptop);
    await button(laptop, "Close").click();
    await accept(phone, link);
    await phone.getByTestId("account").click();
    await expect(phone.getByText("Signed in as Ann")).toBeVisible();
  });

  await test.step("sign out, and come back by mail", async () => {
    await button(phone, "Sign out").click();
    for (const email of ["stranger@example.com", "ann@example.com"]) {
      await phone.getByLabel("Your e-mail address").fill(email);
      await button(phone, "Send me a link").click();
      await expect(phone.getByRole("status")).toContainText("If this address belongs to a person here");
    }
    await expectAccessible(phone);
    const link = await until("the mail arrives", async () => /http\S+#join=\w+/.exec(mailServer.mails.join())?.[0]);
    await phone.goto("about:blank");
    await accept(phone, link);
    await expect(phone.getByTestId("account")).toBeVisible();
    expect(mailServer.mails).toEqual([expect.stringContaining("To: ann@example.com")]);
  });

  await test.step("remove the person, and keep one of her tokens", async () => {
    await openSettings(laptop, "Mails");
    await button(laptop, "Add a mail").click();
    await submit(laptop, "Add mail", { "Send to": "ann@example.com, ben@example.com" });
    for (const name of ["Shop server", "<b>Trial</b>"]) await makeToken(laptop, name);

    await button(row(page, "Ann"), "Remove").click();
    await expect(page.getByRole("dialog").getByRole("checkbox")).toHaveCount(3);
    await expect(page.getByRole("dialog")).toContainText("taken out of 1 mail.");
    await expect(page.getByRole("dialog")).toContainText("<b>Trial</b>");
    await page.getByLabel("Keep the token “Shop server”").check();
    await expectAccessible(page);
    await submit(page, "Remove");
    await expect(laptop.getByTestId("sign-in")).toBeVisible();

    await button(page, "Tokens").click();
    await expect(row(page, "Trial")).toContainText("Suspended");
    await expect(row(page, "Shop server")).toContainText("by Olga");
    await expect(row(page, "Shop server")).not.toContainText("Suspended");
    await button(page, "Mails").click();
    await button(row(page, "Weekly to ben@example.com"), "Resume").click();
    await expect(page.getByRole("dialog")).toContainText("its author was removed");
    await submit(page, "Resume");
    await expect(row(page, "Weekly to ben@example.com")).toContainText("by Olga");
  });
  await laptop.close();
  await phone.close();
});

test("an owner undoes one access log, moves a folder, and leaves a flood out from now on", async ({ page }) => {
  await setUpShop(page);
  await openView(page, "Settings");
  const token = await makeToken(page, "Logs");
  const dashboard = new URL(page.url()).origin;
  const views = page.getByTestId("total-views");

  async function importLog(name: string, ...paths: string[]): Promise<void> {
    const [, day, month, year, time] = new Date().toUTCString().split(" ");
    const agent = devices["Desktop Chrome"].userAgent;
    const lines = paths.map(
      (path) => `192.0.2.1 - - [${day}/${month}/${year}:${time} +0000] "GET ${path} HTTP/1.1" 200 99 "-" "${agent}"\n`,
    );
    writeFileSync(join(folder, name), lines.join(""));
    const target = ["--site", SHOP, "--node", server.address("the node serves"), "--state", join(folder, "state")];
    await promisify(execFile)(process.env["TIDEMARK_PROGRAM"] ?? "", ["import", join(folder, name), ...target], {
      env: { ...process.env, TIDEMARK_TOKEN: token },
    });
  }

  await test.step("leave out one of two logs", async () => {
    await importLog("right.log", "/blog/a", "/flood");
    await importLog("wrong.log", "/flood", "/blog/a", "/blog/a");
    await button(page, "Imports").click();
    await expect(row(page, "right.log")).toContainText(`${localDate()} · 2 events`);
    await button(row(page, "wrong.log"), "Leave this out").click();
    await expect(page.getByTestId("preview")).toHaveText("This hides 3 events.");
    await submit(page, "Leave out", { Reason: "Wrong log" });
    await expect(row(page, "wrong.log")).toHaveCount(0);
  });

  await test.step("move a folder", async () => {
    await button(page, "Corrections").click();
    await expect(row(page, "Wrong log")).toContainText("Access log is wrong.log");
    await button(page, "A page has moved").click();
    await expect(page.getByRole("dialog")).toContainText("/blog/* to /news/*");
    await submit(page, "Save move", { "Old address": "/blog/*", "New address": "/news/*", Reason: "Relaunch" });
    await openView(page, "Traffic");
    await expect(views).toHaveText("2");
    await expect(page.locator('[data-url="/news/a"]')).toBeVisible();
  });

  await test.step("leave out later events, too", async () => {
    const ongoing = page.getByLabel("Also leave out all later events that match");
    await button(page, "Leave this out").click();
    await expect(page.getByTestId("preview")).toHaveText("This hides 2 events.");
    await expect(ongoing).toHaveCount(0);
    await button(page, "Cancel").click();
    await page.locator('[data-url="/flood"]').getByTestId("url-link").click();
    await expect(page.getByTestId("url-view")).toBeVisible();
    await button(page, "Leave this out").click();
    await ongoing.check();
    await expect(page.getByTestId("preview")).toHaveText("This hides 1 event.");
    await expectAccessible(page);
    await submit(page, "Leave out", { Reason: "Flood" });
    await importLog("later.log", "/flood", "/flood", "/news/b");
    await page.goto(`${dashboard}/?site=${SHOP}&view=traffic`);
    await expect(page.locator('[data-url="/news/b"]')).toBeVisible();
    await expect(views).toHaveText("2");
    await openSettings(page, "Corrections");
    await expect(row(page, "Flood").first()).toContainText(/Some events since .* also later events/);
    await expect(page.getByTestId("settings-view")).not.toContainText(/2099|2100/);
  });
});
