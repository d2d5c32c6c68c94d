// The Events view: single events as they arrive, their filters and their fields.

import { expect, test } from "@playwright/test";
import { Dashboard } from "../support/dashboard";
import { TestCluster } from "../support/cluster";

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single();
  await cluster.send([{ url: "/first", visitor: "ann" }]);
});
test.afterAll(() => cluster.end());

test("events appear as they arrive, and a click shows their fields", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "", "events");
  await dashboard.settled();
  const events = page.getByTestId("event");
  await expect(events).toHaveCount(1);
  await cluster.send([{ url: "/second", visitor: "ben", kind: "purchase" }]);
  await expect(events).toHaveCount(2);
  await expect(events.first()).toHaveAttribute("data-url", "/second");
  const newest = events.first().getByRole("button").first();
  await dashboard.tabTo(newest);
  await page.keyboard.press("Enter");
  await expect(newest).toHaveAttribute("aria-expanded", "true");
  await expect(events.first()).toContainText("counted, not committed yet");
});

test("filters select events by page, kind and visitor", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "", "events");
  await dashboard.settled();
  const events = page.getByTestId("event");
  await page.getByLabel("Visitor").fill("ann");
  await page.keyboard.press("Enter");
  await expect(events).toHaveCount(1);
  await expect(events.first()).toHaveAttribute("data-url", "/first");
  await page.getByLabel("Kind").fill("purchase");
  await page.keyboard.press("Enter");
  await expect(events).toHaveCount(0);
});

test("a filter can be typed while events arrive", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "", "events");
  await dashboard.settled();
  const field = page.getByLabel("Page", { exact: true });
  await field.pressSequentially("/fir");
  const before = await page.getByTestId("event").count();
  await cluster.send([{ url: "/third", visitor: "cleo" }]);
  await expect(page.getByTestId("event")).toHaveCount(before + 1);
  await field.pressSequentially("st");
  await expect(field).toHaveValue("/first");
  await page.keyboard.press("Enter");
  await expect(page.getByTestId("event")).toHaveCount(1);
});
