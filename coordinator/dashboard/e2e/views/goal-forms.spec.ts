// Forms of goals and shared links question unknown names, and stay with their record. Orders can be found.

import { type Locator, type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { type Event, TestCluster } from "../support/cluster";
import { choose, useAssets } from "../support/dashboard";
import { AT_NOON, localDate } from "../support/noon";

let cluster: TestCluster;
let site = "";
let sites = 0;

test.beforeAll(async () => {
  cluster = await TestCluster.single(...AT_NOON);
});

test.afterAll(() => cluster.end());

/** Each test has a shop of its own, with the checkout on another host. */
test.beforeEach(async () => {
  site = `store${sites++}.example`;
  const dimensions = { author: "Ann Lee", visit_entry: "/cart", visit_source: "Google" };
  const way: [visitors: number, Event][] = [
    [4, { url: "/cart", dimensions }],
    [3, { url: `https://shop.${site}/checkout` }],
    [2, { url: `https://shop.${site}/thanks/17` }],
    [1, { url: "/cart", kind: "newsletter_signup" }],
  ];
  const start = Date.now() - 60_000;
  await cluster.send(
    way.flatMap(([length, event], step) =>
      Array.from({ length }, (_, n) => ({ ...event, site, visitor: `v${n}`, time: start + step * 1_000 })),
    ),
  );
});

function button(place: Page | Locator, name: string): Locator {
  return place.getByRole("button", { name, exact: true });
}

async function open(page: Page, view = "goals"): Promise<void> {
  await useAssets(page);
  await page.goto(cluster.url(`/?site=${site}&view=${view}&range=today`));
}

/** Acts as a colleague, and returns the goals. */
async function request(method: string, goal?: object, id?: string): Promise<{ id: string; name: string }[]> {
  const address = cluster.url(`/v1/goals?site=${site}${id ? `&id=${id}` : ""}`);
  return (await (await fetch(address, { method, body: goal ? JSON.stringify(goal) : null })).json()).goals;
}

test("a goal and its steps keep another host, and new steps show their numbers at once", async ({ page }) => {
  await open(page);
  await page.getByRole("searchbox").fill(`https://shop.${site}/thanks/*`);
  await page.getByRole("radio", { name: `https://shop.${site}/thanks/* 2 views` }).check();
  await button(page, "Save goal").click();
  await expect(page.getByTestId("total-conversions")).toHaveText("2");
  await button(page, "Add steps").click();
  await page.getByRole("combobox", { name: "Step 1" }).fill(`https://www.${site}/cart?utm_source=mail`);
  await button(page, "Save steps").click();
  await expect(page.getByTestId("funnel-step")).toHaveText([/^.cart4/, /^Thanks2/]);
  await button(page, "Edit steps").click();
  await page.getByRole("combobox", { name: "Step 2" }).fill(`shop.${site}/checkout`);
  await button(page, "Save steps").click();
  // The next regular update is ten seconds away.
  await expect(page.getByTestId("funnel-step")).toHaveText([/^.cart4/, /^https:..shop.*checkout3/, /^Thanks2/], {
    timeout: 5_000,
  });
});

test("text that is typed during the lookup of a name stays in the form", async ({ page }) => {
  await open(page);
  await page.getByRole("searchbox").fill("signup");
  await page.getByRole("radio", { name: "newsletter_signup" }).check();
  await button(page, "Save goal").click();
  await button(page, "Add steps").click();
  const step = page.getByRole("dialog").getByRole("combobox").first();
  await step.fill("/cart");
  let release = () => {};
  const typed = new Promise<void>((resolve) => (release = resolve));
  await page.route("**/tidemark.v1.*/*", (route) => typed.then(() => route.fallback()));
  await step.press("Enter");
  await expect(page.locator("form[aria-busy=true]")).toBeVisible();
  await step.fill("newsletter_signup");
  release();
  await expect(button(page, "Save steps")).toBeEnabled();
  await expect(step).toHaveValue("newsletter_signup");
});

test("a step, a goal and an author that match nothing are questioned, with the near spelling", async ({ page }) => {
  const doubts = page.getByTestId("doubt");
  await open(page);
  await page.getByRole("searchbox").fill("signup");
  await expect(page.getByRole("radio", { name: "newsletter_signup" })).toBeVisible();
  await page.getByRole("radio", { name: "signup event, as typed" }).check();
  await button(page, "Save goal").click();
  await expect(doubts).toContainText("No event of the last 30 days matches “signup”");
  expect(await request("GET")).toEqual([]);
  await button(page, "Save goal anyway").click();

  await button(page, "Add steps").click();
  const steps = page.getByRole("dialog").getByRole("combobox");
  for (const [at, text] of ["/cart/", "/checkout", "Newsletter-Signup"].entries()) await steps.nth(at).fill(text);
  await page.keyboard.press("Enter");
  const near = ["/cart", `https://shop.${site}/checkout`, "newsletter_signup"];
  await expect(doubts.getByRole("button")).toHaveText(near.map((name) => `Use “${name}”`));
  await expectAccessible(page);
  for (const name of near) await button(page, `Use “${name}”`).click();
  await expect(steps.nth(2)).toBeFocused();
  await button(page, "Save steps").click();
  await expect(page.getByTestId("funnel-step")).toHaveText([/^.cart4/, /checkout3/, /signup1/, /^Sign-ups0/]);

  await choose(page.getByTestId("share"), "Share with others");
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Name").fill("Ann");
  await button(dialog, "Make link").click();
  await expect(dialog.getByRole("listitem")).toContainText("Whole site");
  await button(dialog, "Revoke Ann").press("Enter");
  await expect(dialog.getByRole("listitem")).toContainText("cannot be restored");
  await page.keyboard.press("Enter");
  await expect(dialog.getByRole("region", { name: "Active links" })).toBeFocused();
});

test("a form keeps its text and its goal while a colleague adds and removes goals", async ({ page }) => {
  await page.clock.install();
  await open(page);
  await page.getByLabel("Name of the goal").fill("Half typed");
  await request("POST", { name: "Carts", url: "/cart" });
  const [carts, letters] = await request("POST", { name: "Letters", kind: "newsletter_signup" });
  await page.clock.fastForward(10_000);
  await expect(page.getByRole("heading", { name: "Add a goal" })).toBeVisible();
  await expect(page.getByLabel("Name of the goal")).toHaveValue("Half typed");
  await button(page, "Cancel").click();

  await button(page, "Add steps").click();
  await page.getByRole("combobox", { name: "Step 1" }).fill(`https://shop.${site}/checkout`);
  await request("DELETE", undefined, carts?.id);
  await page.clock.fastForward(10_000);
  await expect(page.locator(".goal-head")).not.toContainText("Carts");
  await button(page, "Save steps").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("The goal is gone");
  expect(await request("GET")).toEqual([letters]);
});

test("a goal gets another name but not that of a second one, and its removal asks first", async ({ page }) => {
  await request("POST", { name: "Carts", url: "/cart" });
  await request("POST", { name: "Letters", kind: "newsletter_signup", steps: [{ url: "/cart" }] });
  await open(page);
  await button(page, "Letters").click();
  await choose(page.getByTestId("goal-menu"), "Rename this goal");
  await page.getByRole("textbox", { name: "Name" }).fill("carts");
  await button(page, "Rename").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("Another goal has the name");
  await page.getByRole("textbox", { name: "Name" }).fill("Readers");
  await button(page, "Rename").click();
  await expect(page.getByTestId("funnel-step")).toHaveText([/^.cart4/, /^Readers1/]);

  await choose(page.getByTestId("goal-menu"), "Remove this goal");
  await expect(page.getByRole("dialog")).toContainText("disappears for all colleagues, with its steps.");
  expect(await request("GET")).toHaveLength(2);
  await button(page, "Remove goal").click();
  await expect(page.getByTestId("total-conversions")).toHaveText("4");
  await expect(page.getByTestId("goal-menu")).toBeFocused();
});

test("a refused step has its field as the subject", async ({ page }) => {
  await request("POST", { name: "Carts", url: "/cart" });
  await open(page);
  await button(page, "Add steps").click();
  await page.getByRole("combobox", { name: "Step 1" }).fill("long ".repeat(60));
  await button(page, "Save steps").click();
  await button(page, "Save steps anyway").click();
  await expect(page.getByRole("dialog")).toContainText("“Step 1” is not a kind: give one line");
});

test("a phone shows the revenue of each row, in several currencies", async ({ page }) => {
  const sale = (kind: string, currency: string, revenue_cents: number) => ({
    site,
    url: "/cart",
    kind,
    visitor: "v0",
    values: { revenue_cents },
    dimensions: { currency, visit_entry: "/cart", visit_source: "Google" },
  });
  await cluster.send([sale("purchase", "USD", 123_450), sale("purchase", "EUR", 500), sale("refund", "GBP", 1_000)]);
  await request("POST", { name: "Orders", kind: "purchase" });
  await page.setViewportSize({ width: 320, height: 700 });
  await open(page);
  const revenue = page.getByTestId("goal-visit_source").getByRole("cell", { name: "€" });
  await expect(revenue).toHaveText("€5.00 − £10.00 + $1,234.50");
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(320);
});

test("the 501st order of a day is listed, and an order is found by its id", async ({ page }) => {
  const order = (n: number) => ({ site, url: `/order/${n}`, kind: "purchase", id: `no-${n}`, time: Date.now() - n });
  await cluster.send(Array.from({ length: 501 }, (_, n) => order(n + 1)));
  await open(page, "events");
  const events = page.getByTestId("event");
  await page.getByLabel("Kind").fill("purchase");
  await page.getByLabel("Kind").blur();
  await page.getByLabel("Earlier day").fill(localDate());
  await expect(events).toHaveCount(500);
  await button(page, "Show older events").click();
  await expect(events).toHaveCount(501);
  await expect(button(page, "Show older events")).toHaveCount(0);
  await page.getByLabel("Earlier day").fill("");
  await page.getByLabel("Id of an order").fill("no-317");
  await page.getByLabel("Id of an order").press("Enter");
  await expect(events).toHaveText([/order.317/]);
});
