// Formats numbers of the Flow view.

import { duration, exact, fine } from "../../text/format";

const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** Formats with all digits up to 100,000, and then in short form. */
export function compact(count: bigint): string {
  return count < 100_000n ? exact(count) : SHORT.format(count);
}

export function rate(perSecond: number): string {
  return `${fine(perSecond)}/s`;
}

/** Formats a delay. */
export function lag(ms: bigint | number): string {
  return Number(ms) === 0 ? "up to date" : `${duration(Number(ms))} behind`;
}
