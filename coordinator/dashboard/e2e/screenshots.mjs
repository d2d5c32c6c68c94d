// Renews the pictures of the manual from the demo, in light and dark. With pngquant they have a third of the size.
//
//   node screenshots.mjs PROGRAM [FOLDER]

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { chromium, expect } from "@playwright/test";

/** Each picture has its address, the parts that arrive last, and its largest height. */
const PICTURES = {
  now: { query: "site=demo.example", parts: ["standing", "mark"] },
  traffic: { query: "site=demo.example&view=traffic", parts: ["mark"] },
  story: { query: "site=demo.example", click: "url-link", parts: ["origin", "depth", "standing"], height: 1_240 },
  authors: { query: "site=demo.example&view=authors&range=7d", parts: ["author-row"] },
  goals: { query: "site=demo.example&view=goals&range=7d", parts: ["mark"] },
  shop: { query: "site=shop.example&view=goals&range=7d", parts: ["mark", "funnel"], height: 1_000 },
  links: { query: "site=demo.example&view=links", parts: ["link"] },
};
const TIMEOUT_MS = 120_000;
/** Icons and the transitions of bars follow the numbers, without a sign. */
const SETTLE_MS = 3_000;

const WIDTH = 1_440;

const [program, folder = fileURLToPath(new URL("../../../docs/screenshots", import.meta.url))] = process.argv.slice(2);
if (!program) throw new Error("name the program, such as target/debug/tidemark");

/** Runs a command on free ports, while `use` works with the first link that it prints. */
async function withServer(command, link, use) {
  const server = spawn(program, [...command, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--log", "error"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = once(server, "exit");
  try {
    for await (const line of createInterface(server.stdout)) {
      if (link.test(line)) return await use(link.exec(line)[0]);
    }
    throw new Error(`${command[0]} has ended without a link`);
  } finally {
    server.stdout.resume();
    server.kill();
    await ended;
  }
}

async function open(address, height = 900) {
  const page = await browser.newPage({ viewport: { width: WIDTH, height } });
  page.setDefaultTimeout(TIMEOUT_MS);
  await page.goto(address);
  return page;
}

async function save(page, name, parts) {
  for (const part of parts) await page.getByTestId(part).first().waitFor();
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    await page.waitForTimeout(SETTLE_MS);
    await expect(page.getByTestId(/^(pending|partial|error)$/)).toHaveCount(0, { timeout: TIMEOUT_MS });
    const path = join(folder, `${name}-${colorScheme}-wide.png`);
    const main = await page.getByRole("main").boundingBox();
    await page.screenshot({ path, clip: { x: 0, y: 0, width: WIDTH, height: main.y + main.height } });
    if (spawnSync("pngquant", ["--force", "--ext", ".png", "--nofs", "--strip", path]).status !== 0)
      console.warn(`${path} is not compressed: install pngquant`);
  }
  await page.close();
}

async function saveViews(demo) {
  for (const [name, { query, click, parts, height }] of Object.entries(PICTURES)) {
    const page = await open(`${demo}?${query}`, height);
    if (click) await page.getByTestId(click).first().dispatchEvent("click");
    await save(page, name, parts);
  }
}

/** The demo has no owner, so its settings have no buttons. */
async function saveSettings(ownerLink) {
  const page = await open(ownerLink);
  const settings = new URL("/?view=settings", ownerLink).href;
  await page.getByLabel("Your name").fill("Olga");
  await page.getByRole("button", { name: "Join" }).click();
  await page.getByLabel("Name of the site").waitFor();
  for (const site of ["demo.example", "shop.example"]) {
    await page.goto(settings);
    await page.getByRole("button", { name: "Add a site" }).click();
    await page.getByLabel("Name of the site").fill(site);
    await page.getByLabel("Time zone").fill("Europe/London");
    await page.getByRole("button", { name: "Add site" }).click();
    await page.getByTestId("tracker-line").waitFor();
  }
  await page.goto(settings);
  await page.mouse.move(0, 0);
  await save(page, "settings", ["setting"]);
}

await mkdir(folder, { recursive: true });
const data = await mkdtemp(join(tmpdir(), "tidemark-pictures-"));
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
  args: ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
});
try {
  await withServer(["serve", "--data", data], /http\S+#join=\w+/, saveSettings);
  await withServer(["demo"], /http:\S+/, saveViews);
} finally {
  await browser.close();
  await rm(data, { recursive: true });
}
