// Form that adds a site, or changes its time zone, its other hosts and the parameter of its search.

import { type OwnerRecord, postRecord } from "../../live/settings";
import { doubtHosts } from "../../parts/changes/doubts";
import { ChangeForm, fieldList, fieldText } from "../../parts/changes/form";
import { Field } from "../../parts/field";
import { type Navigate, forgetZones } from "../../state/hooks";
import { EXAMPLE_SITE, parseSite } from "../setup/lines";
import { ZoneField } from "../../parts/zone-field";

async function saveSite(site: string, fields: FormData): Promise<void> {
  await postRecord("sites", {
    site,
    timezone: fieldText(fields, "timezone"),
    origins: fieldList(fields, "origins"),
    searchParameter: fieldText(fields, "searchParameter"),
  });
  forgetZones();
}

interface AddProps {
  /** Name that the form starts with. */
  name?: string;
  sites: readonly string[];
  navigate: Navigate;
  onClose?: () => void;
}

/** Leads to the new site, whose screen has the line to paste until the first view arrives. */
export function AddSiteForm({ name = "", sites, navigate, onClose }: AddProps) {
  async function add(fields: FormData): Promise<void> {
    const site = parseSite(fieldText(fields, "site"));
    if (site === undefined) throw new Error(`write the name as a host, like ${EXAMPLE_SITE}`);
    // The request would replace its settings.
    if (sites.includes(site)) throw new Error(`the site ${site} exists already`);
    await saveSite(site, fields);
    navigate({ site, view: "now", where: {} });
  }

  return (
    <ChangeForm action="Add site" onSubmit={add} onClose={onClose}>
      <Field label="Name of the site" name="site" required defaultValue={name} placeholder={EXAMPLE_SITE} />
      <ZoneField zone={Intl.DateTimeFormat().resolvedOptions().timeZone} />
    </ChangeForm>
  );
}

interface ChangeProps {
  site: string;
  record: OwnerRecord<"site"> | undefined;
  fixedZone: string | undefined;
  onClose: () => void;
}

export function ChangeSiteForm({ site, record, fixedZone, onClose }: ChangeProps) {
  function findDoubts(fields: FormData) {
    const added = fieldList(fields, "origins").filter((origin) => !record?.origins.includes(origin));
    return doubtHosts(site, "origins", added);
  }

  return (
    <ChangeForm action="Save" findDoubts={findDoubts} onSubmit={(fields) => saveSite(site, fields)} onClose={onClose}>
      <ZoneField zone={fixedZone ?? record?.timezone ?? ""} isFixed={fixedZone !== undefined} />
      <p class="muted">
        {fixedZone
          ? "A file or flag fixes this time zone."
          : "Days that are stored already may keep the old time zone."}
      </p>
      <Field
        label="Other hosts with pages of this site"
        name="origins"
        defaultValue={record?.origins.join(", ")}
        placeholder="checkout.example.net, localhost:3000"
      />
      <Field
        label="Parameter of the site’s own search (optional)"
        name="searchParameter"
        defaultValue={record?.searchParameter}
        placeholder="q"
      />
      <p class="muted">For /search?q=ferry, give q. Traffic then lists what readers search for.</p>
    </ChangeForm>
  );
}
