// State of the page, stored in its address, so that a shared link shows the same page.

import { own } from "../data/own";
import type { Filter } from "../live/request";
import { PERIODS, isRange } from "./ranges";

export const VIEWS = [
  "now",
  "url",
  "flow",
  "sites",
  "board",
  "events",
  "compare",
  "links",
  "authors",
  "check",
  "dead",
  "traffic",
  "goals",
  "settings",
] as const;
export type ViewName = (typeof VIEWS)[number];

/**
 * Values by condition: a dimension, with `!` after it for "is not", or `*` for "contains". An event must meet all
 * conditions. A plain dimension selects any of its values.
 */
export type Filters = Readonly<Record<string, readonly string[]>>;

/** Readers of the pages that are counted. */
export type Audience = "people" | "bots";

export interface Address {
  view: ViewName;
  /** Empty for the busiest site. */
  site: string;
  /** URL of the URL view. */
  url: string;
  /** Page whose links the Homepage view shows. Empty for the homepage. */
  linksOf: string;
  /** Kind whose events of the range the Events view lists. Empty for the events that arrive now. */
  kind: string;
  /** Name of a range, or two dates. */
  range: string;
  /** Measure of the chart and the tables. Empty for the main one. */
  measure: string;
  audience: Audience;
  where: Filters;
  /** Chosen dimension of each panel. */
  panels: Readonly<Record<string, string>>;
  /** True to list all URLs that contain `search`. */
  all: boolean;
  search: string;
  /** Comparison of the Traffic view: the name of an earlier period, or its first day. Empty for the usual. */
  versus: string;
  /** Milliseconds between updates; 0 for the default. */
  every: number;
}

export const DEFAULT_RANGE = "24h";
const WHERE = "where.";
const PANEL = "panel.";
/** Parameters that the Now view does not have. */
const NOT_OF_NOW = /^(range|measure|audience|all|panel\.(?!now\.).*)$/;

export function parseAddress(query: string): Address {
  const parameters = new URLSearchParams(query);
  const where = new Map<string, string[]>();
  const panels: Record<string, string> = {};
  for (const [name, value] of parameters) {
    if (name.startsWith(PANEL)) panels[name.slice(PANEL.length)] = value;
    if (!name.startsWith(WHERE)) continue;
    const field = name.slice(WHERE.length);
    where.set(field, withoutSpellings(parseCondition(field).dimension, [...(where.get(field) ?? []), value]));
  }
  const range = parameters.get("range") ?? "";
  const versus = parameters.get("versus") ?? "";
  const view = VIEWS.find((view) => view === parameters.get("view")) ?? "now";
  return {
    // Mails name a range without a view.
    view: view === "now" && [...parameters.keys()].some((name) => NOT_OF_NOW.test(name)) ? "traffic" : view,
    site: (parameters.get("site") ?? "").toLowerCase(),
    url: parameters.get("url") ?? "",
    linksOf: parameters.get("of") ?? "",
    kind: parameters.get("kind") ?? "",
    range: isRange(range) ? range : DEFAULT_RANGE,
    measure: parameters.get("measure") ?? "",
    audience: parameters.get("audience") === "bots" ? "bots" : "people",
    where: Object.fromEntries(where),
    panels,
    all: parameters.has("all"),
    search: parameters.get("search") ?? "",
    versus: Object.hasOwn(PERIODS, versus) ? versus : validDate(versus),
    every: Math.max(0, Number.parseInt(parameters.get("every") ?? "0", 10) || 0),
  };
}

function validDate(text: string): string {
  return /^\d{4}-\d\d-\d\d$/.test(text) && !Number.isNaN(Date.parse(text)) ? text : "";
}

/** Returns the shortest query string for an address. */
export function formatAddress(address: Address): string {
  const parameters = new URLSearchParams();
  const put = (name: string, value: string, usual = "") => value !== usual && parameters.append(name, value);
  put("site", address.site);
  put("view", address.view, "now");
  if (address.view === "url") put("url", address.url);
  if (address.view === "links") put("of", address.linksOf);
  if (address.view === "events") put("kind", address.kind);
  put("range", address.range, DEFAULT_RANGE);
  if (address.view === "traffic") put("versus", address.versus);
  put("measure", address.measure);
  put("audience", address.audience, "people");
  for (const [dimension, values] of Object.entries(address.where)) {
    for (const value of values) parameters.append(WHERE + dimension, value);
  }
  for (const [panel, dimension] of Object.entries(address.panels)) parameters.append(PANEL + panel, dimension);
  if (address.all && address.view === "traffic") {
    parameters.append("all", "1");
    put("search", address.search);
  }
  if (address.every > 0) put("every", String(address.every));
  const text = new URLSearchParams(
    [...parameters].filter(([name]) => address.view !== "now" || !NOT_OF_NOW.test(name)),
  ).toString();
  // Slashes are valid in a query string, and easier to read.
  return text === "" ? "" : `?${text.replaceAll("%2F", "/")}`;
}

/** Returns true if the text is valid as the name of a site. */
export function isSite(text: string): boolean {
  return text !== "" && !/[\s\p{Cc}/*?#@]/u.test(text);
}

export const OPERATORS = { "": "is", "!": "is not", "*": "contains" };

export function parseCondition(condition: string) {
  const dimension = condition.replace(/[!*]$/, "");
  return { dimension, operator: condition.slice(dimension.length) as keyof typeof OPERATORS };
}

/** Returns true for a code like `DE`. A screen has one row for all its spellings. */
export function isCode(dimension: string, value: string): boolean {
  return /^(more\.)?(country|subdivision|currency|language)$/.test(dimension) && /^\w{2,3}(-\w{1,3})?$/.test(value);
}

function withoutSpellings(dimension: string, values: readonly string[]): string[] {
  const isSame = (value: string, other: string) =>
    other === value || (isCode(dimension, value) && other.toLowerCase() === value.toLowerCase());
  return values.filter((value, at) => values.findIndex((other) => isSame(value, other)) === at);
}

/** Returns the filters of a saved view or a shared link, as an address has them. */
export function toWhere(filters: readonly Filter[]): Filters {
  const where = new Map<string, string[]>();
  for (const { dimension, in: listed = [], notIn = [], containsAnyCase } of filters) {
    const condition = dimension + (containsAnyCase ? "*" : listed.length > 0 ? "" : "!");
    const values = containsAnyCase ? [containsAnyCase] : [...listed, ...notIn];
    where.set(condition, withoutSpellings(dimension, [...(where.get(condition) ?? []), ...values]));
  }
  return Object.fromEntries(where);
}

/** Returns the change of an address that chooses the content of a card, or with an empty value its default. */
export function withPanel(name: string, value: string) {
  return ({ panels: { [name]: _, ...panels } }: Pick<Address, "panels">) => ({
    panels: value === "" ? panels : { ...panels, [name]: value },
  });
}

/** Adds a value to the filters, or removes it. */
export function toggleFilter(where: Filters, dimension: string, value: string): Filters {
  const had = own(where, dimension) ?? [];
  const values = had.includes(value) ? had.filter((other) => other !== value) : [...had, value];
  const { [dimension]: _, ...others } = where;
  return values.length === 0 ? others : { ...others, [dimension]: values };
}
