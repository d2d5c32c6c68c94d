// Creates docs/screenshots from a running demo: each view, in light and dark, on a wide screen and on a phone.
//
//   node screenshots.mjs [http://127.0.0.1:8100] [folder]
//
// Start the demo with `--days 35`, so that days have a usual course.

import { mkdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "@playwright/test";

const [at = "http://127.0.0.1:8100", to = join(dirname(fileURLToPath(import.meta.url)), "../../../docs/screenshots")] =
  process.argv.slice(2);

/** Returns the most viewed article of the day. */
async function article() {
  const reply = await fetch(`${at}/v1/query?site=demo.example&groupBy=url&from=-24h&limit=1&filter=url^=/news/20`);
  const { rows } = await reply.json();
  return rows[0]?.[0] ?? "/news/";
}

/** Views, each with the element to wait for. */
const VIEWS = {
  now: { path: "/?site=demo.example", ready: "[data-testid=mark]" },
  goals: { path: "/?site=demo.example&view=goals&range=7d", ready: "[data-testid=mark]" },
  url: { path: `/?view=url&site=demo.example&url=${await article()}`, ready: ".uplot" },
  links: { path: "/?view=links&site=demo.example", ready: "[data-testid=link]" },
  flow: { path: "/?view=flow", ready: ".flow-ring" },
};
const SIZES = { wide: { width: 1440, height: 900 }, phone: { width: 390, height: 844 } };

await mkdir(to, { recursive: true });
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
  args: ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
});
for (const colorScheme of ["light", "dark"]) {
  for (const [size, viewport] of Object.entries(SIZES)) {
    for (const [view, { path, ready }] of Object.entries(VIEWS)) {
      const page = await browser.newPage({ viewport, colorScheme });
      await page.goto(at + path);
      await page.locator(ready).first().waitFor();
      // Two updates, so that rates and sparklines are visible.
      await page.waitForTimeout(4_000);
      await page.screenshot({ path: join(to, `${view}-${colorScheme}-${size}.png`) });
      await page.close();
    }
  }
}
await browser.close();
