// The homepage of `tidemark demo`, and the overlay on it.

import { expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { Process } from "../support/cluster";
import { useAssets } from "../support/dashboard";
import { LABELS, coveredTexts, openOverlay } from "../support/overlay";

const READY = "coordinator is listening";

let demo: Process;
test.afterAll(() => demo?.kill());

test("the overlay shows the clicks of the demo's readers on the demo's homepage", async ({ page: dashboard }) => {
  demo = await Process.start(
    ["demo", "--days", "0", "--rate", "1", "--log", "info", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"],
    READY,
  );
  await useAssets(dashboard);
  await dashboard.goto(`http://${demo.address(READY)}/?site=demo.example&view=links`);
  await expect(dashboard.getByTestId("link").nth(9)).toBeVisible();
  expect(await (await fetch(`http://${demo.address(READY)}/v1/goals?site=demo.example`)).text()).toContain("subscribe");
  await expect(dashboard.getByTestId("running-tests")).toContainText("A whale");
  await expectAccessible(dashboard);

  const page = await openOverlay(dashboard);
  const lead = page.getByRole("link", { name: "A whale swims into the old harbour" });
  await expect(lead).toHaveCount(2);
  await expect(page.locator(`${LABELS}[data-href$="old-harbour"]`).first()).toBeVisible();
  await expect(page.locator(LABELS).nth(9)).toBeAttached();
  await expect(
    page.locator(LABELS).filter({ hasText: "in all" }),
    "the places of the clicks are those of the page",
  ).toHaveCount(0);
  await expect(page.locator("#tidemark-overlay details"), "an open box would cover headlines").not.toHaveAttribute(
    "open",
  );
  for (const width of [1280, 800, 390]) {
    await page.setViewportSize({ width, height: 2_200 });
    await expect.poll(() => coveredTexts(page)).toEqual([]);
  }
  await expectAccessible(page);
  const [story] = await Promise.all([
    page.context().waitForEvent("page"),
    page.locator(`${LABELS}[data-href$="old-harbour"]`).first().click(),
  ]);
  await expect(story.getByTestId("tested-headline").locator("td:first-of-type")).toHaveText([
    /^[1-9]/,
    /^[1-9]/,
    /^[1-9]/,
  ]);
  await story.close();
  await lead.first().click();
  await expect(page.getByRole("heading", { level: 1 })).toContainText("A whale");

  await dashboard.setViewportSize({ width: 1280, height: 720 });
  await dashboard.keyboard.press("5");
  await expect(dashboard.getByTestId("board")).toContainText("on other pages");
  await expect(dashboard.getByTestId("board"), "a wall cannot scroll").toBeInViewport({ ratio: 1 });
});
