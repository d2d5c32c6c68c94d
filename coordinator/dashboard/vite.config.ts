import { defineConfig } from "vite";
import { generateData } from "./src/data/generate.mjs";
import { generateNotices } from "./src/data/notices.mjs";

/**
 * uPlot makes a number format for the browser's language when it loads, which throws for a language like `en-US@posix`.
 */
function withEnglishCharts(code: string, id: string): string | undefined {
  return id.endsWith("/uPlot.esm.js") ? code.replace("nav.language", '"en"') : undefined;
}

export default defineConfig({
  // A proxy can serve the dashboard below any path, so its files name each other by relative addresses.
  base: "./",
  // The compiler transforms JSX, so Preact needs no plugin.
  oxc: { jsx: { runtime: "automatic", importSource: "preact" } },
  plugins: [
    { name: "data", buildStart: generateData },
    { name: "notices", buildStart: generateNotices },
    { name: "english-charts", transform: withEnglishCharts },
  ],
  build: {
    outDir: process.env.TIDEMARK_DASHBOARD_OUT ?? "dist",
    emptyOutDir: true,
    target: "es2022",
    // A single file for styles, because all of it is small and needed at once.
    cssCodeSplit: false,
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    // One script for the first paint. Otherwise each part that a lazy view shares with it becomes a request of its own.
    rolldownOptions: { output: { codeSplitting: { groups: [{ name: "shell", tags: ["$initial"] }] } } },
  },
  server: {
    // The bookmarklet contains the overlay.
    fs: { allow: [".", "../../edge/tracker"] },
    // For `npm run dev` and `npx vite preview` next to a running program.
    proxy: { "^/(tidemark\\.v1|v1|session|link-by-mail)": process.env.TIDEMARK_AT ?? "http://127.0.0.1:8100" },
  },
});
