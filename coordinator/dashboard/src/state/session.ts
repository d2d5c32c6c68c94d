// Session of the person: its state at the coordinator, its renewal, signing in and out.
//
// All tabs of the browser stay in the same state. Scripts cannot read the cookie.

import { useEffect, useState } from "preact/hooks";
import { DONE, type Stop, poll } from "../live/poll";
import type { Filter } from "../live/request";
import { IS_SHARED_PAGE, authorization, linkFilters, onUnauthenticated } from "../live/token";

export interface SignedIn {
  state: "signed_in";
  method: "token" | "oidc" | "proxy";
  name: string | null;
}

export interface SignedOut {
  state: "signed_out";
  /** Name of the reason, if the person has tried to sign in or was signed in. */
  problem: string | null;
  /** Address that leads to the company's provider, if there is one. */
  signInUrl: string | null;
  /** True if the provider may continue the session without a question. */
  canResume: boolean;
}

/** The page was opened through a shared link. */
interface Shared {
  state: "shared";
  /** One site, or a list. */
  site: string;
  filters: Filter[];
  /** True if the link also shows conversions, and what stands behind its views. */
  goals: boolean;
  basis: boolean;
}

/** A coordinator without tokens is open to everyone. */
export type Session = SignedIn | SignedOut | Shared | { state: "open" };

const RENEW_MS = 5 * 60_000;
const RETRY_MS = 2_000;
/** Least time between two reloads, in case a reload does not help. */
const RELOAD_MS = 30_000;

/** A link has no session to share, and browsers may refuse the channel in a frame. */
const tabs = IS_SHARED_PAGE ? undefined : new BroadcastChannel("tidemark.session");
const listeners = new Set<(session: Session) => void>();
const providerProblem = takeProviderProblem();
let current: Session | undefined;
let stopChecks: Stop | undefined;
let hasRefusedCall = false;

/** Returns the session, or undefined until the coordinator has replied. */
export function useSession(): Session | undefined {
  const [session, setSession] = useState(current);
  useEffect(() => {
    setSession(current);
    listeners.add(setSession);
    return () => void listeners.delete(setSession);
  }, []);
  return session;
}

/** Starts to follow the session. Call it once. */
export function followSession(): void {
  if (tabs) tabs.onmessage = check;
  onUnauthenticated(() => {
    // All calls of a page are refused at once.
    if (!hasRefusedCall) check();
    hasRefusedCall = true;
  });
  check();
}

/** Removes the problem that the way back from the provider has added to the address, and returns it. */
function takeProviderProblem(): string | null {
  const url = new URL(location.href);
  const problem = url.searchParams.get("sign_in");
  if (problem === null) return null;
  url.searchParams.delete("sign_in");
  history.replaceState(null, "", url);
  return problem;
}

export async function fetchSession(): Promise<Session | undefined> {
  try {
    const response = await fetch("session", { headers: authorization(), redirect: "manual" });
    // The coordinator has a page for a link that has ended.
    if (IS_SHARED_PAGE && response.status === 401) reloadSoon(RETRY_MS);
    // The session of a proxy has ended. The proxy shows its own sign-in only for a whole page.
    if (current !== undefined && (response.type === "opaqueredirect" || response.status === 401)) reloadSoon();
    // A proxy may hide the route.
    if (response.status === 404) return { state: "open" };
    return response.ok ? ((await response.json()) as Session) : undefined;
  } catch {
    return undefined;
  }
}

/** Checks the session now, and regularly from then on. The reply to an earlier check no longer counts. */
function check(): void {
  stopChecks?.();
  stopChecks = poll(async (stopped) => {
    const session = await fetchSession();
    if (stopped.aborted) return DONE;
    if (session?.state === "signed_out") showSignedOut(session);
    else if (session) showSignedIn(session);
    const isUnconfirmed = session?.state === "signed_out" && session.problem === "unconfirmed_session";
    return session && !isUnconfirmed ? RENEW_MS : RETRY_MS;
  });
}

function showSignedOut(session: SignedOut): void {
  if (session.canResume && session.signInUrl !== null && (providerProblem === null || current?.state === "signed_in")) {
    location.replace(providerLink(session.signInUrl, "none"));
    return;
  }
  if (current?.state === "signed_out") return;
  const problem = current ? (session.problem ?? "signed_out") : (providerProblem ?? session.problem);
  publish({ ...session, problem });
}

function showSignedIn(session: Session): void {
  if (current === undefined) {
    // Other tabs may still wait on the page for signing in.
    if (session.state === "signed_in") tabs?.postMessage(null);
    publish(session);
  } else if (JSON.stringify(session) !== JSON.stringify(current)) {
    // Nothing that the page has loaded for another person may stay.
    location.reload();
  }
  // A refused stream does not open again by itself.
  if (hasRefusedCall) reloadSoon();
}

function reloadSoon(minAgeMs = RELOAD_MS): void {
  setTimeout(() => location.reload(), minAgeMs - performance.now());
}

function publish(session: Session): void {
  current = session;
  if (session.state === "shared") linkFilters.push(...session.filters);
  for (const listener of listeners) listener(session);
}

/** Returns the address that leads to the provider, and back to this view. */
export function providerLink(signInUrl: string, prompt?: "none" | "login"): string {
  return `${signInUrl}?${new URLSearchParams({ link: location.search + location.hash, ...(prompt && { prompt }) })}`;
}

/** Signs in and reloads the page, or returns the name of the problem. */
export function signIn(token: string): Promise<string | undefined> {
  return begin("session", { token });
}

/**
 * The same with the secret of an invitation. Only a person without a name gets this one. An empty address changes
 * nothing.
 */
export function join(secret: string, name: string, email: string): Promise<string | undefined> {
  return begin("session-by-link", { secret, name, email });
}

/** Returns true if the server sends links by mail, or undefined until it has replied. */
export function useOffersMailedLinks(): boolean | undefined {
  const [isOffered, setOffered] = useState<boolean>();
  useEffect(() => {
    fetch("link-by-mail", { headers: authorization() })
      .then((response) => response.json())
      .then(
        (offer) => setOffered(offer.isOffered === true),
        () => undefined,
      );
  }, []);
  return isOffered;
}

/** Returns false if the server has not taken the request. Its reply is the same for known and unknown addresses. */
export async function askForMailedLink(email: string): Promise<boolean> {
  const request = { method: "POST", headers: authorization(), body: JSON.stringify({ email }) };
  const response = await fetch("link-by-mail", request).catch(() => undefined);
  return response?.ok === true;
}

/** Moves the secret of an invitation from the address to the tab's history, which outlasts a reload, and returns it. */
export function takeInvitation(): string | undefined {
  if (IS_SHARED_PAGE) return undefined;
  const invitation = /^#join=(.+)/.exec(location.hash)?.[1];
  if (invitation !== undefined) history.replaceState({ invitation }, "", location.pathname + location.search);
  return history.state?.invitation;
}

/** Forgets the invitation, if there is one, and loads the dashboard. */
export function leaveInvitation(): void {
  history.replaceState(null, "");
  location.reload();
}

/** Returns the person of an invitation without using it up, or the name of the problem. */
export async function previewInvitation(secret: string): Promise<{ name: string; role: string } | string> {
  try {
    const body = JSON.stringify({ secret, preview: true });
    const response = await fetch("session-by-link", { method: "POST", headers: authorization(), body });
    const reply = await response.json();
    return response.ok ? reply : reply.code;
  } catch {
    return "unreachable";
  }
}

async function begin(route: string, credentials: object): Promise<string | undefined> {
  try {
    const response = await fetch(route, {
      method: "POST",
      headers: authorization(),
      body: JSON.stringify(credentials),
    });
    if (!response.ok) {
      const { code, field } = (await response.json()) as { code: string; field?: string | null };
      return field === "email" ? "invalid_email" : code;
    }
  } catch {
    return "unreachable";
  }
  if ((await fetchSession())?.state === "signed_out") return "no_cookie";
  leaveInvitation();
  return undefined;
}

/** Signs out in all tabs. Returns false if the coordinator has not confirmed it. */
export async function signOut(): Promise<boolean> {
  const response = await fetch("session", { method: "DELETE", headers: authorization() }).catch(() => undefined);
  if (!response?.ok) return false;
  tabs?.postMessage(null);
  check();
  return true;
}
