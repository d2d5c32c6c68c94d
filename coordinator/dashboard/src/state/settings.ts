// Settings of owners as the page knows them, and the rights of the person.
//
// The rights only hide controls. The server checks each change.

import { createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { DONE, poll } from "../live/poll";
import { type Settings, type SettingsError, fetchSettings } from "../live/settings";
import { includesSite, listRecords } from "./records";
import { useSession } from "./session";

const CHANGED = "tidemark-settings-changed";
/** An open page learns in this time that its site was removed. The coordinator answers from memory. */
const RIGHTS_POLL_MS = 10_000;
const RETRY_MS = 3_000;
const NO_RIGHTS: Settings = { editorOf: [], ownerOf: [], email: null, records: [], fixed: [] };

/** Rights and sites. Undefined until they are known, and without a sign-in. */
export const Installation = createContext<Settings | undefined>(undefined);

/** Makes all parts of the page read the settings again. */
export function announceChange(): void {
  dispatchEvent(new Event(CHANGED));
}

/** Returns a number that grows with each change that this page makes. */
export function useChangeCount(): number {
  const [count, setCount] = useState(0);
  useEffect(() => {
    const changed = () => setCount((count) => count + 1);
    addEventListener(CHANGED, changed);
    return () => removeEventListener(CHANGED, changed);
  }, []);
  return count;
}

/** Follows the settings of a site, or with an empty name those of the installation. */
export function useSettings(site: string, everyMs: number, isNeeded = true) {
  const [loaded, setLoaded] = useState<{ site: string; settings: Settings }>();
  const [problem, setProblem] = useState<string>();
  const changes = useChangeCount();
  useEffect(() => {
    async function renew(stopped: AbortSignal) {
      const reply = await fetchSettings(site).catch((error: SettingsError) => error);
      if (stopped.aborted) return DONE;
      const settings = reply instanceof Error ? (reply.status === 403 ? NO_RIGHTS : undefined) : reply;
      setProblem(reply instanceof Error ? reply.message : undefined);
      if (settings) setLoaded({ site, settings });
      return settings ? everyMs : RETRY_MS;
    }
    return isNeeded ? poll(renew, { onlyVisible: true }) : undefined;
  }, [site, changes, isNeeded]);
  return { settings: loaded?.site === site ? loaded.settings : undefined, problem };
}

/** Returns the value for `Installation`. A shared link and a coordinator without tokens have no roles to ask for. */
export function useInstallation(): Settings | undefined {
  return useSettings("", RIGHTS_POLL_MS, useSession()?.state === "signed_in").settings;
}

/** Returns true if the person may change goals, notes and shared links. */
export function useIsEditor(site: string): boolean {
  const isOpen = useSession()?.state === "open";
  return includesSite(useContext(Installation)?.editorOf, site) || isOpen;
}

/** Returns the sites of a list that the person may edit. */
export function useEditedSites(sites: readonly string[]): readonly string[] {
  const isOpen = useSession()?.state === "open";
  const editorOf = useContext(Installation)?.editorOf;
  return sites.filter((site) => isOpen || includesSite(editorOf, site));
}

/** Returns true for owners, and for tokens, whose scopes the page does not know. False for editors and viewers. */
export function useIsOperator(): boolean {
  const session = useSession();
  const settings = useContext(Installation);
  if (session?.state !== "signed_in") return session?.state === "open";
  const isToken = session.method === "token" && typeof settings?.email !== "string";
  return isToken || (settings?.ownerOf.length ?? 0) > 0;
}

/** Returns true if the person may read single events. A company group can have that right without an owner's role. */
export function useSeesEvents(): boolean {
  const isOperator = useIsOperator();
  return useContext(Installation)?.seesEvents === true || isOperator;
}

/** Returns the caller's own address if the caller is the only person who owns all sites and can sign in. */
export async function findOnlyOwner(): Promise<{ email: string } | undefined> {
  // Any name of a site lists all people for such an owner.
  const settings = await fetchSettings("example.com").catch(() => undefined);
  const owners = listRecords(settings, "person").filter(
    ({ role, sites, hasJoined, isSuspended }) => role === "owner" && sites.includes("*") && hasJoined && !isSuspended,
  );
  return owners.length === 1 && owners[0]?.isCaller ? { email: settings?.email ?? "" } : undefined;
}

/** Returns true if the person owns a site, or with `*` the installation. */
export function useIsOwner(site: string): boolean {
  return includesSite(useContext(Installation)?.ownerOf, site);
}
