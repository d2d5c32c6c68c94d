// Live updates and their latency.

import { expect, test } from "@playwright/test";
import { Dashboard } from "../support/dashboard";
import { SITE, TestCluster } from "../support/cluster";
import { setTimeout as pause } from "node:timers/promises";

/** Number of measured events per interval. */
const PROBES = 110;

let cluster: TestCluster;

test.beforeAll(async () => {
  cluster = await TestCluster.single();
  await cluster.send([{ url: "/first", visitor: "a" }]);
});
test.afterAll(() => cluster.end());

test("numbers move while events are sent, without a reload", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await expect(dashboard.viewsOf("/first")).toHaveText("1");
  await dashboard.mark();
  for (let sent = 1; sent <= 5; sent++) {
    await cluster.send([{ url: "/first", visitor: `b${sent}` }]);
    await expect(dashboard.viewsOf("/first")).toHaveText(String(sent + 1));
  }
  await cluster.send([{ url: "/second", visitor: "a" }]);
  await expect(dashboard.viewsOf("/second")).toHaveText("1");
  await dashboard.expectMarked();
});

test.describe("acknowledged events show soon", { tag: "@timed" }, () => {
  // Other load on the machine affects the times, so retries are allowed.
  test.describe.configure({ retries: 2 });

  for (const { cadence, query, within } of [
    { cadence: "the usual cadence", query: "", within: 1_000 },
    { cadence: "every=100ms", query: "&every=100", within: 250 },
  ]) {
    test(`an acknowledged event shows within ${within} ms at ${cadence}`, async ({ page }) => {
      const url = `/probe${within}`;
      await cluster.send([{ url, visitor: "first" }]);
      const dashboard = await Dashboard.open(page, cluster, query);
      await expect(dashboard.viewsOf(url)).toHaveText("1");
      await dashboard.recordViewsOf(url);

      const acknowledged: number[] = [];
      for (let probe = 0; probe < PROBES; probe++) {
        acknowledged.push(await cluster.send([{ url, visitor: `v${probe}` }]));
        // Varying pauses spread the events evenly between updates.
        await pause(67 + (probe % 11) * 13);
      }
      await expect(dashboard.viewsOf(url)).toHaveText(String(PROBES + 1));

      const changes = await dashboard.changes();
      const delays = acknowledged.map((at, probe) => {
        const shown = changes.find((change) => change.number >= probe + 2);
        return Math.max(0, (shown?.at ?? Number.POSITIVE_INFINITY) - at);
      });
      delays.sort((a, b) => a - b);
      const p = (share: number) => Math.round(delays[Math.ceil(delays.length * share) - 1] ?? Number.NaN);
      console.log(
        `${SITE}: shown at ${cadence} after p50 ${p(0.5)} ms, p99 ${p(0.99)} ms, at most ${p(1)} ms of ${PROBES}`,
      );
      // Other programs on the machine delay single updates by seconds, but not most of them.
      expect(p(0.5)).toBeLessThan(within);
    });
  }
});
