// Reads the code of a shop's page in the manual, so that the tests run what a reader copies.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { EDGE } from "../real/proxied-world.mjs";
import { SITE } from "../world.mjs";

const run = promisify(execFile);

export class Recipe {
  /** @param {string} page */
  constructor(page) {
    const text = readFileSync(new URL(`../../../docs/${page}.md`, import.meta.url), "utf8");
    this.text = text.replaceAll("https://edge.example.com", EDGE).replaceAll("example.com", SITE);
  }

  /** @param {string} language */
  blocks(language) {
    const blocks = [...this.text.matchAll(/^```(\w+)\n(.*?)\n```/gms)].filter((block) => block[1] === language);
    assert.ok(blocks.length, `the page has no block of ${language}`);
    return blocks.map((block) => block[2]);
  }

  /**
   * Runs the commands of the page, and returns sorted rows of source, currency, conversions and revenue.
   * @param {string} coordinator Its address.
   * @returns {Promise<[string, string, number, number][]>}
   */
  async revenue(coordinator) {
    const commands = this.blocks("sh")[0].replace("127.0.0.1:8100", coordinator);
    const tools = `curl() { command curl --noproxy '*' --fail "$@" >&2; }; tidemark() { "$TIDEMARK_PROGRAM" "$@" --at http://${coordinator} --json; }`;
    const { stdout } = await run("bash", ["-ec", `${tools}\n${commands}`]);
    return JSON.parse(stdout).rows.sort();
  }
}
