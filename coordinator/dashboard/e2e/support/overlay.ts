// The overlay in browser tests: opening it, and the geometry of its labels.

import { fileURLToPath } from "node:url";
import type { Page } from "@playwright/test";

const SOURCE = fileURLToPath(new URL("../../../../edge/tracker/overlay.js", import.meta.url));

export const LABELS = "#tidemark-overlay [data-place]";

export async function openOverlay(dashboard: Page): Promise<Page> {
  // Tests of a dashboard that is not built into the program use the overlay of the same sources.
  if (process.env["TIDEMARK_E2E_ASSETS"])
    await dashboard.context().route("**/overlay.js", (route) => route.fulfill({ path: SOURCE }));
  const [page] = await Promise.all([
    dashboard.waitForEvent("popup"),
    dashboard.getByRole("button", { name: "Open overlay" }).click(),
  ]);
  return page;
}

/** Returns the texts of links, headings and labels that a label covers. */
export function coveredTexts(page: Page): Promise<(string | null)[]> {
  return page.evaluate(() => {
    const all = document.getElementById("tidemark-overlay")?.shadowRoot?.querySelectorAll("[data-href]") ?? [];
    const labels = [...all].filter((label) => getComputedStyle(label).visibility === "visible");
    const covered = [...document.querySelectorAll("a, h1, h2"), ...labels].filter((element) => {
      const range = document.createRange();
      range.selectNodeContents(element);
      const boxes = labels.filter((label) => label !== element).map((label) => label.getBoundingClientRect());
      return [...range.getClientRects()].some((a) =>
        boxes.some((b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom),
      );
    });
    return covered.map((element) => element.textContent);
  });
}
