// Outages of nodes and coordinators, and recovery from them.

import { expect, test } from "@playwright/test";
import { Dashboard } from "../support/dashboard";
import { TestCluster } from "../support/cluster";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { SubscribeRequestSchema, UpdateSchema } from "../../src/gen/tidemark/v1/live_pb";

test("a partial answer says which node is missing", async ({ page }) => {
  const cluster = await TestCluster.of(2, 1);
  try {
    await cluster.send(Array.from({ length: 40 }, (_, n) => ({ url: `/${n}`, visitor: `${n}` })));
    const dashboard = await Dashboard.open(page, cluster);
    await expect(dashboard.rows()).not.toHaveCount(0);
    await expect(dashboard.partial()).toBeHidden();
    await cluster.kill("n1");
    await expect(dashboard.partial()).toContainText("n1");
    await expect(page.getByTestId("table-url").getByTestId("gap")).toContainText("missing");
    // The share is known only until n2 takes over the shards of n1.
    await expect(page.getByTestId("facts")).toContainText(/data (is|may be) missing/);
    await cluster.start("n1");
    await expect(dashboard.partial()).toBeHidden();
    await expect(page.getByTestId("facts")).toContainText("All data is included");
  } finally {
    await cluster.end();
  }
});

/** Returns the stream of a node that has just started: only the answers about its last minutes are partial. */
function afterRestart(request: Buffer): Buffer {
  // Five bytes of gRPC precede each message.
  const { subscriptions } = fromBinary(SubscribeRequestSchema, request.subarray(5));
  const frames = subscriptions.flatMap(({ query }, subscription) => {
    const complete = !query?.measures.some((measure) => ["reading", "active"].includes(measure));
    const value = { facts: { complete, shardsAsked: 1, shardsAnswered: 1 } };
    const message = toBinary(UpdateSchema, create(UpdateSchema, { subscription, kind: { case: "answer", value } }));
    return [Buffer.of(0, 0, 0, 0, message.length), message];
  });
  return Buffer.concat(frames);
}

test("if only the readers of this moment are partial, only their figure says so", async ({ page }) => {
  const cluster = await TestCluster.single();
  try {
    await cluster.send([{ url: "/a", visitor: "a" }]);
    await page.route(/Analytics\/Subscribe/, (route) =>
      route.fulfill({
        contentType: "application/grpc-web+proto",
        body: afterRestart(route.request().postDataBuffer() ?? Buffer.of()),
      }),
    );
    for (const view of ["traffic", "now", "board"] as const) {
      const dashboard = await Dashboard.open(page, cluster, "", view);
      await expect(page.getByTestId("readers-gap"), view).toHaveText("may be too low");
      await expect(dashboard.partial(), view).toHaveCount(0);
    }
  } finally {
    await cluster.end();
  }
});

test.describe("with two owners for each shard", () => {
  let cluster: TestCluster;
  test.beforeAll(async () => {
    cluster = await TestCluster.of(3, 2);
    await cluster.send([{ url: "/a", visitor: "a" }]);
  });
  test.afterAll(() => cluster.end());

  test("an outage of the coordinator is shown, and numbers continue afterwards without a reload", async ({ page }) => {
    const dashboard = await Dashboard.open(page, cluster);
    await expect(dashboard.viewsOf("/a")).toHaveText("1");
    await dashboard.mark();
    await cluster.kill("coordinator");
    await expect(dashboard.away()).toBeVisible();
    // The last numbers stay visible.
    await expect(dashboard.viewsOf("/a")).toHaveText("1");
    await cluster.start("coordinator");
    await expect(dashboard.away()).toBeHidden();
    await cluster.send([{ url: "/a", visitor: "b" }]);
    await expect(dashboard.viewsOf("/a")).toHaveText("2");
    await dashboard.expectMarked();
  });

  test("the Flow view shows the failure and recovery of a node within ten seconds", { tag: "@timed" }, async ({
    page,
  }) => {
    const within = { timeout: 10_000 };
    const dashboard = await Dashboard.open(page, cluster, "", "flow");
    const node = page.locator('.flow-node[data-node="n2"]');
    const arcs = page.locator(".flow-arc");
    await expect(node).toHaveAttribute("data-state", "active");
    await expect(page.locator(".flow-ring-state")).toContainText("all owners ready");
    expect(await arcs.count()).toBe(2 * 16);
    await expect(page.locator('.flow-arc[data-owner="n2"]')).not.toHaveCount(0);
    await dashboard.mark();

    await cluster.kill("n2");
    await expect(node).toHaveAttribute("data-state", "missing", within);
    // The remaining nodes own all of its shards.
    await expect(page.locator('.flow-arc[data-owner="n2"]')).toHaveCount(0, within);
    await expect(page.locator('[data-finding="node-missing"]')).toContainText("n2 failed", within);
    await expect(page.locator(".flow-ring-state")).toContainText("all owners ready", within);
    await expect(node, "its shards have a second owner").not.toContainText("no other node");
    expect(await arcs.count()).toBe(2 * 16);

    await cluster.start("n2");
    await expect(node).toHaveAttribute("data-state", "active", within);
    await expect(page.locator('.flow-arc[data-owner="n2"]')).not.toHaveCount(0, within);
    await expect(page.locator(".flow-ring-state")).toContainText("all owners ready", within);
    await dashboard.expectMarked();
  });

  test("each stage of Flow explains itself", async ({ page }) => {
    await Dashboard.open(page, cluster, "", "flow");
    const stages = page.locator(".flow-card");
    await expect(stages).toHaveCount(8);
    for (const stage of await stages.all()) {
      await stage.click();
      await expect(stage).toHaveAttribute("aria-pressed", "true");
      await expect(page.locator("#flow-stage p")).toHaveText(/\w+.*\./);
      await expect(stage).toContainText(/Fine|Questionable|On fire/);
    }
    const counted = page.locator('[data-stage="counted"] .flow-card-count');
    await expect(counted).toHaveText(/^\d+ events$/);
    const before = Number.parseInt((await counted.innerText()).replaceAll(",", ""), 10);
    await cluster.send(Array.from({ length: 50 }, (_, n) => ({ url: `/flow/${n}`, visitor: `${n}` })));
    await expect
      .poll(async () => Number.parseInt((await counted.innerText()).replaceAll(",", ""), 10), { timeout: 10_000 })
      .toBeGreaterThanOrEqual(before + 50);
  });
});
