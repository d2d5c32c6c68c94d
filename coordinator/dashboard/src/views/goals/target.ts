// Typed targets of goals and steps: a kind of events, a page, or a pattern of pages.

import { type Doubt, doubtValue } from "../../parts/changes/doubts";
import { typedPage } from "../../text/typed-page";
import type { Target } from "./goal";

/** Returns the page of a path, a link or a pattern. Any other text is a kind of events. */
export function typedTarget(site: string, typed: string): Target {
  const url = typedPage(site, typed);
  return /^(\/|https?:\/\/)/.test(url) ? { url } : { kind: typed };
}

export function doubtTarget(site: string, input: Pick<Doubt, "field" | "typed">, target: Target): Promise<Doubt[]> {
  return "url" in target ? doubtValue(site, input, "url", target.url) : doubtValue(site, input, "kind", target.kind);
}
