// Near spellings of a name that matches nothing.

const MAX_EDITS = 3;
const LETTERS_PER_EDIT = 4;

/** Returns the most similar of the names, the earliest one in a tie, or undefined if none is near. */
export function nearSpelling(typed: string, names: readonly string[]): string | undefined {
  const wanted = letters(typed);
  let nearest: string | undefined;
  let fewest = Math.min(MAX_EDITS, Math.floor(wanted.length / LETTERS_PER_EDIT)) + 1;
  for (const name of names) {
    const other = letters(name);
    const edits = name === typed || Math.abs(other.length - wanted.length) >= fewest ? fewest : distance(wanted, other);
    if (edits >= fewest) continue;
    nearest = name;
    fewest = edits;
  }
  return nearest;
}

/** Drops what people leave out or get wrong most: the host of a page, capitals, accents and punctuation. */
function letters(name: string): string {
  return name
    .replace(/^https?:\/\/[^/]+(?=\/)/, "")
    .normalize("NFD")
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}*]/gu, "");
}

/** Returns the Levenshtein distance. */
function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, at) => at);
  for (let i = 0; i < a.length; i++) {
    const next = [i + 1];
    for (let j = 0; j < b.length; j++)
      next.push(Math.min((row[j] ?? 0) + Number(a[i] !== b[j]), (row[j + 1] ?? 0) + 1, (next[j] ?? 0) + 1));
    row = next;
  }
  return row[b.length] ?? 0;
}
