// Hooks for the state of the page: address, theme, day, schema and list of sites.

import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { own } from "../data/own";
import type { SiteCalendar } from "../gen/tidemark/v1/services_pb";
import { client, refusalOf } from "../live";
import { DONE, poll } from "../live/poll";
import { type Address, DEFAULT_RANGE, formatAddress, parseAddress } from "./address";
import { type Today, todayOf } from "./ranges";
import type { Schema } from "./schema";
import { setSiteZone } from "./zone";
import { useChangeCount } from "./settings";
import { answerOf } from "../live/change";
import { type SiteKind, findSiteKind, recentStoriesQuery } from "./stories";
import { hasSeveral, isList } from "./groups";

/** Part of an address, or a function that returns it from the current address. */
type AddressChange = Partial<Address> | ((address: Address) => Partial<Address>);

/** Changes a part of the address, with a new entry in the history of the browser, or in place. */
export type Navigate = (change: AddressChange, how?: "push" | "replace") => void;

/** Returns the address, and a function to change it. */
export function useAddress(): [Address, Navigate] {
  const [address, setAddress] = useState(() => parseAddress(location.search));
  useEffect(() => {
    const back = () => setAddress(parseAddress(location.search));
    addEventListener("popstate", back);
    return () => removeEventListener("popstate", back);
  }, []);
  // The address of the Now view has no range, so the range of the other views waits here.
  const keptRange = useRef(address.range);
  if (address.view !== "now" && address.view !== "url") keptRange.current = address.range;
  // A page that was opened from Now has the default range, until the person chooses another one.
  const isFromNow = useRef(false);
  if (address.view !== "url" || address.range !== DEFAULT_RANGE) isFromNow.current = address.view === "now";
  const navigate = useCallback<Navigate>((change, how = "push") => {
    const address = parseAddress(location.search);
    const changed = typeof change === "function" ? change(address) : change;
    const lacksRange = address.view === "now" || (address.view === "url" && isFromNow.current);
    const range = lacksRange && (changed.view ?? address.view) !== "url" ? keptRange.current : address.range;
    const next = { ...address, range, ...changed };
    const target = location.pathname + formatAddress(next);
    if (how === "replace") history.replaceState(null, "", target);
    else if (target !== location.pathname + location.search) history.pushState(null, "", target);
    setAddress((before) => withSameParts(before, parseAddress(location.search)));
    if (next.view !== address.view || next.url !== address.url) scrollTo(0, 0);
  }, []);
  return [address, navigate];
}

const EMPTY_POLL_MS = 2_000;
const SITES_POLL_MS = 60_000;

/**
 * Returns the next address with the objects of the last one where they are equal, because queries follow from their
 * identity.
 */
function withSameParts(before: Address, next: Address): Address {
  const keep = <T>(old: T, other: T) => (JSON.stringify(old) === JSON.stringify(other) ? old : other);
  const values = Object.entries(next.where).map(([dimension, values]) => [
    dimension,
    keep(own(before.where, dimension) ?? [], values),
  ]);
  return { ...next, where: keep(before.where, Object.fromEntries(values)), panels: keep(before.panels, next.panels) };
}

export type Theme = "light" | "dark";
const THEME = "tidemark.theme";

/** Returns the theme, and a function to switch it. The default is the theme of the system. */
export function useTheme(): [Theme, () => void] {
  const system = matchMedia("(prefers-color-scheme: dark)");
  const [chosen, setChosen] = useState(() => stored());
  const [dark, setDark] = useState(system.matches);
  useEffect(() => {
    const changed = () => setDark(system.matches);
    system.addEventListener("change", changed);
    return () => system.removeEventListener("change", changed);
  }, []);
  const theme = chosen ?? (dark ? "dark" : "light");
  document.documentElement.dataset["theme"] = theme;
  const toggle = () => {
    const next = theme === "dark" ? "light" : "dark";
    setChosen(next);
    try {
      localStorage.setItem(THEME, next);
    } catch {
      // Without storage, the choice is lost on reload.
    }
  };
  return [theme, toggle];
}

function stored(): Theme | undefined {
  try {
    const theme = localStorage.getItem(THEME);
    return theme === "dark" || theme === "light" ? theme : undefined;
  } catch {
    return undefined;
  }
}

const NO_OLD_HOURS = "tidemark-no-old-hours";

/** Makes the open view read old days as a whole, because some are stored without their hours. */
export function avoidOldHours(): void {
  dispatchEvent(new Event(NO_OLD_HOURS));
}

/** Returns the current day, also on a page that stays open overnight. Old hours are tried again when `days` changes. */
export function useToday(days = ""): Today {
  const [today, setToday] = useState(() => todayOf(Date.now() / 1_000));
  useEffect(() => setToday((before) => (before.hasOldHours ? before : { ...before, hasOldHours: true })), [days]);
  useEffect(() => {
    const timer = setInterval(() => {
      const now = todayOf(Date.now() / 1_000);
      const isSame = (before: Today) => before.start === now.start && before.hasSteps === now.hasSteps;
      setToday((before) => (isSame(before) ? before : { ...now, hasOldHours: before.hasOldHours }));
    }, 30_000);
    const avoid = () => setToday((before) => (before.hasOldHours ? { ...before, hasOldHours: false } : before));
    addEventListener(NO_OLD_HOURS, avoid);
    return () => {
      clearInterval(timer);
      removeEventListener(NO_OLD_HOURS, avoid);
    };
  }, []);
  return today;
}

/** Media query for phones. */
export const NARROW = "(max-width: 40rem)";

/** Returns true while a media query matches. */
export function useMedia(query: string): boolean {
  const [matches, setMatches] = useState(() => matchMedia(query).matches);
  useEffect(() => {
    const media = matchMedia(query);
    const changed = () => setMatches(media.matches);
    changed();
    media.addEventListener("change", changed);
    return () => media.removeEventListener("change", changed);
  }, [query]);
  return matches;
}

/** Returns the schema, or undefined until the coordinator has replied. */
export function useSchema(): Schema | undefined {
  const [schema, setSchema] = useState<Schema>();
  useEffect(() => {
    return poll(async (signal) => {
      try {
        const { dimensions, measures } = await client.describe({}, { signal });
        setSchema({ dimensions, measures: new Map(measures.map(({ name, kind }) => [name, kind])) });
        return DONE;
      } catch (error) {
        return refusalOf(error) === undefined ? EMPTY_POLL_MS : SITES_POLL_MS;
      }
    });
  }, []);
  return schema;
}

const ZONE_RETRY_MS = 5_000;
const NEW_ZONE = "tidemark-new-zone";

/** Makes the page ask for the time zones again, because an owner has set one. */
export function forgetZones(): void {
  dispatchEvent(new Event(NEW_ZONE));
}

/** Clocks and kind of a site, or the reason why the server does not answer for it. */
interface SiteFacts extends Pick<SiteCalendar, "timezone" | "weekStart"> {
  kind?: SiteKind | undefined;
  refusal?: string;
}

/**
 * Sets the time zone of a site. Returns undefined until it is known. With a `listed` one, views need not wait. The first
 * events decide the kind of a site, so a change of `lacksEvents` asks again.
 */
export function useSiteFacts(
  site: string,
  schema: Schema | undefined,
  listed: SiteCalendar[],
  lacksEvents: boolean,
): SiteFacts | undefined {
  const [sites, setSites] = useState<Record<string, SiteFacts>>({});
  const [turn, setTurn] = useState(0);
  useEffect(() => {
    function forget() {
      setSites({});
      setTurn((turn) => turn + 1);
    }
    addEventListener(NEW_ZONE, forget);
    return () => removeEventListener(NEW_ZONE, forget);
  }, []);
  useEffect(() => {
    if (site === "" || !schema) return undefined;
    const remember = (facts: SiteFacts) => setSites((sites) => ({ ...sites, [site]: facts }));
    const calendar = listed.find((calendar) => [site, "*"].includes(calendar.site) && !isList(site));
    if (calendar) remember(calendar);
    let kind = own(sites, site)?.kind;
    async function renew(signal: AbortSignal, schema: Schema) {
      try {
        const recent = answerOf(await client.query(recentStoriesQuery(site, schema), { signal }));
        const { timezone = "", weekStart = "" } = recent.facts ?? {};
        kind = await findSiteKind(site, schema, recent, kind);
        if (!signal.aborted) remember({ timezone, weekStart, kind });
        // The first story of a new site may be yet to come.
        return kind === "stories" ? DONE : SITES_POLL_MS;
      } catch (error) {
        const refusal = refusalOf(error);
        if (refusal === undefined) return ZONE_RETRY_MS;
        remember({ timezone: "", weekStart: "", refusal });
        return DONE;
      }
    }
    return poll((signal) => renew(signal, schema));
  }, [site, schema, turn, lacksEvents]);
  const facts = own(sites, site);
  if (facts) setSiteZone(facts.timezone || "UTC", facts.weekStart);
  return facts;
}

export interface Sites {
  /** Undefined until a reply arrives. */
  sites: string[] | undefined;
  calendars: SiteCalendar[];
  /** True if the list is complete, so that all other sites have no events. */
  isComplete: boolean;
  /** True if the last request failed. */
  isUnreachable: boolean;
  /** Reason of the server for not answering the last request. */
  refusal: string | undefined;
  /** Requests the list again at once. */
  refresh: () => void;
}

/**
 * Returns the list of sites. Polls more often while the list is empty, or does not include the wanted site. An empty
 * string means any site.
 */
export function useSites(wanted: string): Sites {
  const [sites, setSites] = useState<string[]>();
  const [{ complete, calendars }, setReply] = useState({ complete: false, calendars: [] as SiteCalendar[] });
  const [isUnreachable, setUnreachable] = useState(false);
  const [refusal, setRefusal] = useState<string>();
  const [turn, setTurn] = useState(0);
  const changes = useChangeCount();
  const latest = useRef(wanted);
  latest.current = wanted;
  const hasWanted = (listed: string[]) => hasSeveral(latest.current) || ["", ...listed].includes(latest.current);
  useEffect(() => {
    return poll(async (signal) => {
      try {
        const reply = await client.sites({}, { signal });
        setUnreachable(false);
        setRefusal(undefined);
        setReply(reply);
        // An incomplete reply may lack existing sites, so it is merged with the last list.
        setSites((before) => (reply.complete ? reply.sites : together(before, reply.sites)));
        return reply.sites.length > 0 && hasWanted(reply.sites) ? SITES_POLL_MS : EMPTY_POLL_MS;
      } catch (error) {
        if (signal.aborted) return DONE;
        const reason = refusalOf(error);
        setRefusal(reason);
        setUnreachable(reason === undefined);
        return reason === undefined ? EMPTY_POLL_MS : SITES_POLL_MS;
      }
    });
  }, [turn, changes]);
  const refresh = useCallback(() => setTurn((turn) => turn + 1), []);
  useEffect(() => {
    if (sites && !hasWanted(sites)) refresh();
  }, [wanted]);
  return { sites, calendars, isComplete: complete, isUnreachable, refusal, refresh };
}

/** Merges two lists. Returns undefined for an empty result. */
function together(a: string[] | undefined, b: string[]): string[] | undefined {
  const all = [...new Set([...(a ?? []), ...b])].toSorted();
  return all.length > 0 ? all : undefined;
}

const TICK_MS = 5_000;

/**
 * Returns the current time in seconds since the Unix epoch, updated regularly, because some numbers change as time
 * passes.
 */
export function useNow(): number {
  const [now, setNow] = useState(() => Date.now() / 1_000);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now() / 1_000), TICK_MS);
    return () => clearInterval(timer);
  }, []);
  return now;
}
