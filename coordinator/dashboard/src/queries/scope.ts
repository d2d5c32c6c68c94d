// Settings of a view, from the address of the page, the schema and the current day.

import { useMemo } from "preact/hooks";
import type { Address, Filters } from "../state/address";
import { useNow, useToday } from "../state/hooks";
import { rangeOf, withVersus } from "../state/ranges";
import type { Schema } from "../state/schema";
import { useSharedLink } from "../state/shared-link";
import { OF_FEW_READERS, filteredDimensions, isUnderAnHour } from "./few-readers";
import { type Scope, hasNumber, measureOf } from "./index";

/** Returns the same object until a setting changes. */
export function useScope(address: Address, whole: Schema, filters: Filters = address.where): Scope {
  const { site, range, audience, panels, measure } = address;
  const ofLink = useSharedLink()?.where;
  const isPage = address.view === "url";
  const versus = address.view === "traffic" ? address.versus : "";
  const today = useToday(`${site} ${range} ${versus}`);
  const moment = { ...today, now: useNow() };
  const current = withVersus(rangeOf(range, moment), versus, moment);
  const hasPage = filteredDimensions(filters).includes("url");
  const hidesFew = ofLink !== undefined && hasPage && isUnderAnHour(current, moment.now);
  const schema = useMemo(
    () => ({
      ...whole,
      dimensions: whole.dimensions.filter((name) => !hidesFew || !OF_FEW_READERS.includes(name)),
      // The server adds the filter of a shared link, and an author has no time per visit.
      measures: new Map([...whole.measures].filter(([name]) => hasNumber(name, ofLink ?? {}))),
    }),
    [whole, ofLink, hidesFew],
  );
  return useMemo(
    () => ({
      site,
      where: filters,
      audience,
      panels,
      schema,
      isPage,
      measure: measureOf(schema, { measure, audience, where: filters }),
      range: current,
    }),
    // A chosen range can end while the page is open.
    [site, range, audience, panels, measure, filters, schema, isPage, today, current.end, versus, current.beside?.name],
  );
}
