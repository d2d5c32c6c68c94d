// Amounts of money. Different currencies are never added up.

import { type Entry, number, text } from "./answer";
import { REVENUE_CENTS } from "../state/schema";
import { NONE } from "../text/format";

/** Amounts in the smallest unit of each currency. The key is empty if events name none. */
export type Money = ReadonlyMap<string, number>;

/** Key of all amounts whose currency is not a three-letter code. */
const INVALID = "(invalid currency)";
/** Currencies that a text names. */
const MAX_SHOWN = 3;
/** Whole units from which an amount is rounded, like "€1.2B". */
const SHORT_FROM = 1e9;

export function addMoney(parts: Iterable<readonly [currency: string, amount: number]>): Money {
  const money = new Map<string, number>();
  for (const [currency, amount] of parts) money.set(currency, (money.get(currency) ?? 0) + amount);
  return new Map([...money].filter(([, amount]) => amount !== 0));
}

export function readMoney(rows: readonly Entry[], column: string): Money {
  return addMoney(rows.map((row) => [readCurrency(row), number(row[column]) ?? 0]));
}

/** Returns true if a row has amounts, but no sum of them. */
export function mixesCurrencies(row: Entry | undefined, measure: string): boolean {
  return measure === REVENUE_CENTS && row?.[measure] === null;
}

export function readCurrency(row: Entry): string {
  const currency = text(row, "currency") || text(row, "more.currency");
  return currency === "" || isCode(currency) ? currency : INVALID;
}

function isCode(currency: string): boolean {
  return /^[a-z]{3}$/i.test(currency);
}

/**
 * Returns the decimal places of ISO 4217, as common/model/src/data/digits.rs does. Those of browsers differ, for example
 * for the forint.
 */
function decimals(currency: string): number {
  if (/^(BIF|CLP|DJF|GNF|ISK|JPY|KMF|KRW|PYG|RWF|UGX|UYI|VND|VUV|XAF|XOF|XPF)$/i.test(currency)) return 0;
  return /^(BHD|IQD|JOD|KWD|LYD|OMR|TND)$/i.test(currency) ? 3 : 2;
}

export function inWholeUnits(amount: number, currency: string): number {
  return amount / 10 ** decimals(currency);
}

export function formatAmount(amount: number, currency: string): string {
  const units = inWholeUnits(amount, currency);
  const places = decimals(currency);
  const digits: Intl.NumberFormatOptions =
    Math.abs(units) < SHORT_FROM
      ? { minimumFractionDigits: places, maximumFractionDigits: places }
      : { notation: "compact", maximumSignificantDigits: 4 };
  return isCode(currency)
    ? units.toLocaleString("en", { ...digits, style: "currency", currency })
    : `${units.toLocaleString("en", digits)} ${currency}`.trim();
}

/**
 * Formats the largest amounts in the order of their codes, and counts the others: "€120.00 − £5.00 + $9.90 + 2 more". A
 * line can break only before a sign.
 */
export function formatMoney(money: Money): string {
  const largest = [...money].sort(([, a], [, b]) => Math.abs(b) - Math.abs(a)).slice(0, MAX_SHOWN);
  const parts = largest
    .sort(([a], [b]) => Number(a === INVALID) - Number(b === INVALID) || a.localeCompare(b, "en"))
    .map(([currency, amount], at) =>
      at === 0
        ? formatAmount(amount, currency)
        : `${amount < 0 ? "−" : "+"}\u00a0${formatAmount(Math.abs(amount), currency)}`,
    );
  if (money.size > MAX_SHOWN) parts.push(`+\u00a0${money.size - MAX_SHOWN}\u00a0more`);
  return parts.join(" ") || NONE;
}
