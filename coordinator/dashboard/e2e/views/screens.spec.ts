// A view is one question: its requests, its layout while it loads, and the same numbers on the command line.

import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { fromBinary, toJsonString } from "@bufbuild/protobuf";
import { type Page, expect, test } from "@playwright/test";
import type { Entry } from "../../src/answers/answer";
import { QuerySchema } from "../../src/gen/tidemark/v1/query_pb";
import { SubscribeRequestSchema } from "../../src/gen/tidemark/v1/live_pb";
import { duration, fine, percent, roughShare } from "../../src/text/format";
import { formatMoney } from "../../src/answers/money";
import { SITE, type TestCluster } from "../support/cluster";
import { useAssets } from "../support/dashboard";
import { startNewsroom } from "../support/newsroom";
import { localDate } from "../support/noon";

/** Each view, with the parts that arrive last. */
const VIEWS = {
  "view=now": [".verdict", "[data-testid=mark]"],
  "view=traffic&range=today": ["[data-testid=mark]", "svg.spark"],
  "view=traffic&range=1y&where.reader=subscriber&panel.pages=now": ["[data-testid=untold]", "svg.spark"],
  "view=url&url=/bridge": [".verdict"],
  "view=goals&range=today": ["[data-testid=mark]", "[data-testid=goal-author]"],
  "view=goals&range=1y&where.author=Ann+Lee": ["[data-testid=goal-author]"],
  "view=authors&range=1y": ["[data-testid=author-row]"],
  "view=links": ["[data-testid=rising]"],
  "view=traffic&range=today&versus=week": ["[data-testid=earlier-pages]"],
  "view=board": [".verdict"],
};
const MANUAL = new URL("../../../../docs/views.md", import.meta.url);
const VERDICTS: Record<string, string> = { usual: "As usual", weaker: "▼ Weaker" };

let cluster: TestCluster;
test.beforeAll(async () => {
  cluster = await startNewsroom();
});
test.afterAll(() => cluster.end());
test.beforeEach(({ page }) => useAssets(page));

async function open(page: Page, view: keyof typeof VIEWS): Promise<void> {
  await page.goto(cluster.url(`/?site=${SITE}&${view}`));
  for (const part of VIEWS[view]) await expect(page.locator(part).first(), view).toBeVisible();
  await expect(page.getByTestId("pending"), view).toHaveCount(0);
}

/** Returns the answer that `tidemark query` prints. */
function printedAnswer(flags: string) {
  const command = ["query", "--json", "--at", cluster.url(""), "--site", SITE, ...flags.split(" ")];
  return JSON.parse(execFileSync(process.env["TIDEMARK_PROGRAM"] ?? "", command, { encoding: "utf8" }));
}

function query(flags: string): [Entry, ...Entry[]] {
  const { columns, rows } = printedAnswer(flags);
  expect(rows, flags).not.toEqual([]);
  return rows.map((row: unknown[]) => Object.fromEntries(row.map((cell, at) => [columns[at], cell])));
}

function usualRange(row: Entry, measure = "views"): string {
  return `${row[`low.${measure}`]} to ${row[`high.${measure}`]}`;
}

/** Runs in the page. Logs each column or figure that leaves its first place. */
function watchColumns(): void {
  const places = new WeakMap<Element, number>();
  new MutationObserver(() => {
    for (const column of document.querySelectorAll("thead th, .figure")) {
      const { x, width } = column.getBoundingClientRect();
      if (width === 0) continue;
      if (Math.abs(x - (places.get(column) ?? x)) > 1) console.error(`moved: ${column.textContent}`);
      places.set(column, x);
    }
  }).observe(document, { subtree: true, childList: true, characterData: true });
}

test("each view asks for all its numbers at once, and no column moves while they arrive", async ({ page }) => {
  const calls: string[] = [];
  const errors: string[] = [];
  page.on("request", (request) => calls.push(...(/v1[./][\w/]+/.exec(request.url()) ?? [])));
  page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
  await page.addInitScript(watchColumns);
  for (const view of Object.keys(VIEWS) as (keyof typeof VIEWS)[]) {
    await open(page, view);
    // The lists of notes, goals and headline tests are polled. The single query is that for the site's time zone.
    const polled = [view.includes("goals") ? "v1/goals" : "v1/notes", /^view=(url|links)/.test(view) && "v1/headline"];
    const asked = calls.splice(0).filter((call) => !polled.includes(call));
    await page.goto("about:blank");
    calls.length = 0;
    expect(asked.sort(), view).toEqual(
      ["Describe", "Query", "Sites", "Subscribe"].map((call) => `v1.Analytics/${call}`),
    );
    expect(errors, view).toEqual([]);
  }
});

test("a view opens with five requests, and then repeats only that for the goals or notes of colleagues", async ({
  page,
}) => {
  const calls: string[] = [];
  page.on("request", (request) => calls.push(...(/v1[./][\w/]+/.exec(request.url()) ?? [])));
  await page.clock.install();
  for (const [view, list] of [
    ["view=goals&range=today", "v1/goals"],
    ["view=traffic&range=today", "v1/notes"],
  ] as const) {
    await open(page, view);
    const polled = page.waitForResponse(new RegExp(list));
    await page.clock.fastForward(12_000);
    await polled;
    await page.goto("about:blank");
    expect(new Set(calls.splice(0, 5)).size, view).toBe(5);
    expect(new Set(calls.splice(0)), view).toEqual(new Set([list]));
  }
});

test("the axis of a chart with a single step shows that step", async ({ page }) => {
  const labels: string[] = [];
  page.on("console", (message) => labels.push(message.text()));
  await page.addInitScript("CanvasRenderingContext2D.prototype.fillText = (text) => console.log(text)");
  await page.goto(cluster.url(`/?site=${SITE}&view=traffic&range=${localDate()}T10:00..${localDate()}T10:05`));
  await expect.poll(() => labels).toContain("10:05");
});

test("the manual has the request behind each main view", async ({ page }) => {
  const manual = readFileSync(MANUAL, "utf8");
  const views = [...manual.matchAll(/`\?(view=.*?)`.*?```json\n(.*?`\[[\d, ]*\]`)/gs)];
  expect(views).toHaveLength(6);
  let current = manual;
  for (const [, view, documented = ""] of views) {
    const [request] = await Promise.all([
      page.waitForRequest(/Subscribe/),
      page.goto(cluster.url(`/?site=${SITE}&${view}`)),
    ]);
    // Five bytes of gRPC precede the message.
    const { subscriptions } = fromBinary(SubscribeRequestSchema, request.postDataBuffer()?.subarray(5) ?? Buffer.of());
    const cards = subscriptions.filter(({ fallbackFor }) => fallbackFor === undefined);
    const queries = cards.flatMap(({ query }) => (query ? toJsonString(QuerySchema, query) : []));
    const body = `{"queries": [\n${queries.join(",\n")}\n]}`;
    const { answers } = (await (await fetch(cluster.url("/v1/screen"), { method: "POST", body })).json()) as {
      answers: { error?: object }[];
    };
    expect(
      answers.flatMap(({ error }) => error ?? []),
      view,
    ).toEqual([]);
    const dated = body.replace(`"${localDate()}","to":"${localDate(-1)}"`, '"2026-12-21","to":"2026-12-22"');
    const seconds = cards.map(({ everyMs }) => everyMs / 1_000).join(", ");
    current = current.replace(documented, `${dated}\n\`\`\`\n\nSeconds between updates: \`[${seconds}]\``);
    await page.goto("about:blank");
  }
  if (process.env["TIDEMARK_WRITE"]) writeFileSync(MANUAL, current);
  else expect(manual, "run this test with TIDEMARK_WRITE=1").toBe(current);
});

test("one command gives each number of Now", async ({ page }) => {
  await open(page, "view=now");
  const [{ reading: active }] = query("--since 5m --measure reading");
  await expect(page.getByTestId("active")).toHaveText(`${active}`);
  const groups = ["reader=subscriber", "loyalty=loyal", "device=mobile"].map(
    (group) => query(`--since 5m --measure active --where ${group}`)[0],
  );
  await expect(page.locator(".pulse-readers li b")).toHaveText(
    groups.map((group) => percent(Number(group["active"]) / Number(active))),
  );
  const [minute] = query("--since 30m --granularity 1m");
  await expect(page.locator('[data-views]:not([data-views="0"])')).toHaveAttribute("data-views", `${minute["views"]}`);

  const [day] = query("--since today --versus usual");
  await expect(page.getByTestId("usual")).toHaveAttribute("data-verdict", `${day["verdict.views"]}`);
  await expect(page.getByTestId("standing")).toHaveText(
    new RegExp(`^${day["views"]} views .*: ${usualRange(day)}\\.$`),
  );

  const [{ conversions }] = query("--since today --where goal=Subscriptions");
  const [best] = query("--since today --where goal=Subscriptions --by visit_story,visit_story.title");
  // A reason takes the place of the winning story.
  const { why } = printedAnswer("--since today --where goal=Subscriptions --versus usual:why").facts;
  await expect(page.getByTestId("goal-today").locator("b, small, .reason")).toHaveText([
    `${conversions}`,
    why ? `${why[0].text}.` : `${best["conversions"]} won by “${best["visit_story.title"]}”`,
  ]);

  const stories = query(
    "--since 30m --by url,url.title,url.author,url.section --measure views,reading,engaged_ms/views --versus usual:age",
  );
  await expect(page.getByTestId("story")).toHaveCount(stories.length);
  for (const [at, story] of stories.entries()) {
    const row = page.getByTestId("story").nth(at);
    const [{ visit_source }] = query(`--since 30m --where url=${story["url"]} --by visit_source --top 1`);
    await expect(row.getByRole("rowheader")).toContainText(
      `${story["url.title"]}${story["url.author"]} · ${story["url.section"]}`,
    );
    await expect(row.getByRole("cell")).toHaveText([
      `${story["reading"]}`,
      `${visit_source}`,
      duration(Number(story["engaged_ms/views"]) || null),
      VERDICTS[`${story["verdict.views"]}`] ??
        `▲ ${fine(Number(story["story.views"]) / Number(story["usual.views"]))} ×`,
    ]);
  }
  await expect(page.getByTestId("count")).toHaveText(
    query("--since 30m --by visit_source").map(({ views }) => `${views}`),
  );
});

test("one command gives each number of Goals", async ({ page }) => {
  await open(page, "view=goals&range=today");
  const goal = "--since today --where goal=Subscriptions";
  const measures = "--measure conversions,converting_visitors,reached_visitors,conversion_rate";
  function cells(
    { conversions, conversion_rate, ...row }: Entry,
    amounts: Entry[],
    visitors = "reached_visitors",
  ): string[] {
    const rate = roughShare(conversion_rate === null ? null : Number(conversion_rate));
    const money = new Map(amounts.map(({ currency, revenue }) => [`${currency}`, Number(revenue)]));
    return [`${conversions}`, `${row[visitors] ?? "–"}`, rate, formatMoney(money)];
  }
  const [total] = query(`${goal} ${measures} --versus usual`);
  await expect(page.locator(".figure-value")).toHaveText(
    cells(total, query(`${goal} --measure revenue --by currency`), "converting_visitors"),
  );
  await expect(page.getByTestId("mark").first()).toHaveAttribute(
    "title",
    `${total["conversions"]}. Usual: ${usualRange(total, "conversions")}`,
  );
  for (const field of ["visit_story", "visit_story.author", "visit_source", "device"]) {
    const rows = query(`${goal} ${measures} --by ${field}`);
    const amounts = query(`${goal} --measure revenue --by ${field},currency`);
    await expect(
      page.getByTestId(`goal-${field.split(".").at(-1)}`).locator("tr:not(:has(.number:text-is('0'))) td"),
      field,
    ).toHaveText(
      rows.flatMap((row) =>
        cells(
          row,
          amounts.filter((amount) => amount[field] === row[field]),
        ),
      ),
    );
  }
});

test("Authors and an author's Traffic show the site's goal for a year", async ({ page }) => {
  const [winner] = query("--since 365d --where goal.position=1 --where visit_story.author!= --by visit_story.author");
  const author = String(winner["visit_story.author"]);
  const conversions = String(winner["conversions"]);
  await open(page, "view=authors&range=1y");
  await expect(page.getByTestId("author-row").filter({ hasText: author }).locator("td").last()).toHaveText(conversions);
  await page.goto(cluster.url(`/?site=${SITE}&view=traffic&range=1y&where.author=${author}`));
  await expect(page.getByTestId("total-conversions")).toHaveText(conversions);
});

test("one command gives each number of a story", async ({ page }) => {
  await open(page, "view=url&url=/bridge");
  const won = "--since 24h --where goal=Subscriptions --where visit_story=/bridge";
  const story = "--since 24h --where url=/bridge";
  const [row] = query(
    `${story} --by url,url.title,url.author,url.section --measure views,visitors,engaged_ms/views,read_depth,reading,load_ms.p50,load_ms.p95,load_ms.p99`,
  );
  await expect(page.locator("h1, .byline")).toHaveText(
    ["title", "author", "section"].map((fact) => `${row[`url.${fact}`]}`),
  );
  await expect(page.locator(".figure-value")).toHaveText([
    `${row["views"]}`,
    `${row["visitors"]}`,
    duration(Number(row["engaged_ms/views"])),
    `${row["read_depth"]}%`,
    `${query(won)[0]["conversions"]}`,
    `${row["reading"]}`,
  ]);
  await expect(page.getByTestId("won").getByRole("listitem")).toHaveText(
    query(`${won} --by visit_source`).map(({ visit_source, conversions }) => `${visit_source}${conversions}`),
  );
  const [onward] = query("--since 24h --where previous_url=/bridge --where published_at!= --measure visitors");
  await expect(page.getByTestId("onward").locator("b")).toHaveText(
    percent(Number(onward["visitors"]) / Number(row["visitors"])),
  );
  await page.getByRole("button", { name: "Load times" }).click();
  await expect(page.locator(".percentiles dd")).toHaveText(
    [50, 95, 99].map((rank) => duration(Number(row[`load_ms.p${rank}`]))),
  );
  for (const field of ["visit_source", "country", "device", "reader"])
    await expect(page.getByTestId(`table-${field}`).getByTestId("count")).toHaveText(
      query(`${story} --by ${field}`).map(({ views }) => `${views}`),
    );
  // The range follows the age of the story, so the two may differ for a moment.
  await expect(async () => {
    const [aged] = query("--where url=/bridge --versus usual:age");
    const panel = page.getByTestId("usual");
    expect(await panel.getAttribute("data-verdict")).toBe(aged["verdict.views"]);
    expect(await panel.textContent()).toMatch(
      new RegExp(`${aged["story.views"]} views .*: ${usualRange(aged)}\\..* ${aged["samples.views"]} other stories`),
    );
  }).toPass({ timeout: 15_000 });
});
