// Filters in words, for places that have no chips.

import type { Filters } from "../state/address";
import { filtersInWords } from "../text/names";
import { usePlaceNames } from "../text/places";

export function FilterText({ where }: { where: Filters }) {
  usePlaceNames(Object.keys(where).some((condition) => condition.startsWith("subdivision")));
  return <bdi>{filtersInWords(where)}</bdi>;
}
