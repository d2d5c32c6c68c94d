// Menu that chooses the readers of all views.

import { Icon } from "../parts/icon";
import { Menu } from "../parts/menu";
import type { Address, ViewName } from "../state/address";
import type { Navigate } from "../state/hooks";
import { READER_DIMENSIONS, READER_GROUPS, isChosen, onlyFilters, toggleGroup } from "../state/readers";
import { type Schema, hasBots } from "../state/schema";

/** Views that can show the requests of bots. */
const WITH_BOTS: ViewName[] = ["traffic", "url", "authors", "sites"];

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
    <div class="reader-menu control">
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
