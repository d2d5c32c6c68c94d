// Authors with their addresses, as people type them into a mail: `Ann Lee <ann@example.com>, Ben <ben@example.com>`.

import type { MailAuthor } from "../live/settings";

const ENTRY = /[\s,;]*"?([^<>]*?)"?\s*<\s*([^<>]*?)\s*>/g;

/** Returns the authors; undefined unless each has a name and an address. */
export function parseAuthors(text: string): MailAuthor[] | undefined {
  const authors = [...text.matchAll(ENTRY)].map(([, name = "", to = ""]) => ({ name, to }));
  const hasRest = /[^\s,;]/.test(text.replaceAll(ENTRY, ""));
  const lacksName = authors.some(({ name }) => name === "" || name.includes("@"));
  return hasRest || lacksName || authors.length === 0 ? undefined : authors;
}
