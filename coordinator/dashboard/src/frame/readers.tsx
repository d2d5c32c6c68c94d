// Menu that chooses the readers of all views, and the notice if a site does not tell them apart.

import { entries, seconds, text } from "../answers/answer";
import { ifComplete } from "../answers/completeness";
import type { Query } from "../live";
import { Icon } from "../parts/icon";
import { Menu } from "../parts/menu";
import type { Address, ViewName } from "../state/address";
import { type Navigate, useToday } from "../state/hooks";
import { STEP_SECONDS, rangeOf } from "../state/ranges";
import { READER_DIMENSIONS, READER_GROUPS, isChosen, onlyFilters, readerFilters, toggleGroup } from "../state/readers";
import { type Schema, hasBots, mainMeasure } from "../state/schema";
import { stepLabel } from "../text/format";
import { MISSING } from "../text/missing";
import type { Ask } from "../queries/asking";
import { usePolled } from "../queries/polled";
import { VIEW_TRAITS } from "./views";

/** Views that can show the requests of bots. */
const WITH_BOTS: ViewName[] = ["traffic", "url", "authors", "days", "sites", "places"];
const NOTICE_MS = 300_000;

interface Props {
  address: Address;
  schema: Schema;
  navigate: Navigate;
}

export function ReaderMenu({ address: { view, where, audience }, schema, navigate }: Props) {
  const isBots = audience === "bots" && WITH_BOTS.includes(view);
  const names = isBots
    ? ["Bots"]
    : READER_GROUPS.flat()
        .filter((group) => isChosen(where, group))
        .map(({ name }) => name);
  const everyone = onlyFilters(where, (dimension) => !READER_DIMENSIONS.includes(dimension));
  const lists = READER_GROUPS.map((groups) => groups.filter(({ dimension }) => schema.dimensions.includes(dimension)));
  return (
    <div class="reader-menu">
      <Menu
        id="readers"
        isCurrent={names.length > 0}
        summary={
          <>
            <Icon name="readers" /> {names.join(", ") || "All readers"}
          </>
        }
      >
        <button
          type="button"
          data-closes
          aria-pressed={names.length === 0}
          onClick={() => navigate({ audience: "people", where: everyone })}
        >
          All readers
        </button>
        {lists.flatMap((groups) =>
          groups.map((group, at) => (
            <button
              key={group.name}
              type="button"
              class={at === 0 ? "menu-group" : ""}
              data-closes
              aria-pressed={isChosen(where, group)}
              onClick={() => navigate({ audience: "people", where: toggleGroup(where, group) })}
            >
              {group.name} <small>{group.meaning}</small>
            </button>
          )),
        )}
        {hasBots(schema) && (
          <button
            type="button"
            class="menu-group"
            data-closes
            aria-pressed={isBots}
            onClick={() =>
              navigate({ audience: "bots", where: everyone, view: WITH_BOTS.includes(view) ? view : "traffic" })
            }
          >
            Bots <small>Search engines, AI crawlers and others</small>
          </button>
        )}
      </Menu>
    </div>
  );
}

/** Without it, a site that does not name its subscribers would seem to have none. */
export function ReaderNotice({ address: { site, view, range, where }, schema }: Omit<Props, "navigate">) {
  const dimensions = Object.keys(readerFilters(where)).flatMap((name) =>
    name === "loyalty" ? ["visitor_type", name] : name,
  );
  const { from, to } = rangeOf(VIEW_TRAITS[view].hasRange ? range : "24h", useToday());
  const days = { site, from, to, granularity: "1d", measures: [mainMeasure(schema)] };
  const { value } = usePolled(
    (ask) => findUntold(ask, days, dimensions),
    JSON.stringify([days, dimensions]),
    NOTICE_MS,
  );
  return value === undefined ? null : (
    <p class="band" data-kind="note" data-testid="untold">
      {value}
    </p>
  );
}

/** Returns the notice about a dimension that the views lack, on all days or on the first ones. */
async function findUntold(ask: Ask, days: Query, dimensions: string[]): Promise<string | undefined> {
  for (const dimension of dimensions) {
    const answer = await ask({ ...days, groupBy: [dimension], limit: 2 } as Query);
    const rows = entries(ifComplete(answer)).filter((row) => row[days.measures?.[0] ?? ""]);
    const told = rows.find((row) => text(row, dimension) !== "");
    if (told?.["time"] === rows[0]?.["time"]) continue;
    return told
      ? `No such readers are known before ${stepLabel(seconds(told["time"]), STEP_SECONDS["1d"])}. The site may not have told them apart until then.`
      : MISSING[dimension];
  }
  return undefined;
}
