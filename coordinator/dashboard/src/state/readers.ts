// Groups of readers that one filter offers in every view.

import { type Filters, parseCondition } from "./address";

export interface ReaderGroup {
  dimension: string;
  value: string;
  name: string;
  meaning: string;
}

/** Groups by account, and by habit. The filter has at most one of each list. */
export const READER_GROUPS: readonly (readonly ReaderGroup[])[] = [
  [
    { dimension: "reader", value: "subscriber", name: "Subscribers", meaning: "Have a subscription" },
    { dimension: "reader", value: "registered", name: "Registered", meaning: "Have an account only" },
    { dimension: "reader", value: "anonymous", name: "Anonymous", meaning: "Are not signed in" },
  ],
  [
    { dimension: "visitor_type", value: "new", name: "New", meaning: "First visit in this browser" },
    {
      dimension: "visitor_type",
      value: "returning",
      name: "Returning",
      meaning: "Were here before; includes the loyal",
    },
    { dimension: "loyalty", value: "loyal", name: "Loyal", meaning: "Came on at least 5 of the last 14 days" },
  ],
];

export const READER_DIMENSIONS = [...new Set(READER_GROUPS.flat().map(({ dimension }) => dimension))];

export function onlyFilters(where: Filters, isKept: (dimension: string) => boolean): Filters {
  return Object.fromEntries(Object.entries(where).filter(([condition]) => isKept(parseCondition(condition).dimension)));
}

export function readerFilters(where: Filters): Filters {
  return onlyFilters(where, (dimension) => READER_DIMENSIONS.includes(dimension));
}

export function isChosen(where: Filters, { dimension, value }: ReaderGroup): boolean {
  return where[dimension]?.includes(value) === true;
}

/** Chooses a group in place of the others of its list, or removes it if it was chosen. */
export function toggleGroup(where: Filters, group: ReaderGroup): Filters {
  const rivals = READER_GROUPS.find((groups) => groups.includes(group)) ?? [];
  const others = onlyFilters(where, (dimension) => rivals.every((rival) => rival.dimension !== dimension));
  return isChosen(where, group) ? others : { ...others, [group.dimension]: [group.value] };
}
