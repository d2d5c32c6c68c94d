// Renames the variables of a minified script so that it compresses better: node rename.mjs FILE
//
// A minifier deals out names in order, so equal expressions in different functions get different letters. This tries other letters, and keeps
// each change that does not make the compressed script longer. That saves about 1 %, which the tracker needs to stay under 6 KB.
// The script must have no shorthand properties.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { parse } from "acorn";
import { analyze } from "eslint-scope";
import { deflateRaw } from "pako";

/** @type {import("acorn").Options} */
const SYNTAX = { ecmaVersion: 2017, ranges: true };
/** By their frequency in scripts. */
const LETTERS = [..."etoiranlscdmuphfyvgbwkOSj_MNCT$DRxHLPqWAB"];
/** Each takes some seconds of the build, and the last ones save only a few bytes. */
const ROUNDS = 8;
/** Letters that a variable tries beyond one for each rival. */
const SPARE_LETTERS = 4;

/** @typedef {{ name: string, uses: { start: number, end: number }[], rivals: Set<Variable> }} Variable */

/**
 * Returns the variables, each with the positions of its name, and with the rivals that must have another name.
 * @param {string} script
 * @returns {Variable[]}
 */
function findVariables(script) {
  const { scopes } = analyze(parse(script, SYNTAX), SYNTAX);
  const variables = new Map();
  for (const found of scopes.flatMap((scope) => scope.variables).filter((variable) => variable.defs.length)) {
    const uses = new Set([...found.identifiers, ...found.references.map((reference) => reference.identifier)]);
    variables.set(found, { name: found.name, uses: [...uses], rivals: new Set() });
  }
  for (const [{ scope }, variable] of variables) {
    for (const found of [...scope.variables, ...scope.through.map((reference) => reference.resolved)]) {
      const rival = variables.get(found) ?? variable;
      variable.rivals.add(rival);
      rival.rivals.add(variable);
    }
  }
  return [...variables.values()];
}

/**
 * Gives a variable another name. Rivals exchange the two names with it, and so do their rivals.
 * @param {Variable} variable
 * @param {string} name
 */
function exchange(variable, name) {
  const before = variable.name;
  const chain = new Set([variable]);
  for (const { rivals } of chain) for (const rival of rivals) if (rival.name === name || rival.name === before) chain.add(rival);
  for (const member of chain) member.name = member.name === name ? before : name;
}

/** @param {string} script */
function rename(script) {
  const variables = findVariables(script);
  const uses = variables.flatMap((variable) => variable.uses.map(({ start, end }) => ({ start, end, variable }))).sort((a, b) => a.start - b.start);
  const print = () => script.slice(0, uses[0].start) + uses.map(({ end, variable }, at) => variable.name + script.slice(end, uses[at + 1]?.start)).join("");
  // Unlike the zlib of Node.js, this gives the same sizes on all machines.
  const size = () => deflateRaw(Buffer.from(print()), { level: 9 }).length;
  let least = size();
  for (let round = 0; round < ROUNDS; round++) {
    for (const variable of variables) {
      // Common letters come last, so that they win ties.
      for (const letter of LETTERS.slice(0, variable.rivals.size + SPARE_LETTERS).reverse()) {
        const before = variable.name;
        exchange(variable, letter);
        const bytes = size();
        if (bytes > least) exchange(variable, before);
        else least = bytes;
      }
    }
  }
  return print();
}

const script = readFileSync(process.argv[2], "utf8");
const renamed = rename(script);
const useCounts = (text) => findVariables(text).map((variable) => variable.uses.length);
assert.deepEqual(useCounts(renamed), useCounts(script), "a name hides another variable");
writeFileSync(process.argv[2], renamed);
