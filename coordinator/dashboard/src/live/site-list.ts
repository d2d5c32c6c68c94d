// Requests for the lists that the cluster keeps with a site: notes, goals, and the dimensions beyond the schema.

import { authorization } from "./token";

const TIMEOUT_MS = 20_000;

/** Reads or changes a list, and returns all its items. The message of an error says what to do. */
export async function requestList<Item>(
  list: "notes" | "goals" | "dimensions",
  method: string,
  parameters: Record<string, string>,
  body?: object,
): Promise<Item[]> {
  const options = {
    method,
    headers: authorization(),
    body: body ? JSON.stringify(body) : null,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  };
  const response = await fetch(`v1/${list}?${new URLSearchParams(parameters)}`, options).catch(() => undefined);
  const reply: ({ message?: string } & Partial<Record<typeof list, Item[]>>) | undefined = await response
    ?.json()
    .catch(() => undefined);
  const items = reply?.[list];
  if (items) return items;
  // The message of an outage names servers.
  throw new Error((response?.status === 503 ? undefined : reply?.message) ?? "the server does not answer, try again");
}
