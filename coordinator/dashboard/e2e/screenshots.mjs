// Creates docs/screenshots from a running demo: the views of the manual, in light and dark.
//
//   node screenshots.mjs [http://127.0.0.1:8100] [folder]

import { mkdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "@playwright/test";

const [at = "http://127.0.0.1:8100", to = join(dirname(fileURLToPath(import.meta.url)), "../../../docs/screenshots")] =
  process.argv.slice(2);

/** Views, each with the element to wait for. */
const VIEWS = {
  now: { path: "/?site=demo.example", ready: "[data-testid=mark]" },
  traffic: { path: "/?site=demo.example&view=traffic", ready: "[data-testid=mark]" },
  goals: { path: "/?site=demo.example&view=goals&range=7d", ready: "[data-testid=mark]" },
  links: { path: "/?view=links&site=demo.example", ready: "[data-testid=link]" },
};
const viewport = { width: 1440, height: 900 };

await mkdir(to, { recursive: true });
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
  args: ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
});
for (const colorScheme of ["light", "dark"]) {
  for (const [view, { path, ready }] of Object.entries(VIEWS)) {
    const page = await browser.newPage({ viewport, colorScheme });
    await page.goto(at + path);
    await page.locator(ready).first().waitFor();
    // Icons and headlines follow the numbers.
    await page.waitForTimeout(4_000);
    await page.screenshot({ path: join(to, `${view}-${colorScheme}-wide.png`) });
    await page.close();
  }
}
await browser.close();
