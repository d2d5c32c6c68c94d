// Requests for the shared links of a site.

import { denialOf } from "../../live/refusal";
import { authorization } from "../../live/token";

export interface NewLink {
  name: string;
  /** RFC 3339, or a date for its first moment. */
  expires: string;
  author?: string;
  section?: string;
  origins: string[];
}

export interface SharedLink extends NewLink {
  id: string;
  /** Token or account that made the link. */
  maker?: string;
}

export interface Reply {
  links: SharedLink[];
  /** Id and path of a new link. */
  id?: string;
  path?: string;
}

const TIMEOUT_MS = 20_000;

/** Returns the links after a change, or a text about the failure. */
export async function exchangeLinks(
  method: string,
  parameters: { site: string; id?: string },
  link?: NewLink,
): Promise<Reply | string> {
  const options = {
    method,
    headers: authorization(),
    body: link ? JSON.stringify(link) : null,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  };
  const response = await fetch(`v1/shared-links?${new URLSearchParams(parameters)}`, options).catch(() => undefined);
  const reply = await response?.json().catch(() => undefined);
  if (!response || !reply || response.status >= 500)
    return "Tidemark does not answer at the moment. Try again in a minute.";
  if (response.ok) return reply;
  if (response.status === 401) return "You are not signed in.";
  if (response.status === 403) return denialOf(reply);
  return `That did not work: ${reply.field === null || reply.field === "origins" ? "" : `the ${reply.field} `}${reply.message}.`;
}
