// Each number has one word. The glossary lists it, and no screen, mail or page of the manual has a former one.

import { readFileSync, readdirSync } from "node:fs";
import { expect, test } from "@playwright/test";
import { READING_NOW, READING_TIME, measureTitle } from "../../src/text/measures";

const ROOT = new URL("../../../../", import.meta.url);
const FOLDERS = ["coordinator/dashboard/src/", "extensions/alerts/src/", "docs/"];
/** Saved files keep their headings, and two pages of the manual say so. */
const EXEMPT = /^gen\/|spreadsheet\.ts$|^(changelog|glossary)\.md$/;
const FORMER =
  /(visitors?|readers?|read)\W* right now|[">*]Right now|[">*]Readers["<*]|[Tt]ime per view|[Tt]ime spent(?! on verif)|[Ee]ngaged time|Slow loads/;

function read(path: string): string {
  return readFileSync(new URL(path, ROOT), "utf8");
}

test("no text has a former name of a number", () => {
  for (const folder of FOLDERS) {
    const files = readdirSync(new URL(folder, ROOT), { recursive: true, encoding: "utf8" }).filter(
      (file) => /\.(tsx?|rs|md)$/.test(file) && !EXEMPT.test(file),
    );
    expect(files.length, folder).toBeGreaterThan(10);
    expect(
      files.flatMap(
        (file) =>
          FORMER.exec(read(folder + file))
            ?.slice(0, 1)
            .map((name) => `${file}: ${name}`) ?? [],
      ),
    ).toEqual([]);
  }
});

test("the glossary has the words of the screens", () => {
  const measures = "views visitors visits engaged_ms read_depth bounce_rate exit_rate visit_duration_ms load_ms";
  for (const word of [READING_NOW, READING_TIME, "Conversions", ...measures.split(" ").map(measureTitle)])
    expect(read("docs/glossary.md")).toContain(`| ${word} |`);
});
