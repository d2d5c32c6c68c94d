// Opens a view for the benchmark of views (tests/bench/peers/views.py): node open-view.mjs ADDRESS
//
// It prints a line once the view shows no card as loading or incomplete. Details may follow without such a sign, so it
// then waits for the end of its input, and prints the milliseconds from the request for the page until its last change.

import { once } from "node:events";
import { chromium } from "@playwright/test";

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
  args: ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
});
const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
await page.addInitScript(() => {
  const observer = new MutationObserver(() => performance.mark("changed"));
  observer.observe(document, { subtree: true, childList: true, characterData: true });
});
await page.goto(process.argv[2]);
const isComplete = () => {
  const text = document.querySelector("main")?.textContent;
  return (
    text &&
    !text.includes("Loading …") &&
    !document.querySelector("[data-testid=pending], [data-testid=partial], [role=alert]")
  );
};
const untilComplete = () => page.waitForFunction(isComplete, undefined, { polling: 200, timeout: 60_000 });
await untilComplete();
console.log("shown");
await once(process.stdin.resume(), "end");
await untilComplete();
console.log(await page.evaluate(() => performance.getEntriesByName("changed").at(-1).startTime));
await browser.close();
