// Menu of the saved views, with the buttons by which an editor saves sites and filters, or deletes their view.

import { useState } from "preact/hooks";
import { ChangeForm, MAX_CHARACTERS, fieldText } from "../parts/changes/form";
import { Opener } from "../parts/changes/opener";
import { Field } from "../parts/field";
import { Select } from "../parts/select";
import { ZoneField } from "../parts/zone-field";
import { filtersOf } from "../queries";
import type { Address, Filters } from "../state/address";
import { shownSites, splitSites, withoutSiteFilters } from "../state/groups";
import { forgetZones } from "../state/hooks";
import { deleteView, findView, saveView, toAddress, useSavedViews } from "../state/saved-views";
import { useEditedSites, useIsEditor } from "../state/settings";
import { siteZone } from "../state/zone";
import { FilterText } from "./filter-text";
import { shownFilters } from "./views";

interface Props {
  address: Address;
  /** All sites that the person may read. */
  known: readonly string[];
  onChoose: (view: Pick<Address, "site" | "where">) => void;
}

export function SavedViews({ address, known, onChoose }: Props) {
  const { sites, where } = withoutSiteFilters(splitSites(shownSites(address), known), shownFilters(address));
  const { views, problem } = useSavedViews(address.site);
  const edited = useEditedSites(known);
  const isEditor = useIsEditor(sites.join(" "));
  const current = findView(views, sites.join(" "), where);
  const form = { edited, where, onSaved: onChoose };
  return (
    <div class="control" role="group" aria-label="Saved views">
      {problem !== undefined && <span role="alert">{problem}</span>}
      {views.length > 0 && (
        <Select
          id="saved-views"
          label="Saved view"
          placeholder="Saved views"
          options={views.map(({ id, name }) => [id, name])}
          value={current?.id ?? ""}
          onChoose={(chosen) =>
            views
              .filter(({ id }) => id === chosen)
              .map(toAddress)
              .forEach(onChoose)
          }
        />
      )}
      {isEditor && !current && Object.keys(where).length > 0 && (
        <Opener label="Save these filters">{(close) => <ViewForm {...form} shown={sites} onClose={close} />}</Opener>
      )}
      {edited.length > 1 && Object.keys(where).length === 0 && (
        <Opener label="Save a group of sites">{(close) => <ViewForm {...form} shown={sites} onClose={close} />}</Opener>
      )}
      {isEditor && current && (
        <Opener label="Delete this saved view">
          {(close) => (
            <ChangeForm
              action="Delete view"
              isDestructive
              onSubmit={() => deleteView(current).then(() => current.timezone && forgetZones())}
              onClose={close}
            >
              <p>
                Your team no longer finds <bdi>{current.name}</bdi>. Its links and mails keep working.
              </p>
            </ChangeForm>
          )}
        </Opener>
      )}
    </div>
  );
}

interface FormProps {
  /** Sites on the screen, and those that the person may edit. */
  shown: readonly string[];
  edited: readonly string[];
  where: Filters;
  onSaved: Props["onChoose"];
  onClose: () => void;
}

function ViewForm({ shown, edited, where, onSaved, onClose }: FormProps) {
  const [sites, setSites] = useState(edited.filter((site) => shown.includes(site)));
  const hasFilters = Object.keys(where).length > 0;
  const isGroup = sites.length > 1;

  async function save(fields: FormData) {
    const zone = isGroup && { timezone: fieldText(fields, "timezone") };
    await saveView({ name: fieldText(fields, "name"), sites, filters: filtersOf(where), ...zone });
    if (!isGroup) return;
    forgetZones();
    onSaved({ site: sites.join(" "), where });
  }

  return (
    <ChangeForm action="Save view" isDisabled={sites.length < (hasFilters ? 1 : 2)} onSubmit={save} onClose={onClose}>
      {hasFilters ? (
        <p>
          Your team finds this view under Filter: <FilterText where={where} />.
        </p>
      ) : (
        <p>Everyone who may read all of its sites finds this group in the menu of sites.</p>
      )}
      <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} />
      {edited.length > 1 && (
        <fieldset>
          <legend>Sites</legend>
          {edited.map((site) => (
            <label key={site}>
              <input
                type="checkbox"
                checked={sites.includes(site)}
                onChange={() => setSites(edited.filter((other) => sites.includes(other) !== (other === site)))}
              />
              {site}
            </label>
          ))}
        </fieldset>
      )}
      {isGroup && <ZoneField zone={siteZone()} />}
    </ChangeForm>
  );
}
