// Requests for the records of owners, and their types.

import { httpRefusalOf } from "./refusal";
import type { Filter } from "./request";
import { authorization } from "./token";

export type Role = "viewer" | "editor" | "owner";

interface Contents {
  site: { timezone: string; origins: string[]; searchParameter: string };
  /** A restored backup has no `eraseAt`. */
  removal: { eraseAt: string | null; isErased: boolean };
  person: {
    name: string;
    role: Role;
    hasJoined: boolean;
    invitedUntil: string | null;
    /** Tokens and mails that a removal of the person suspends. */
    made: MadeRecord[];
    /** Number of mails that go to the person's address. */
    receives: number;
  };
  /** The token of a list of most read pages has its parameters as `question`. */
  token: { name: string; question: string };
  mail: {
    interval: string;
    to: string[];
    view: { name: string; filters: Filter[] } | null;
    authors: MailAuthor[];
    failures: MailFailure[] | null;
  };
  correction: { summary: string; reason: string; hidden: (HiddenEvents & { amount: number | null }) | null };
  import: {
    eventKind: string;
    product: string;
    views: number;
    firstDay: string;
    lastDay: string;
    state: "unfinished" | "stored" | "undone";
  };
}

export type MadeRecord = { id: string; sites: [string] } & (
  | { kind: "token"; name: string; question: string }
  | { kind: "mail"; interval: string; to: string[] }
);

export interface MailAuthor {
  name: string;
  to: string;
}

/** Receiver who lacks the last mail. */
export interface MailFailure {
  to: string;
  time: string;
  error: string;
  isRetried: boolean;
}

export type RecordKind = keyof Contents;

export type OwnerRecord<Kind extends RecordKind = RecordKind> = Contents[Kind] & {
  id: string;
  kind: Kind;
  /** Only a person can have several, or `*`. */
  sites: [string, ...string[]];
  author: string;
  created: string;
  canChange: boolean;
  isCaller: boolean;
  isSuspended: boolean;
};

/** Value of a file or a flag. */
export interface FixedSetting {
  kind: "site" | "timezone" | "group" | "token" | "mail" | "mailServer";
  sites: string[];
  text: string;
}

export interface Settings {
  editorOf: string[];
  ownerOf: string[];
  /** True if the caller may read the single events of some site. */
  seesEvents?: boolean;
  /** Address of the caller, which may be empty. Null unless the caller is an invited person. */
  email: string | null;
  records: OwnerRecord[];
  fixed: FixedSetting[];
}

export interface HiddenEvents {
  from: string;
  to: string;
  filters: Filter[];
}

export type Selection = { events: HiddenEvents & { ongoing?: boolean } } | { order: { id: string; time: string } };
type Move = Partial<Record<"page" | "host", { from: string; to: string }>>;

interface NewRecords {
  sites: { site: string; timezone: string; origins: string[]; searchParameter: string };
  removals: { site: string; confirmation: string };
  people: { id?: string; name: string; role: Role; sites: string[]; link?: false };
  tokens: { site: string; name: string };
  mails: { site: string; interval: string; view?: string } & ({ to: string[] } | { authors: MailAuthor[] });
  corrections: { site: string; reason: string } & (Selection | Move);
}

/** Tables and columns of an export, and those that the server has taken. */
export interface ImportLayout extends Record<"date" | "page" | "views" | "visitors", string | null> {
  tables: string[];
  table: string;
  columns: string[];
}

/** The server finds the table and the columns that the owner has not chosen. */
export type ImportChoice = Partial<Record<"table" | `${"date" | "page" | "views" | "visitors"}Column`, string>>;

export interface ImportResult {
  /** Its record. A preview has none. */
  id?: string;
  layout: ImportLayout;
  product: string;
  firstDay: string;
  lastDay: string;
  views: number;
  /** Pages and days to store. 0 if the same ones were imported before. */
  stored: number;
  /** Sentences on the rows that are left out, and on the views that are replaced. */
  notes: string[];
  badLines: number;
  problems: { line: number; reason: string }[];
}

export type ImportPreview = ImportResult | { layout: ImportLayout; question: string };

const TIMEOUT_MS = 45_000;
const IMPORT_TIMEOUT_MS = 600_000;

/** Failure of a request. If it has a field, the message continues the name of that field. */
export class SettingsError extends Error {
  constructor(
    message: string,
    readonly status = 0,
    readonly field: string | null = null,
  ) {
    super(message);
  }
}

async function request<Reply>(method: string, path: string, body: BodyInit | null, timeoutMs = TIMEOUT_MS) {
  const options = { method, body, headers: authorization(), signal: AbortSignal.timeout(timeoutMs) };
  const response = await fetch(`v1/${path}`, options).catch(() => undefined);
  const reply = await response?.json().catch(() => undefined);
  if (response?.ok && (reply || response.status === 204)) return reply as Reply;
  const fallback =
    response?.status === 413 ? "the file is too large: split it" : "the server does not answer: try again";
  const message = response && reply?.message ? httpRefusalOf(response.status, reply) : fallback;
  throw new SettingsError(message, response?.status, reply?.field);
}

/** Without a site, the reply has only the caller's rights and the sites. */
export function fetchSettings(site = ""): Promise<Settings> {
  return request("GET", site === "" ? "settings" : `settings?${new URLSearchParams({ site })}`, null);
}

export function postRecord<List extends keyof NewRecords>(list: List, record: NewRecords[List]) {
  return request<{ id: string; secret?: string }>("POST", `settings/${list}`, JSON.stringify(record));
}

/** Returns the address of a new list of most read pages, without its server. */
export function postMostRead(parameters: Record<string, string>) {
  return request<{ path: string }>("POST", `settings/most-read?${new URLSearchParams(parameters)}`, null);
}

export function deleteRecord(id: string): Promise<void> {
  return request("DELETE", `settings?${new URLSearchParams({ id })}`, null);
}

/** Sets the caller's address, or makes a link for another browser. */
export function changeOwnRecord(change: { email: string } | { link: true }) {
  return request<{ secret?: string }>("POST", "settings/me", JSON.stringify(change));
}

/** Ends a suspension. The caller becomes the author of a token or mail. */
export function resumeRecord(id: string): Promise<void> {
  return request("POST", `settings/resumptions?${new URLSearchParams({ id })}`, null);
}

/** Effect of a correction. Only that of an order has more than its events. */
export interface Preview {
  events: number;
  revenue?: { currency: string; cents: number }[];
  /** Other orders that cannot be told from this one. */
  equalOrders?: number;
  laterRefunds?: number;
}

export function previewCorrection(site: string, selection: Selection): Promise<Preview> {
  const body = JSON.stringify({ site, preview: true, ...selection });
  return request("POST", "settings/corrections", body);
}

export function previewImport(site: string, file: File, choice: ImportChoice): Promise<ImportPreview> {
  const parameters = new URLSearchParams({ site, preview: "true", ...choice });
  return request("POST", `imports?${parameters}`, file, IMPORT_TIMEOUT_MS);
}

export function postImport(site: string, file: File, choice: ImportChoice): Promise<ImportResult> {
  return request("POST", `imports?${new URLSearchParams({ site, ...choice })}`, file, IMPORT_TIMEOUT_MS);
}
