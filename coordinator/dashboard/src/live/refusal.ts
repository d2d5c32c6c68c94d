// Refusals: errors of the server that a repetition does not change.

import { Code, ConnectError } from "@connectrpc/connect";
import { IS_SHARED_PAGE, notifyUnauthenticated } from "./token";

const PERMANENT = [Code.InvalidArgument, Code.Unimplemented];

/**
 * Texts for people, by the cause of a denial. The server speaks of tokens and scopes, which a person may not
 * have.
 */
const NO_ACCESS = new Map([
  ["needs_site", "this site"],
  ["needs_all_sites", "all sites together"],
  ["needs_scope_events", "single events"],
  ["needs_scope_query", "the numbers of sites"],
]);

/** Returns the text for a permission that the server has denied. */
export function denialOf({ cause, message }: { cause?: string | null; message: string }): string {
  const subject = NO_ACCESS.get(cause ?? "");
  return subject === undefined ? message : `You have no access to ${subject}. Ask the person who looks after Tidemark.`;
}

/** Returns the text for an error over HTTP. If the session has ended, the page also turns to the sign-in. */
export function httpRefusalOf(status: number, error: { cause?: string | null; message: string }): string {
  if (status !== 401) return denialOf(error);
  notifyUnauthenticated();
  return "your session has ended: sign in again";
}

/** Returns the text of a refusal, or undefined for any other error. */
export function refusalOf(error: unknown): string | undefined {
  const { code, metadata, rawMessage } = ConnectError.from(error);
  if (code === Code.Unauthenticated)
    return IS_SHARED_PAGE ? "This link is not available at the moment." : "You are not signed in.";
  if (code === Code.PermissionDenied) return denialOf({ cause: metadata.get("tidemark-cause"), message: rawMessage });
  return PERMANENT.includes(code) ? rawMessage : undefined;
}
