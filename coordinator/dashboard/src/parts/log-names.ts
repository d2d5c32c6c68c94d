// Dimensions and measures that menus offer only if a site has access logs.

import { useState } from "preact/hooks";
import { figure } from "../answers/answer";
import { askOnce } from "../live";
import type { Scope } from "../queries";

const OF_LOGS = ["request", "status", "requests", "bytes"];
const TIMEOUT_MS = 10_000;

/**
 * Returns the names that a menu offers, and a function for the moment when it opens. Only logs have `bytes`. Their
 * names come last, so that their late arrival moves no other item.
 */
export function useLogNames(scope: Scope, names: string[], chosen: string): [string[], () => void] {
  const { site, range, schema, audience } = scope;
  const [siteWithLogs, setSiteWithLogs] = useState("");
  const ofLogs = names.filter((name, at) => at > 0 && OF_LOGS.includes(name));
  if (ofLogs.length === 0 || audience === "bots" || !schema.measures.has("bytes")) return [names, () => undefined];
  function load() {
    // After a failure the menu asks again the next time.
    askOnce({ sent: { site, from: range.from, to: range.to, measures: ["bytes"] } }, TIMEOUT_MS).then(
      ({ sent }) => figure(sent, "bytes") && setSiteWithLogs(site),
      () => undefined,
    );
  }
  const others = names.filter((name) => !ofLogs.includes(name));
  return [[...others, ...ofLogs.filter((name) => siteWithLogs === site || name === chosen)], load];
}
