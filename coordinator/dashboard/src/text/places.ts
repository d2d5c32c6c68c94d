// Names of countries, which browsers know, and of their subdivisions, which are loaded on demand.

import { DataFile, useDataFile } from "../data/data-file";

const COUNTRIES = new Intl.DisplayNames(["en"], { type: "region" });
const SUBDIVISIONS = new DataFile<Record<string, string>>(new URL("../gen/subdivisions.json", import.meta.url));

/** Returns the code of the country of a value, or undefined if the value is not the code of a place. */
export function countryCode(dimension: string, value: string): string | undefined {
  const isPlace =
    dimension === "country" ? /^[A-Z]{2}$/.test(value) : dimension === "subdivision" && /^[A-Z]{2}-./.test(value);
  return isPlace ? value.slice(0, 2) : undefined;
}

/**
 * Returns the name of a country or subdivision. A subdivision keeps its code until `usePlaceNames` has loaded the
 * names.
 */
export function placeName(dimension: string, value: string): string | undefined {
  const code = countryCode(dimension, value);
  if (code === undefined) return undefined;
  const country = COUNTRIES.of(code) ?? code;
  return dimension === "country" ? country : `${SUBDIVISIONS.content?.[value] ?? value.slice(3)}, ${country}`;
}

/** Loads the names of subdivisions, and renders the component again when they have arrived. */
export function usePlaceNames(isNeeded: boolean): void {
  useDataFile(SUBDIVISIONS, isNeeded);
}
