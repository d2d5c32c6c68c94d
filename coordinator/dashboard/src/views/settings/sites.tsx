// Section with the sites of the installation, and those that were removed.

import { useState } from "preact/hooks";
import { seconds } from "../../answers/answer";
import { type OwnerRecord, postRecord } from "../../live/settings";
import { ChangeForm } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import { Field } from "../../parts/field";
import { includesSite, knownSites, listFixed, listRecords } from "../../state/records";
import { dateAndTime } from "../../text/format";
import { Setup } from "../setup";
import { Delete, Head, Row, type SectionProps, signature } from "./section";
import { AddSiteForm, ChangeSiteForm } from "./site-form";

export function Sites({ site: current, sites, settings, navigate }: SectionProps) {
  const listed = knownSites(sites, settings);

  function leave(removed: string): void {
    if (removed === current) navigate({ site: listed.find((site) => site !== removed) ?? "*" }, "replace");
  }

  return (
    <>
      <Head about="Each site has its own numbers, people and time zone.">
        {settings.ownerOf.includes("*") && (
          <Opener label="Add a site" class="button">
            {(close) => <AddSiteForm sites={listed} navigate={navigate} onClose={close} />}
          </Opener>
        )}
      </Head>
      {listed.map((site) => (
        <SiteRow key={site} site={site} settings={settings} onRemoved={() => leave(site)} />
      ))}
      {listRecords(settings, "removal").map((removal) => (
        <RemovedRow key={removal.id} removal={removal} />
      ))}
    </>
  );
}

interface SiteProps {
  site: string;
  onRemoved: () => void;
}

function SiteRow({ site, settings, onRemoved }: SiteProps & Pick<SectionProps, "settings">) {
  const record = listRecords(settings, "site").find(({ sites }) => sites.includes(site));
  const fixedZone = listFixed(settings, "timezone").find(({ sites }) => sites.includes(site))?.text;
  const defaultZone = listFixed(settings, "timezone").find(({ sites }) => sites.includes("*"))?.text;
  const isFixed = listFixed(settings, "site").some(({ sites }) => sites.includes(site));
  const zone = fixedZone ? `${fixedZone} (fixed)` : (record?.timezone ?? defaultZone);
  return (
    <Row name={site} details={[zone, record?.origins.join(", "), isFixed && "fixed by a file or flag"]}>
      {includesSite(settings.ownerOf, site) && (
        <Opener label="Line to paste" title={`Count ${site}`}>
          {() => <Setup givenSite={site} />}
        </Opener>
      )}
      {includesSite(settings.ownerOf, record ? site : "*") && (
        <Opener label="Change" title={`Change ${site}`}>
          {(close) => <ChangeSiteForm site={site} record={record} fixedZone={fixedZone} onClose={close} />}
        </Opener>
      )}
      {settings.ownerOf.includes("*") && !isFixed && (
        <Opener label="Remove" title={`Remove ${site}`}>
          {(close) => <RemoveForm site={site} onRemoved={onRemoved} onClose={close} />}
        </Opener>
      )}
    </Row>
  );
}

function RemoveForm({ site, onRemoved, onClose }: SiteProps & { onClose: () => void }) {
  const [confirmation, setConfirmation] = useState("");
  return (
    <ChangeForm
      action="Remove site"
      isDestructive
      isDisabled={confirmation.trim() !== site}
      onSubmit={() => postRecord("removals", { site, confirmation }).then(onRemoved)}
      onClose={onClose}
    >
      <p>The site disappears at once, for everyone. You can restore it for a week. Then its events are erased.</p>
      <p class="muted">Backups and other regions keep their copies of the events.</p>
      <Field
        label={`Type ${site} to confirm`}
        value={confirmation}
        onInput={(event) => setConfirmation(event.currentTarget.value)}
      />
    </ChangeForm>
  );
}

function RemovedRow({ removal }: { removal: OwnerRecord<"removal"> }) {
  const { eraseAt, isErased } = removal;
  const [site] = removal.sites;
  const plan = eraseAt
    ? `will be erased on ${dateAndTime(seconds(eraseAt))}`
    : "came back with a backup: to erase it, restore it and remove it again";
  return (
    <Row name={`${site} (removed)`} details={[signature(removal), isErased ? "its events are erased" : plan]}>
      <Delete record={removal} action="Restore" subject={isErased ? `the name ${site}` : site}>
        {isErased
          ? "The events are erased, and do not come back. You can then add a site with this name again."
          : "The site comes back with its numbers and its settings."}
      </Delete>
    </Row>
  );
}
