// The system's Chromium.

import { existsSync } from "node:fs";
import type { LaunchOptions } from "@playwright/test";

const CHROMIUM = process.env["CHROMIUM"] ?? "/usr/bin/chromium";
const SHELL = `${CHROMIUM}-headless-shell`;
const FLAGS = [
  "--no-sandbox",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];
/** With `navigator.webdriver`, a browser counts as a bot. */
const AS_READER = "--disable-blink-features=AutomationControlled";

/** Returns the headless shell if it is installed. It has the same engine, and needs less CPU time for a new page. */
export function lightBrowser(): LaunchOptions {
  return { executablePath: existsSync(SHELL) ? SHELL : CHROMIUM, args: FLAGS };
}

/** Returns the browser for pages with the tracker. An edge knows the shell by its client hints, and counts a bot. */
export function fullBrowser(...flags: string[]): LaunchOptions {
  return { executablePath: CHROMIUM, args: [...FLAGS, AS_READER, ...flags] };
}
