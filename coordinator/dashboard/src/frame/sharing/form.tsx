// Form for a new shared link. It starts from the filters on the screen, and says what the reader will get.

import { useState } from "preact/hooks";
import { ChangeForm, MAX_CHARACTERS, fieldList, fieldText } from "../../parts/changes/form";
import { Field } from "../../parts/field";
import { filtersOf } from "../../queries";
import { hasFewReaders } from "../../queries/few-readers";
import { selectsPages } from "../../queries/goals";
import { type Filters, toggleFilter } from "../../state/address";
import type { Schema } from "../../state/schema";
import { dateAfter, dateOf } from "../../state/zone";
import { parseWebAddress } from "../../text/web-address";
import { FilterChips } from "../filter-chips";
import { FilterText } from "../filter-text";
import type { NewLink } from "./requests";
import { splitSites } from "../../state/groups";

const DEFAULT_DAYS = 30;

interface Props {
  site: string;
  schema: Schema | undefined;
  shown: Filters;
  onSubmit: (link: NewLink) => Promise<void>;
}

export function LinkForm({ site, schema, shown, onSubmit }: Props) {
  const today = dateOf(Date.now() / 1_000);
  const [where, setWhere] = useState(shown);
  const [wantsGoals, setWantsGoals] = useState(false);
  // A link credits only stories, and the maker of this one sees the pages on which visits began.
  const lacksCredit = schema?.lacksStories === true && selectsPages(where);
  const goals = wantsGoals && !lacksCredit;

  function submit(fields: FormData): Promise<void> {
    return onSubmit({
      name: fieldText(fields, "name"),
      expires: dateAfter(fieldText(fields, "expires"), 1),
      origins: fieldList(fields, "origins").map((website) => parseWebAddress(website)?.origin ?? website),
      filters: filtersOf(where),
      goals,
      basis: fields.has("basis"),
    });
  }

  return (
    <ChangeForm action="Make link" onSubmit={submit}>
      <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} placeholder="Who is it for?" />
      <Field
        label="Last day"
        name="expires"
        type="date"
        required
        min={today}
        max="2099-12-31"
        defaultValue={dateAfter(today, DEFAULT_DAYS)}
      />
      <Reach site={splitSites(site).join(", ")} where={where} goals={goals} />
      <FilterChips
        where={where}
        onToggle={(condition, value) => setWhere(toggleFilter(where, condition, value))}
        onClear={() => setWhere({})}
      />
      <fieldset>
        <legend>Also show</legend>
        <label>
          <input
            type="checkbox"
            name="goals"
            checked={goals}
            disabled={lacksCredit}
            onChange={() => setWantsGoals(!goals)}
          />
          Goals and revenue{lacksCredit && " (only without a filter on pages)"}
        </label>
        <label>
          <input type="checkbox" name="basis" />
          What stands behind the views: bots, corrections and the recount
        </label>
      </fieldset>
      <Field label="Websites that may show it (optional)" name="origins" placeholder="intranet.example.com" />
    </ChangeForm>
  );
}

function Reach({ site, where, goals }: { site: string; where: Filters; goals: boolean }) {
  const isWhole = Object.keys(where).length === 0;
  return (
    <p class="band" data-kind={isWhole ? "partial" : "note"} role="status" data-testid="link-reach">
      {isWhole ? (
        <span>
          The reader sees <b>all of {site}</b>, for any period{goals && ", with goals and revenue"}. To share less, set
          a filter first.
        </span>
      ) : (
        <span>
          The reader sees only the traffic of {site} that matches{" "}
          <b>
            <FilterText where={where} />
          </b>
          , for any period{goals && ", with the conversions and revenue of that traffic"}.
          {hasFewReaders(where) && " A city or a campaign shows only by the hour."}
        </span>
      )}
    </p>
  );
}
