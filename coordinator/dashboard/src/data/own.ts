// Lookups by a text from outside: from the address, an event or the schema.

/**
 * Returns the entry of a key. Unlike `record[key]`, it finds nothing for `constructor` and the other names that all
 * objects inherit.
 */
export function own<T>(record: Readonly<Record<string, T>> | undefined, key: string): T | undefined {
  return record !== undefined && Object.hasOwn(record, key) ? record[key] : undefined;
}
