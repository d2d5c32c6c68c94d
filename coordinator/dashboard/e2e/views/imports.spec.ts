// An owner looks at an export before it is stored, and undoes an import as a whole.

import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Locator, type Page, expect, test } from "@playwright/test";
import { expectAccessible } from "../support/axe-scan";
import { Process, SITE, freeAddress, until } from "../support/cluster";
import { useAssets } from "../support/dashboard";
import { NOON_ZONE, localDate } from "../support/noon";

let folder = "";
let server: Process;

test.beforeEach(async ({ page }) => {
  folder = mkdtempSync(join(tmpdir(), "tidemark-imports-"));
  const http = await freeAddress();
  server = await Process.start(
    ["serve", "--listen", "127.0.0.1:0", "--http", http, "--data", folder, "--public-url", `http://${http}/`],
    "coordinator is listening",
  );
  await useAssets(page);
  await page.goto(await until("the link is printed", async () => /http\S+#join=\w+/.exec(server.printed)?.[0]));
  await page.getByLabel("Your name").fill("Olga");
  await button(page, "Join").click();
  await page.getByLabel("Name of the site").fill(SITE);
  await page.getByLabel("Time zone").fill(NOON_ZONE);
  await button(page, "Add site").click();
  await expect(page.getByTestId("tracker-line")).toBeVisible();
  await page.goto(`http://${http}/?site=${SITE}&view=settings&panel.settings=imports`);
});

test.afterEach(async () => {
  await server.kill();
  rmSync(folder, { recursive: true, force: true });
});

function button(place: Page | Locator, name: string): Locator {
  return place.getByRole("button", { name, exact: true });
}

function row(page: Page, text: string): Locator {
  return page.getByTestId("setting").filter({ hasText: text });
}

async function chooseFile(page: Page, lines: string[]): Promise<void> {
  const buffer = Buffer.from(lines.join("\n"));
  await page.getByLabel("Export").setInputFiles({ name: "pages.csv", mimeType: "text/csv", buffer });
}

async function confirm(page: Page, action: string): Promise<void> {
  await button(page.getByRole("dialog"), action).click();
  await expect(page.getByRole("dialog")).toHaveCount(0);
}

async function upload(page: Page, ...lines: string[]): Promise<void> {
  await button(page, "Import a file").click();
  await chooseFile(page, ["date,page,views", ...lines]);
  await confirm(page, "Import");
}

test("an owner sees what a file holds, and chooses another column before it is stored", async ({ page }) => {
  const preview = page.getByTestId("import-preview");
  const views = page.getByLabel("Column of views");
  await button(page, "Import a file").click();
  await chooseFile(page, [
    "date,page,views,hits,clicks",
    `${localDate(3)},/mug,90,900,9`,
    `${localDate(2)},/plate,1200,12000,120`,
    `${localDate(2)},/cup,1.2k,x,x`,
    `${localDate()},/cup,7,70,1`,
  ]);
  await expect(preview).toContainText(`1,290 views, ${localDate(3)} to ${localDate(2)}`);
  await expect(preview).toContainText("Left out: 1 row with 7 views");
  await expect(preview).toContainText("Line 4");
  await expect(views).toHaveValue("views");
  await expect(page.getByText("No import counts for this site.")).toBeVisible();
  await expectAccessible(page);

  await test.step("a late preview does not replace a newer choice", async () => {
    let release = () => {};
    const released = new Promise<void>((resolve) => (release = resolve));
    await page.route(/viewsColumn=clicks/, (route) => released.then(() => route.continue()));
    await Promise.all([page.waitForRequest(/viewsColumn=clicks/), views.selectOption("clicks")]);
    await views.selectOption("hits");
    await expect(button(page, "Import")).toBeDisabled();
    release();
    await expect(preview).toContainText("12,900 views");
    await expect(views).toHaveValue("hits");
  });

  await confirm(page, "Import");
  await expect(page.getByTestId("import-result")).toContainText("Imported 12,900 views");
  await row(page, "12,900 views").getByRole("link").click();
  await expect(page.getByTestId("total-views")).toHaveText("12,900");
});

test("a file with two tables asks for one, and another table resets the columns", async ({ page }) => {
  const preview = page.getByTestId("import-preview");
  const table = page.getByRole("combobox", { name: "Table" });
  await button(page, "Import a file").click();
  await chooseFile(page, [
    ...["# Readers", "date,page,views,hits", `${localDate(3)},/mug,90,900`, ""],
    ...["# Buyers", "date,page,views", `${localDate(3)},/mug,7`],
  ]);
  await expect(table).toHaveValue("");
  await expect(button(page, "Import")).toBeDisabled();
  await table.selectOption("Readers");
  await page.getByLabel("Column of views").selectOption("hits");
  await expect(preview).toContainText("900 views");
  await table.selectOption("Buyers");
  await expect(preview).toContainText("7 views");
  await expect(page.getByLabel("Column of views")).toHaveValue("views");
});

test("a file of more than 32 MiB is refused before it is sent", async ({ page }) => {
  const uploads: string[] = [];
  page.on("request", (request) => uploads.push(...(/v1\/imports/.exec(request.url()) ?? [])));
  const file = join(folder, "large.csv");
  writeFileSync(file, "date,page,views\n");
  truncateSync(file, 32 * 1_024 * 1_024 + 1);
  await button(page, "Import a file").click();
  await page.getByLabel("Export").setInputFiles(file);
  await expect(page.getByTestId("import-preview")).toContainText(`tidemark compare --site ${SITE} --import`);
  await expect(button(page, "Import")).toBeDisabled();
  expect(uploads).toEqual([]);
});

test("an import replaces an earlier one, which counts again after Undo", async ({ page }) => {
  await upload(page, `${localDate(3)},/mug,9000`);
  await upload(page, `${localDate(3)},/mug,90`, `${localDate(2)},/plate,1200`);
  await expect(row(page, "9,000 views")).toContainText("replaced by a later import");

  await button(page, "Import a file").click();
  await chooseFile(page, ["date,page,views", `${localDate(3)},/mug,90`, `${localDate(2)},/plate,1200`]);
  await expect(page.getByTestId("import-preview")).toContainText("imported before");
  await expect(button(page, "Import")).toBeDisabled();
  await button(page, "Cancel").click();

  await button(row(page, "1,290 views"), "Undo").click();
  await expect(page.getByRole("dialog")).toContainText("This takes 1,290 views out of all numbers.");
  await confirm(page, "Undo");
  await expect(page.getByTestId("import-result")).toBeEmpty();
  await expect(page.getByTestId("setting")).toHaveText([/CSV · 9,000 views · by Olga/]);
  await row(page, "9,000 views").getByRole("link").click();
  await expect(page.getByTestId("total-views")).toHaveText("9,000");
});

test("an import without a record is left out, and an unfinished one says that it does not count", async ({ page }) => {
  await upload(page, `${localDate(3)},/mug,90`);
  await upload(page, `${localDate(2)},/mug,1200`);
  // The first import looks like one of an earlier release, and the second like an interrupted one.
  await page.route(/v1\/settings\?site/, async (route) => {
    const json = (await (await route.fetch()).json()) as { records: { eventKind?: string }[] };
    const records = json.records.filter(({ eventKind }) => eventKind !== "imported");
    await route.fulfill({ json: { ...json, records: records.map((record) => ({ ...record, state: "unfinished" })) } });
  });
  await page.reload();
  await expect(row(page, localDate(2))).toContainText("not finished: nothing of it counts");
  await button(row(page, "90 views"), "Leave this out").click();
  await page.getByLabel("Reason").fill("Wrong file");
  await confirm(page, "Leave out");
  await expect(row(page, "90 views")).toHaveCount(0);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});
