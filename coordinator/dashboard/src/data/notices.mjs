// Step of the build that collects the licence notices of the dashboard's packages, into src/gen/notices.txt.
//
// deploy/packages/notices.py finds the text in the program by its first and last line.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";

const DASHBOARD = new URL("../../", import.meta.url);
/** Packages of the build that leave neither code nor data of their own in the dashboard. All others get a notice. */
const TOOLS = ["@bufbuild/buf", "@bufbuild/protoc-gen-es", "d3-geo", "topojson-client", "typescript"];
/** Vite's bundler adds a few functions to the scripts. */
const BUNDLER = "rolldown";

export function generateNotices() {
  const credits = read("../../NOTICE");
  const { packages } = JSON.parse(read("package-lock.json"));
  const libraries = Object.keys(packages).filter(
    (folder) => folder && !packages[folder].dev && !packages[folder].devOptional,
  );
  const others = [...Object.keys(packages[""].devDependencies), BUNDLER].filter((name) => !TOOLS.includes(name));
  const parts = ["==== Licence notices of the dashboard", credits];
  for (const folder of new Set([...libraries, ...others.map((name) => `node_modules/${name}`)])) {
    const name = folder.split("node_modules/").at(-1);
    if (credits.includes(`---- ${name}:`)) continue;
    const files = licenceFiles(folder);
    const texts = files.length > 0 ? files : copyrightHeaders(folder);
    if (texts.length === 0)
      throw new Error(`${name} has no licence text: add it to NOTICE, below "---- ${name}: LICENCE"`);
    parts.push(`---- ${name} ${packages[folder].version}: ${packages[folder].license}`, ...texts);
  }
  parts.push("---- Text of Apache-2.0", read("../../LICENSE"), "==== End of the dashboard's notices\n");
  mkdirSync(new URL("src/gen/", DASHBOARD), { recursive: true });
  writeFileSync(new URL("src/gen/notices.txt", DASHBOARD), parts.join("\n\n"));
}

function read(path) {
  return readFileSync(new URL(path, DASHBOARD), "utf8").trimEnd();
}

function licenceFiles(folder) {
  const names = readdirSync(new URL(folder, DASHBOARD)).filter((name) => /licen[cs]e|copying|notice/i.test(name));
  // Vite appends the licences of libraries that run only in the build.
  return names.sort().map((name) => read(`${folder}/${name}`).split("\n# Licenses of bundled dependencies")[0]);
}

/** Returns the distinct notices at the top of a package's scripts. */
function copyrightHeaders(folder) {
  const scripts = readdirSync(new URL(folder, DASHBOARD), { recursive: true }).filter((name) => name.endsWith(".js"));
  const headers = scripts.flatMap((name) => read(`${folder}/${name}`).match(/^\/\/ Copyright.*(?:\n\/\/.*)*/) ?? []);
  return [...new Set(headers)].sort().map((header) => header.replace(/^\/\/ ?/gm, ""));
}
