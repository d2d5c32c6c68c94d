// Requests for the lists that the cluster keeps with a site: notes, goals, saved views, shared links, and the
// dimensions beyond the schema.

import { httpRefusalOf } from "./refusal";
import { SettingsError } from "./settings";
import { authorization } from "./token";

const TIMEOUT_MS = 20_000;

/** Reads or changes a list, and returns the reply. The message of an error says what to do. */
export async function exchange<Reply>(path: string, method: string, parameters: Record<string, string>, body?: object) {
  const options = {
    method,
    headers: authorization(),
    body: body ? JSON.stringify(body) : null,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  };
  const response = await fetch(`v1/${path}?${new URLSearchParams(parameters)}`, options).catch(() => undefined);
  const reply = await response?.json().catch(() => undefined);
  if (response?.ok && reply) return reply as Reply;
  // The message of an outage names servers.
  if (!response || !reply?.message || response.status === 503)
    throw new SettingsError("the server does not answer, try again");
  throw new SettingsError(httpRefusalOf(response.status, reply), response.status, reply.field);
}

/** The same for a reply that is only the list. */
export async function requestList<Item>(
  list: "notes" | "goals" | "dimensions",
  method: string,
  parameters: Record<string, string>,
  body?: object,
): Promise<Item[]> {
  return (await exchange<Record<typeof list, Item[]>>(list, method, parameters, body))[list];
}
