// The System view, with a real edge.

import { expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { SITE, TIMEOUT_MS, TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single("--shards", "8");
});
test.afterAll(() => cluster?.end());

test("an edge shows its last event and its refusals, and is a finding while it is dead", async ({ page }) => {
  const edge = await cluster.startEdge();
  await useAssets(page);
  await page.goto(cluster.url("/?view=flow"));
  const card = page.getByRole("list", { name: "Edges" }).getByRole("listitem");
  await expect(card).toContainText(edge);
  await expect(card).toContainText("Last eventnone since its start");

  const events = [{ url: "/" }, { url: "/", values: { bytes: -1 } }];
  for (const site of [SITE, "unknown.example"]) {
    await fetch(`http://${edge}/v1/collect`, { method: "POST", body: JSON.stringify({ site, events }) });
  }
  await expect(card).toContainText(/Last event\d+ s ago/);
  await expect(card).toContainText("Spoolempty");
  await expect(card).toContainText("Rejected events1 negative_value");
  await expect(card).toContainText("Refused requests1 unknown_site");
  await expect(page.locator("[data-stage=rejected]")).toContainText(/1\s*events/);

  await cluster.kill("edge");
  const finding = page.locator("[data-finding=edge-silent]");
  await expect(finding).toContainText(`The edge at ${edge} has been silent`, { timeout: TIMEOUT_MS });
  await expect(card).toHaveAttribute("data-state", "silent");
  await expect(page.locator("[data-stage=received]")).toContainText("On fire");
  await expectAccessible(page);

  await cluster.startEdge();
  await expect(card).toHaveAttribute("data-state", "running");
  await expect(finding).toHaveCount(0);
});
