// Settings of the tests. `run` starts them.

import { defineConfig } from "@playwright/test";
import { lightBrowser } from "./support/browser";

/** Tag of tests with a limit for a duration. They need the machine alone. */
const TIMED = /@timed/;

export default defineConfig({
  testMatch: "*.spec.ts",
  workers: 1,
  // Some tests open every view, on a busy machine. Each of their steps has a limit of its own.
  timeout: 180_000,
  expect: { timeout: 15_000 },
  forbidOnly: true,
  reporter: [["list"]],
  use: {
    viewport: { width: 1440, height: 900 },
    launchOptions: lightBrowser(),
    actionTimeout: 60_000,
    screenshot: "only-on-failure",
  },
  projects: [
    {
      name: "browser",
      testIgnore: "e2e/unit/*",
      grepInvert: TIMED,
      // Without a GPU, each frame of a transition costs CPU time.
      use: { contextOptions: { reducedMotion: "reduce" } },
    },
    { name: "unit", testDir: "unit" },
    // A run empties its folder, and this one follows the others.
    { name: "timed", grep: TIMED, outputDir: "test-results/timed" },
  ],
});
