// Direction of the imports between the folders of the source.

import { readFileSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "@playwright/test";

const SOURCE = fileURLToPath(new URL("../../src", import.meta.url));
/** A file may import from its own layer and from later ones. Lists have a menu for exports, which is made of parts. */
const LAYERS = [
  "main app",
  "views",
  "frame",
  "parts export",
  "queries",
  "answers",
  "text",
  "state",
  "live",
  "data gen style",
];

function layerOf(path: string): number {
  const layer = LAYERS.findIndex((names) => names.split(" ").includes(path.replace(/[/.].*/, "")));
  if (layer < 0) throw new Error(`add the folder of ${path} to the layers`);
  return layer;
}

function upwardImports(file: string, code: string): string[] {
  return [...code.matchAll(/(?:from |import |import\(\s*)"(\.[^"]*)"/g)]
    .map(([, path = ""]) => join(dirname(file), path))
    .filter((target) => !target.startsWith("..") && layerOf(target) < layerOf(file))
    .map((target) => `${file} imports ${target}`);
}

test("no folder imports from one above it", () => {
  const files = readdirSync(SOURCE, { recursive: true, encoding: "utf8" }).filter((file) => /\.tsx?$/.test(file));
  expect(files).toContain("queries/index.ts");
  expect(files.flatMap((file) => upwardImports(file, readFileSync(join(SOURCE, file), "utf8")))).toEqual([]);
});

test("each form of an import of a view is found", () => {
  const code = 'import type { A } from "../views/a"; import "../views/b.css"; import("../views/c"); import "./views";';
  for (const folder of ["queries", "parts", "export", "frame"]) {
    expect(upwardImports(`${folder}/file.ts`, code), folder).toHaveLength(3);
  }
});
