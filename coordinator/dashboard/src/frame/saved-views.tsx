// Menu of a site's saved views, with the buttons by which an editor saves the current filters, or deletes their view.

import { ChangeForm, MAX_CHARACTERS, fieldText } from "../parts/changes/form";
import { Opener } from "../parts/changes/opener";
import { Field } from "../parts/field";
import { Select } from "../parts/select";
import { filtersOf } from "../queries";
import { type Address, type Filters, isSite, toWhere } from "../state/address";
import { deleteView, saveView, useSavedViews } from "../state/saved-views";
import { useIsEditor } from "../state/settings";
import { FilterText } from "./filter-text";
import { shownFilters } from "./views";

interface Props {
  address: Address;
  onChoose: (where: Filters) => void;
}

export function SavedViews({ address, onChoose }: Props) {
  const { site } = address;
  const where = shownFilters(address);
  const views = useSavedViews(site);
  const isEditor = useIsEditor(site) && isSite(site);
  const current = views.find(({ filters }) => toKey(toWhere(filters)) === toKey(where));
  return (
    <div class="control" role="group" aria-label="Saved views">
      {views.length > 0 && (
        <Select
          id="saved-views"
          label="Saved view"
          placeholder="Saved views"
          options={views.map(({ id, name }) => [id, name])}
          value={current?.id ?? ""}
          onChoose={(chosen) => onChoose(toWhere(views.find(({ id }) => id === chosen)?.filters ?? []))}
        />
      )}
      {isEditor && !current && Object.keys(where).length > 0 && (
        <Opener label="Save these filters">
          {(close) => (
            <ChangeForm
              action="Save view"
              onSubmit={(fields) => saveView(site, { name: fieldText(fields, "name"), filters: filtersOf(where) })}
              onClose={close}
            >
              <p>
                Your team finds this view under Filter: <FilterText where={where} />.
              </p>
              <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} />
            </ChangeForm>
          )}
        </Opener>
      )}
      {isEditor && current && (
        <Opener label="Delete this saved view">
          {(close) => (
            <ChangeForm
              action="Delete view"
              isDestructive
              onSubmit={() => deleteView(site, current.id)}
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

/** Returns a text that does not depend on the order of conditions and values. */
function toKey(where: Filters): string {
  const pairs = Object.entries(where).flatMap(([condition, values]) => values.map((value) => [condition, value]));
  return JSON.stringify(pairs.sort());
}
