// Lookups in the settings of owners.

import type { FixedSetting, OwnerRecord, RecordKind, Settings } from "../live/settings";
import { splitSites } from "./groups";

/** Returns true if `sites` have a site, or each site of a list. */
export function includesSite(sites: readonly string[] | undefined, wanted: string): boolean {
  return splitSites(wanted).every((site) => sites?.some((listed) => listed === site || listed === "*"));
}

export function listRecords<Kind extends RecordKind>(settings: Settings | undefined, kind: Kind): OwnerRecord<Kind>[] {
  const records: { kind: RecordKind }[] = settings?.records ?? [];
  return records.filter((record): record is OwnerRecord<Kind> => record.kind === kind);
}

export function listFixed(settings: Settings | undefined, kind: FixedSetting["kind"]): FixedSetting[] {
  return (settings?.fixed ?? []).filter((fixed) => fixed.kind === kind);
}

/** Returns the sites with events, and those that wait for their first one. */
export function knownSites(counted: readonly string[], settings: Settings | undefined): string[] {
  const added = [...listRecords(settings, "site"), ...listFixed(settings, "site")].flatMap(({ sites }) => sites);
  const removed = listRecords(settings, "removal").flatMap(({ sites }) => sites);
  return [...new Set([...counted, ...added])].filter((site) => site !== "*" && !removed.includes(site)).sort();
}
