// Sites without events, invalid sites, and refusals of the coordinator.

import { expect, test } from "@playwright/test";
import { Dashboard, offeredSites, useAssets } from "../support/dashboard";
import { SITE, TestCluster } from "../support/cluster";

/** The screen chooses the site. The single query finds its stories, and no view waits for it. */
const FIRST_CALLS = [
  ...["Describe", "Query", "Sites", "Subscribe"].map((call) => `v1.Analytics/${call}`),
  "v1.Screens/Ask",
];
const STORY = { url: "/", dimensions: { published_at: "2026-01-01" } };

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single();
  await cluster.send([{ url: "/a", visitor: "a" }]);
});
test.afterAll(() => cluster.end());

test("a site without events shows how to send the first one, and goes live", async ({ page }) => {
  const dashboard = await Dashboard.openSite(page, cluster, "other.example");
  await expect(dashboard.curl()).toContainText('"site":"other.example"');
  await expect(page.getByRole("heading", { level: 1 })).toContainText("other.example");
  await dashboard.mark();
  await cluster.send([{ site: "other.example", url: "/first", visitor: "a" }]);
  await expect(dashboard.viewsOf("/first")).toHaveText("1");
  await dashboard.expectMarked();
});

test("an address without a site gets the busiest one, and the sites of load tests are hidden", async ({ page }) => {
  await cluster.send([
    ...Array(3).fill({ site: "zoo.example", ...STORY }),
    ...Array(9).fill({ site: "site-0.r1.example", url: "/" }),
  ]);
  await useAssets(page);
  const calls: string[] = [];
  page.on("request", (request) => calls.push(...(/v1[./][\w/]+/.exec(request.url()) ?? [])));
  await page.goto(cluster.url("/?range=today"));
  await expect(page).toHaveURL(cluster.url("/?site=zoo.example&view=traffic&range=today"));
  await expect(offeredSites(page).filter({ hasText: /zoo|site-0/ })).toHaveText(["zoo.example"]);
  // The list of notes is polled.
  await expect.poll(() => calls.filter((call) => call !== "v1/notes").sort()).toEqual(FIRST_CALLS);
});

test("the busiest of more sites than a screen has queries waits for no request for its zone", async ({ page }) => {
  const many = await TestCluster.single("--site-timezone", "64.example=Asia/Tokyo");
  try {
    await many.send(Array.from({ length: 66 }, (_, n) => ({ site: `${Math.min(n, 64)}.example`, ...STORY })));
    await useAssets(page);
    const calls: string[] = [];
    page.on("request", (request) => calls.push(...(/v1\.[\w/]+/.exec(request.url()) ?? [])));
    await page.route(/Analytics\/Query/, () => undefined);
    await page.goto(many.url("/?view=now"));
    await expect(page).toHaveURL(/site=64\.example/);
    const clock = new Intl.DateTimeFormat("en-GB", { timeZone: "Asia/Tokyo", timeStyle: "short" });
    const minutes = [-60_000, 0, 60_000].map((ms) => clock.format(Date.now() + ms));
    await expect(page.getByTestId("standing")).toContainText(new RegExp(minutes.join("|")));
    await expect.poll(() => calls.sort()).toEqual(FIRST_CALLS);
  } finally {
    await many.end();
  }
});

test("a mistyped site leads to the similar one", async ({ page }) => {
  const dashboard = await Dashboard.openSite(page, cluster, "exampel.com");
  await page.getByTestId("similar").getByRole("link", { name: SITE }).click();
  await expect(dashboard.viewsOf("/a")).toHaveText("1");
});

test("an invalid site is an error", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster);
  await page.goto(cluster.url("/?site=no/site"));
  await expect(page.getByTestId("error")).toContainText("no/site");
  await expect(dashboard.curl()).toHaveCount(0);
});

test("a refusal of the coordinator is shown with its reason, and retried", async ({ page }) => {
  let refuses = true;
  const headers = {
    "content-type": "application/grpc-web+proto",
    "grpc-status": "8",
    "grpc-message": "too many questions are open",
  };
  await page.route(/Analytics\/Subscribe/, (route) =>
    refuses ? route.fulfill({ status: 200, headers, body: "" }) : route.continue(),
  );
  const dashboard = await Dashboard.open(page, cluster);
  await expect(dashboard.away()).toContainText("does not answer for now");
  await expect(dashboard.away()).toContainText("too many questions are open");
  refuses = false;
  await expect(dashboard.viewsOf("/a")).toHaveText("1");
  await expect(dashboard.away()).toBeHidden();
});

for (const [view, stream, notice] of [
  ["events", /Analytics\/FollowEvents/, "No connection to the server."],
  ["flow", /Analytics\/WatchFlow/, "No connection to the server."],
  ["check", /check\/follow/, "No connection to the server. Trying again"],
] as const) {
  test(`the view ${view} says that its stream is lost, and opens it again`, async ({ page }) => {
    let isAway = true;
    await page.route(stream, (route) => (isAway ? route.abort() : route.continue()));
    const dashboard = await Dashboard.open(page, cluster, "", view);
    await expect(page.getByText(notice)).toBeVisible();
    isAway = false;
    await dashboard.settled();
    await expect(page.getByText(notice)).toBeHidden();
  });
}
