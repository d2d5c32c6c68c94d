// Refusals: errors of the server that a repetition does not change.

import { Code, ConnectError } from "@connectrpc/connect";
import { IS_SHARED_PAGE } from "./token";

const PERMANENT = [Code.InvalidArgument, Code.Unimplemented];

/**
 * Texts for people, by a part of the server's text. The server speaks of tokens and scopes, which a person may not
 * have.
 */
const NO_ACCESS = [
  ["not valid for this site", "this site"],
  ["not valid for all sites", "all sites together"],
  ["lacks the scope events", "single events"],
  ["lacks the scope query", "the numbers of sites"],
] as const;

/** Returns the text for a permission that the server has denied. */
export function denialOf(message: string): string {
  const subject = NO_ACCESS.find(([part]) => message.includes(part))?.[1];
  return subject === undefined ? message : `You have no access to ${subject}. Ask the person who looks after Tidemark.`;
}

/** Returns the text of a refusal, or undefined for any other error. */
export function refusalOf(error: unknown): string | undefined {
  const { code, rawMessage } = ConnectError.from(error);
  if (code === Code.Unauthenticated)
    return IS_SHARED_PAGE ? "This link is not available at the moment." : "You are not signed in.";
  if (code === Code.PermissionDenied) return denialOf(rawMessage);
  return PERMANENT.includes(code) ? rawMessage : undefined;
}
