// Page object for the dashboard.
//
// TIDEMARK_E2E_ASSETS, the output folder of `vite build`, replaces the embedded files of the program. Playwright does
// not intercept the target of a redirect, so tests that follow one fail with it.

import { join } from "node:path";
import { type Download, type Locator, type Page, expect } from "@playwright/test";
import { SITE, type TestCluster } from "./cluster";

export const VIEWS = [
  "now",
  "traffic",
  "goals",
  "url",
  "flow",
  "sites",
  "board",
  "events",
  "compare",
  "traffic&range=today&versus=week",
  "links",
  "authors",
  "check",
] as const;
export type View = (typeof VIEWS)[number];

/** Properties that tests add to the window of the page. */
interface Window {
  marked?: boolean;
  changes?: Change[];
}

/** Number that appeared on the page, with its time. */
export interface Change {
  number: number;
  at: number;
}

const ASSETS = process.env["TIDEMARK_E2E_ASSETS"];
/** The page may be below any path. */
const IS_ASSET = ({ pathname }: URL) => pathname.endsWith("/") || pathname.includes("/assets/");

function assetOf(url: string): string {
  const { pathname } = new URL(url);
  return join(ASSETS ?? "", pathname.endsWith("/") ? "index.html" : pathname.slice(pathname.indexOf("/assets/")));
}

/** Serves the page from TIDEMARK_E2E_ASSETS, if it is set. */
export async function useAssets(page: Page): Promise<void> {
  if (ASSETS !== undefined)
    await page.route(IS_ASSET, (route) => route.fulfill({ path: assetOf(route.request().url()) }));
}

/** Chooses an item of a menu. */
export async function choose(menu: Locator, name: string | RegExp): Promise<void> {
  await menu.click();
  await menu.locator("..").getByRole("button", { name }).click();
}

export function offeredSites(page: Page): Locator {
  return page.locator(".site button");
}

/** Saves a table through its menu. */
export async function saveCsv(page: Page, table: string): Promise<Download> {
  const saving = page.waitForEvent("download");
  await choose(page.getByLabel(`Export ${table}`, { exact: true }), "as CSV");
  return saving;
}

/** Maximum number of presses of Tab. */
const MAX_TABS = 150;

export class Dashboard {
  private constructor(
    private readonly page: Page,
    private readonly view: View,
  ) {}

  /** Opens a view. The URL view shows `/page/1`. */
  static async open(page: Page, cluster: TestCluster, query = "", view: View = "traffic"): Promise<Dashboard> {
    await useAssets(page);
    const url = view === "url" ? "&url=/page/1" : "";
    await page.goto(cluster.url(`/?site=${SITE}&view=${view}${url}${query}`));
    return new Dashboard(page, view);
  }

  /** Opens the Traffic view of another site. */
  static async openSite(page: Page, cluster: TestCluster, site: string): Promise<Dashboard> {
    await useAssets(page);
    await page.goto(cluster.url(`/?view=traffic&site=${site}`));
    return new Dashboard(page, "traffic");
  }

  /** Waits until the view shows numbers. */
  async settled(): Promise<void> {
    const shown = {
      now: "[data-testid=story]",
      traffic: ".uplot",
      goals: "[data-testid=goal-picker]",
      url: ".uplot",
      flow: ".flow-ring",
      sites: "[data-site]:has(.spark)",
      board: ".uplot",
      events: "[data-testid=event]",
      compare: ".compare-form",
      check: "[data-testid=event]",
      "traffic&range=today&versus=week": ".uplot",
      links: "[data-testid=link-figures]",
      authors: "[data-testid=facts]",
    }[this.view];
    await expect(this.page.locator(shown).first()).toBeVisible();
    if (this.view !== "board")
      await expect(this.page.getByTestId("connection")).toHaveAttribute("data-state", "connected");
    if (!["goals", "flow", "board", "events", "compare", "check"].includes(this.view))
      await expect(this.page.getByTestId("facts")).toBeVisible();
  }

  rows(): Locator {
    return this.page.getByTestId("url-row");
  }

  private row(url: string): Locator {
    return this.page.locator(`[data-testid="url-row"][data-url="${url}"]`);
  }

  viewsOf(url: string): Locator {
    return this.row(url).getByTestId("views");
  }

  total(): Locator {
    return this.page.getByTestId("total-views");
  }

  /** Returns the entry of a referrer, country or device. */
  entry(value: string): Locator {
    return this.page.locator(`[data-testid="entry"][data-value="${value}"]`);
  }

  chip(value: string): Locator {
    return this.page.locator(`[data-testid="chip"][data-value="${value}"]`);
  }

  partial(): Locator {
    return this.page.getByTestId("partial");
  }

  away(): Locator {
    return this.page.getByTestId("away");
  }

  curl(): Locator {
    return this.page.getByTestId("curl");
  }

  async openUrl(url: string): Promise<void> {
    await this.row(url).getByTestId("url-link").click();
  }

  async expectUrlView(url: string): Promise<void> {
    await expect(this.page.getByTestId("url-view")).toHaveAttribute("data-url", url);
    await expect(this.page.getByRole("heading", { level: 1 })).toHaveText(url);
  }

  /** Sets a mark that a reload would remove. */
  async mark(): Promise<void> {
    await this.page.evaluate(() => ((window as Window).marked = true));
  }

  async expectMarked(): Promise<void> {
    expect(await this.page.evaluate(() => (window as Window).marked), "the page was reloaded").toBe(true);
  }

  /** Presses Tab until this has the focus. */
  async tabTo(target: Locator): Promise<void> {
    for (let pressed = 0; pressed < MAX_TABS; pressed++) {
      if (await target.evaluate((element) => element === document.activeElement)) return;
      await this.page.keyboard.press("Tab");
    }
    throw new Error(`not focused after ${MAX_TABS} presses of Tab`);
  }

  /** Records each number of views that appears for a URL. */
  async recordViewsOf(url: string): Promise<void> {
    await this.page.getByTestId("table-url").evaluate((table, url) => {
      const changes: Change[] = [];
      (window as Window).changes = changes;
      const look = () => {
        const row = [...table.querySelectorAll<HTMLElement>("[data-url]")].find((row) => row.dataset["url"] === url);
        const number = Number((row?.querySelector("[data-testid=views]")?.textContent ?? "").replaceAll(",", ""));
        if (number !== changes.at(-1)?.number) changes.push({ number, at: Date.now() });
      };
      new MutationObserver(look).observe(table, { subtree: true, childList: true, characterData: true });
    }, url);
  }

  changes(): Promise<Change[]> {
    return this.page.evaluate(() => (window as Window).changes ?? []);
  }

  /** Clicks a value, and returns the milliseconds until its filter is painted. */
  timeToChip(value: string): Promise<number> {
    return this.page.evaluate(async (value) => {
      const frame = () => new Promise(requestAnimationFrame);
      const started = performance.now();
      document.querySelector<HTMLElement>(`[data-testid="entry"][data-value="${value}"]`)?.click();
      while (!document.querySelector(`[data-testid="chip"][data-value="${value}"]`)) {
        if (performance.now() - started > 10_000) break;
        await frame();
      }
      // The first callback runs before the paint, the second one after it.
      await frame();
      await frame();
      return performance.now() - started;
    }, value);
  }
}
