// The system's Chromium.

import type { LaunchOptions } from "@playwright/test";

const FLAGS = [
  "--no-sandbox",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

export function launchOptions(...flags: string[]): LaunchOptions {
  return { executablePath: process.env["CHROMIUM"] || "/usr/bin/chromium", args: [...FLAGS, ...flags] };
}
