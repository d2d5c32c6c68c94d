// Form for a page or a host with a new address.

import { postRecord } from "../../live/settings";
import { Field } from "../field";
import { doubtHosts, doubtValue } from "./doubts";
import { ChangeForm, MAX_CHARACTERS, fieldText } from "./form";

const WORDS = {
  page: { noun: "address", from: "/storm-nears", to: "/storm-hits", reason: "New headline" },
  host: { noun: "host", from: "blog.example.com", to: "news.example.com", reason: "Relaunch" },
};

interface Props {
  site: string;
  subject: keyof typeof WORDS;
  from?: string;
  onMoved?: (to: string) => void;
  onClose: () => void;
}

export function MoveForm({ site, subject, from = "", onMoved, onClose }: Props) {
  const words = WORDS[subject];

  async function save(fields: FormData): Promise<void> {
    const move = { from: fieldText(fields, "from"), to: fieldText(fields, "to") };
    await postRecord("corrections", { site, reason: fieldText(fields, "reason"), [subject]: move });
    onMoved?.(move.to);
  }

  // The new address may have no views yet.
  async function findDoubts(fields: FormData) {
    const typed = fieldText(fields, "from");
    if (typed === from) return [];
    return subject === "host" ? doubtHosts(site, "from", [typed]) : doubtValue(site, { field: "from", typed }, "url");
  }

  return (
    <ChangeForm action="Save move" findDoubts={findDoubts} onSubmit={save} onClose={onClose}>
      <Field label={`Old ${words.noun}`} name="from" required defaultValue={from} placeholder={words.from} />
      <Field label={`New ${words.noun}`} name="to" required autofocus={from !== ""} placeholder={words.to} />
      {subject === "page" && (
        <p class="muted">
          To move a folder, end both addresses with a star: <code>/blog/*</code> to <code>/news/*</code>.
        </p>
      )}
      <Field label="Reason" name="reason" required maxLength={MAX_CHARACTERS} placeholder={words.reason} />
      <p class="muted">
        Both addresses of a page become one row with one history, and goals go on counting. You can undo this in
        Settings, under Corrections.
      </p>
    </ChangeForm>
  );
}
