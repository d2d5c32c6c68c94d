// Readers of weeks and months, their return, and visitors whose days are added up.

import { expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { TestCluster } from "../support/cluster";
import { choose, useAssets } from "../support/dashboard";

const SITE = "coast.example";
const WEEK_MS = 7 * 86_400_000;
/** 1970 began on a Thursday. */
const FIRST_MONDAY_MS = 4 * 86_400_000;

test("Traffic shows the readers of each week, and the share of each channel that returns", async ({ page }) => {
  const cluster = await TestCluster.single("--accept-late", "30d");
  try {
    const thisWeek = Date.now() - ((Date.now() - FIRST_MONDAY_MS) % WEEK_MS);
    const marks = (weeksAgo: number, firstWeeksAgo: number, channel: string, readers: number) =>
      Array.from({ length: readers }, (_, reader) => ({
        site: SITE,
        url: "/",
        time: thisWeek - weeksAgo * WEEK_MS,
        visitor: `${weeksAgo} ${firstWeeksAgo} ${channel} ${reader}`,
        dimensions: {
          reader_cohort: `${new Date(thisWeek - firstWeeksAgo * WEEK_MS).toISOString().slice(0, 10)} ${channel}`,
        },
        values: { daily_view: 1, weekly_reader: 1, monthly_reader: weeksAgo === 3 ? 1 : 0 },
      }));
    // Nobody came two weeks ago.
    const data = [
      marks(3, 3, "search", 30),
      marks(3, 3, "email", 10),
      marks(1, 3, "search", 3),
      marks(1, 3, "email", 5),
      marks(1, 1, "search", 20),
    ];
    await cluster.send(data.flat());

    await useAssets(page);
    await page.goto(cluster.url(`/?site=${SITE}&view=traffic&range=30d`));
    await expect(page.getByTestId("total-visitors")).toHaveText("68");
    await expect(page.getByLabel("Figures")).toContainText("68days added up");
    await expect(page.getByTestId("facts")).toContainText("The visitors of each day are added up");

    await page.getByRole("button", { name: "Returning readers" }).click();
    const weeks = page.getByTestId("weekly-readers").locator("tbody tr");
    await expect(weeks).toHaveCount(4);
    await expect(weeks.nth(0).getByRole("cell")).toHaveText(["40", "40", "0.0%", "20.0%", "0.0%"]);
    await expect(weeks.nth(2).getByRole("cell")).toHaveText(["28", "20", "0.0%", "", ""]);
    await expect(weeks.last()).toContainText("so far");
    await expect(page.getByTestId("monthly-readers").getByRole("cell").first()).toHaveText("40");
    await choose(page.getByTestId("first-channel"), "Email");
    await expect(weeks.nth(0).getByRole("cell")).toHaveText(["40", "10", "0.0%", "50.0%", "0.0%"]);
    await expectAccessible(page);

    await page.goto(`${page.url()}&where.url=/`);
    await expect(page.getByText("counted only without filters")).toBeVisible();
  } finally {
    await cluster.end();
  }
});
