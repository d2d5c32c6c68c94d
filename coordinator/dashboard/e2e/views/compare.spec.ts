// The Compare view: an export of another product beside the numbers of the site.

import { expect, test } from "@playwright/test";
import { Dashboard } from "../support/dashboard";
import { TestCluster } from "../support/cluster";
import { AT_NOON, localDate } from "../support/noon";

const TODAY = localDate();

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await TestCluster.single(...AT_NOON);
  const time = new Date().toISOString();
  await cluster.send([
    { url: "/news", visitor: "ann", time },
    { url: "/news", visitor: "ben", time },
    { url: "/news", kind: "http_request", dimensions: { device: "bot" }, time },
  ]);
});
test.afterAll(() => cluster.end());

function file(text: string) {
  return { name: "pages.csv", mimeType: "text/csv", buffer: Buffer.from(text) };
}

test("an export shows the difference, its causes, and the lines that cannot be used", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "", "compare");
  await dashboard.settled();
  // Text of a file is never markup.
  const name = "/<img src=x onerror=alert(1)>";
  await page
    .getByLabel("Export")
    .setInputFiles(file(`date,page,views\n${TODAY},/news/,3\n${TODAY},"${name}",4\n${TODAY},/news,many\n`));
  await page.getByRole("button", { name: "Compare", exact: true }).click();
  await expect(page.getByTestId("comparison")).toContainText("Views here2");
  await expect(page.locator('[data-testid=cause][data-name="bots"]')).toContainText("−1");
  await expect(page.locator('[data-testid=compared-row][data-name="/news"]')).toContainText("−1 (−33.3%)");
  await expect(page.getByTestId("compare-view")).toContainText("Line 4: views:");
  await expect(page.getByTestId("compare-view").locator("img")).toHaveCount(0);
  await page.setViewportSize({ width: 390, height: 2_000 });
  await expect(page.getByTestId("compared-row").first()).toBeInViewport({ ratio: 1 });
});

test("a file without days needs them, and other files are refused with a remedy", async ({ page }) => {
  const dashboard = await Dashboard.open(page, cluster, "", "compare");
  await dashboard.settled();
  const start = page.getByRole("button", { name: "Compare", exact: true });
  await page.getByLabel("Export").setInputFiles(file("page,views\n/news,3\n"));
  await start.click();
  await expect(page.getByTestId("error")).toContainText("first and its last day");
  await page.getByLabel("First day").fill(TODAY);
  await page.getByLabel("Last day").fill(TODAY);
  await start.click();
  await expect(page.getByTestId("comparison")).toContainText("Views here2");
  await page.getByLabel("Export").setInputFiles(file("a,b\n1,2\n"));
  await start.click();
  await expect(page.getByTestId("error")).toContainText("date,page,views,visitors");
});
