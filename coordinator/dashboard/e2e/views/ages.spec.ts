// Age and length of stories: Evergreen, the lists of Authors, and the filter by the day of publication.

import { expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { SITE, TestCluster } from "../support/cluster";
import { choose, useAssets } from "../support/dashboard";

const DAY_MS = 86_400_000;

test("stories are listed by their age and length, and filtered by their day", async ({ page }) => {
  const cluster = await TestCluster.single("--accept-late", "30d");
  try {
    const time = Date.now() - 2 * DAY_MS;
    const story = (url: string, daysOld: number, story_length: string, views: number) =>
      Array.from({ length: views }, (_, reader) => ({
        url,
        time,
        visitor: `${url} ${reader}`,
        dimensions: {
          title: `Story ${url}`,
          author: "Ann",
          story_length,
          published_at: new Date(time - daysOld * DAY_MS).toISOString(),
        },
        values: { engaged_ms: 30_000 },
      }));
    await cluster.send([
      ...story("/new", 0, "0-299", 30),
      ...story("/newer", 0, "1200+", 10),
      ...story("/month", 29, "0-299", 6),
      ...story("/old", 30, "1200+", 4),
      { url: "/", time },
      { url: "/thanks", time, kind: "subscribe", dimensions: { visit_story: "/old" } },
    ]);
    await fetch(cluster.url(`/v1/goals?site=${SITE}`), {
      method: "POST",
      body: '{"name": "Paid", "kind": "subscribe"}',
    });

    await useAssets(page);
    await page.goto(cluster.url(`/?site=${SITE}&view=authors&range=7d`));
    const rows = () =>
      page
        .getByTestId("author-row")
        .evaluateAll((all) => all.map((row) => [...row.children].map((cell) => cell.textContent).join("|")));
    await page.getByRole("button", { name: "Ages" }).click();
    await expect
      .poll(rows)
      .toEqual([
        "First day|2|2|40|20|40|20 min|30 s|0",
        "Days 8 to 30|1|0|6|6|6|3 min|30 s|0",
        "Older|1|0|4|4|4|2 min|30 s|1",
      ]);
    await expectAccessible(page);
    await page.getByRole("button", { name: "Lengths" }).click();
    await expect.poll(rows).toEqual(["0-299|2|1|36|18|36|18 min|30 s|0", "1200+|2|1|14|7|14|7 min|30 s|1"]);

    await page.goto(cluster.url(`/?site=${SITE}&view=traffic&range=7d`));
    await page.getByRole("button", { name: "Evergreen" }).click();
    await expect(page.getByTestId("url-row")).toHaveText([/Story \/old/]);
    await page.getByRole("button", { name: "Top pages" }).click();
    await page.getByRole("button", { name: "Filter", exact: true }).click();
    await choose(page.getByTestId("filter-dimension"), "Published");
    await expectAccessible(page);
    await page.getByRole("button", { name: "Apply" }).click();
    await expect(page.getByTestId("url-row")).toHaveText([/Story \/new/, /Story \/newer/]);
    await expect(page.getByTestId("total-views")).toHaveText("40");
  } finally {
    await cluster.end();
  }
});
