// Refusals: errors of the server that a repetition does not change.

import { Code, ConnectError } from "@connectrpc/connect";

const PERMANENT = [Code.InvalidArgument, Code.Unimplemented, Code.PermissionDenied];

/** Texts for people, by a part of the server's text. The server speaks of tokens and scopes, which a person may not have. */
const NO_ACCESS = [
  ["not valid for this site", "this site"],
  ["not valid for all sites", "all sites together"],
  ["lacks the scope events", "single events"],
  ["lacks the scope query", "the numbers of sites"],
] as const;

/** Returns the text of a refusal, or undefined for any other error. */
export function refusalOf(error: unknown): string | undefined {
  const { code, rawMessage } = ConnectError.from(error);
  if (code === Code.Unauthenticated) return "You are not signed in.";
  const denied = code === Code.PermissionDenied && NO_ACCESS.find(([part]) => rawMessage.includes(part));
  if (denied) return `You have no access to ${denied[1]}. Ask the person who looks after Tidemark.`;
  return PERMANENT.includes(code) ? rawMessage : undefined;
}
