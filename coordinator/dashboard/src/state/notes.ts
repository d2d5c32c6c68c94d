// Notes on charts, like "newsletter sent". They belong to the site, and the cluster keeps them.

import { useEffect, useMemo, useState } from "preact/hooks";
import { type Stop, poll } from "../live/poll";
import { requestList } from "../live/site-list";

export interface Note {
  /** Unix seconds. */
  time: number;
  text: string;
  /** Undefined for a note that only this browser has. */
  id?: string;
}

/** Changes fail with an error whose message says what to do. */
export interface Notes {
  notes: readonly Note[];
  add: (note: Note) => Promise<void>;
  remove: (note: Note) => Promise<void>;
}

/** Key of the notes that a browser has stored, and that the cluster may lack. */
const KEY = "tidemark.notes.";
const POLL_MS = 10_000;

export function useNotes(site: string): Notes {
  const [loaded, setLoaded] = useState<{ site: string; notes: readonly Note[] }>();
  const client = useMemo(() => new NotesClient(site, (notes) => setLoaded({ site, notes })), [site]);
  useEffect(() => (site === "" ? undefined : client.follow()), [client]);
  return { notes: loaded?.site === site ? loaded.notes : [], add: client.add, remove: client.remove };
}

class NotesClient {
  #shared: readonly Note[] = [];
  /** Requests run one after the other, so that an older list never replaces a newer one. */
  #queue: Promise<unknown> = Promise.resolve();
  /** Notes of this browser that were offered to the cluster. A refused one stays in the browser. */
  readonly #offered = new Set<string>();
  #isFollowed = false;
  readonly #site: string;
  readonly #onChange: (notes: readonly Note[]) => void;

  constructor(site: string, onChange: (notes: readonly Note[]) => void) {
    this.#site = site;
    this.#onChange = onChange;
  }

  /** Polls while the page is visible. */
  follow(): Stop {
    const stop = poll(() => this.#renew(), { onlyVisible: true });
    this.#isFollowed = true;
    return () => {
      this.#isFollowed = false;
      stop();
    };
  }

  readonly add = async ({ time, text }: Note): Promise<void> => {
    await this.#request("POST", {}, { time: new Date(time * 1_000), text });
    this.#publish();
  };

  readonly remove = async (note: Note): Promise<void> => {
    if (note.id === undefined) forget(this.#site, note);
    else await this.#request("DELETE", { id: note.id });
    this.#publish();
  };

  async #renew(): Promise<number> {
    try {
      await this.#request("GET", {});
      for (const note of stored(this.#site)) {
        if (this.#offered.has(keyOf(note))) continue;
        this.#offered.add(keyOf(note));
        await this.add(note);
        forget(this.#site, note);
      }
    } catch {
      // The last list stays, and the next poll tries again.
    }
    this.#publish();
    return POLL_MS;
  }

  #request(method: string, parameters: Record<string, string>, body?: object): Promise<void> {
    const send = async () => {
      const notes = await requestList<{ id: string; time: string; text: string }>(
        "notes",
        method,
        { site: this.#site, ...parameters },
        body,
      );
      this.#shared = notes.map((note) => ({ ...note, time: Date.parse(note.time) / 1_000 }));
    };
    const sent = this.#queue.then(send, send);
    this.#queue = sent;
    return sent;
  }

  #publish(): void {
    const shared = new Set(this.#shared.map(keyOf));
    const local = stored(this.#site).filter((note) => !shared.has(keyOf(note)));
    if (this.#isFollowed) this.#onChange([...this.#shared, ...local].sort((a, b) => a.time - b.time));
  }
}

export function keyOf({ time, text }: Note): string {
  return `${time} ${text}`;
}

function stored(site: string): readonly Note[] {
  try {
    const notes: unknown = JSON.parse(localStorage.getItem(KEY + site) ?? "[]");
    return Array.isArray(notes) ? notes.filter(isNote) : [];
  } catch {
    return [];
  }
}

function isNote(note: unknown): note is Note {
  const { time, text } = (note ?? {}) as Partial<Note>;
  return typeof time === "number" && typeof text === "string";
}

function forget(site: string, note: Note): void {
  const others = stored(site).filter((other) => keyOf(other) !== keyOf(note));
  if (others.length > 0) localStorage.setItem(KEY + site, JSON.stringify(others));
  else localStorage.removeItem(KEY + site);
}
