// Notes below a chart, and the form for a new one.

import { useEffect, useState } from "preact/hooks";
import { keyOf, type Note, type Notes } from "../../state/notes";
import { dateOf, inputOf, momentOf } from "../../state/zone";
import { clock, stepLabel } from "../../text/format";
import { ChangeForm } from "../changes/form";
import { Dialog } from "../dialog";

const MESSAGE_MS = 10_000;

interface Props extends Notes {
  /** Notes in the range of the chart. */
  shown: readonly Note[];
  isEditor: boolean;
  isAdding: boolean;
  onAdded: () => void;
}

export function NoteList({ shown, add, remove, isEditor, isAdding, onAdded }: Props) {
  const [last, setLast] = useState<{ added?: Note; problem?: string }>();
  const [deleting, setDeleting] = useState<Note>();
  useEffect(() => {
    const timer = setTimeout(() => setLast(undefined), MESSAGE_MS);
    return () => clearTimeout(timer);
  }, [last]);
  const save = (note: Note) =>
    add(note).then(
      () => {
        setLast({ added: note });
        onAdded();
      },
      (error: Error) => setLast({ problem: `The note was not saved: ${error.message}.` }),
    );
  const ask = (note: Note) => {
    setLast(undefined);
    setDeleting(note);
  };
  const { added, problem } = last ?? {};
  const isOutside = added !== undefined && !shown.some((note) => keyOf(note) === keyOf(added));
  if (shown.length === 0 && !isAdding && !isOutside && !deleting) return null;
  return (
    <div class="notes">
      {isAdding && <NewNote save={save} />}
      {problem && (
        <p class="form-error" role="alert">
          {problem}
        </p>
      )}
      {isOutside && (
        <p class="muted" role="status">
          Saved for {stepLabel(added.time, 60)}, which is outside this chart.
        </p>
      )}
      {shown.length > 0 && (
        <ul aria-label="Notes">
          {shown.map((note) => (
            <li key={keyOf(note)} data-testid="note">
              <span class="muted">{isRecent(note) ? clock(note.time) : stepLabel(note.time, 60)}</span>{" "}
              <bdi>{note.text}</bdi>
              {note.id === undefined && <span class="muted"> (only in this browser)</span>}
              {(isEditor || note.id === undefined) && (
                <button
                  type="button"
                  class="small-button"
                  aria-label={`Delete the note “${note.text}”`}
                  onClick={() => ask(note)}
                >
                  ×
                </button>
              )}
            </li>
          ))}
        </ul>
      )}
      {deleting && <DeleteDialog note={deleting} remove={remove} onClose={() => setDeleting(undefined)} />}
    </div>
  );
}

function DeleteDialog({ note, remove, onClose }: { note: Note; remove: Notes["remove"]; onClose: () => void }) {
  return (
    <Dialog id="change-dialog" title="Delete the note" onClose={onClose}>
      <ChangeForm action="Delete note" isDestructive onSubmit={() => remove(note)} onClose={onClose}>
        <p>
          “<bdi>{note.text}</bdi>” is deleted {note.id === undefined ? "in this browser" : "for your colleagues, too"}.
          This cannot be undone.
        </p>
      </ChangeForm>
    </Dialog>
  );
}

/** A new function at each render would take the focus back from the time whenever the chart changes. */
function focus(field: HTMLInputElement | null): void {
  field?.focus();
}

function NewNote({ save }: { save: (note: Note) => void }) {
  const [now] = useState(() => inputOf(Date.now() / 1_000));
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    const [date = "", hour] = String(fields.get("time")).split("T");
    const time = momentOf(date, hour);
    const text = String(fields.get("text")).replace(/\s+/g, " ").trim();
    if (text !== "" && !Number.isNaN(time)) save({ time, text });
  };
  return (
    <form class="new-note" onSubmit={submit}>
      <input
        class="field"
        name="text"
        required
        maxLength={120}
        aria-label="Note"
        placeholder="Newsletter sent"
        ref={focus}
      />
      <input
        class="field"
        name="time"
        type="datetime-local"
        required
        defaultValue={now}
        aria-label="Time of the note"
      />
      <button type="submit" class="button">
        Add
      </button>
      <span class="muted">Your colleagues see it, too.</span>
    </form>
  );
}

function isRecent({ time }: Note): boolean {
  return dateOf(time) === dateOf(Date.now() / 1_000);
}
