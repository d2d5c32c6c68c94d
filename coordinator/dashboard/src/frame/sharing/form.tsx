// Form for a new shared link. It starts with the author or section of the view.

import { useEffect, useState } from "preact/hooks";
import { entries, text } from "../../answers/answer";
import { client } from "../../live";
import { answerOf } from "../../live/change";
import { Field } from "../../parts/field";
import type { Filters } from "../../state/address";
import { dateAfter, dateOf } from "../../state/zone";
import type { NewLink } from "./requests";

const DEFAULT_DAYS = 30;
const MAX_CHARACTERS = 120;
const MAX_SUGGESTIONS = 500;
const PARTS = { "": "The whole site", author: "One author", section: "One section" };

interface Props {
  site: string;
  where: Filters;
  isBusy: boolean;
  onSubmit: (link: NewLink) => void;
}

export function LinkForm({ site, where, isBusy, onSubmit }: Props) {
  const today = dateOf(Date.now() / 1_000);
  const [dimension, setDimension] = useState(["author", "section"].find((name) => where[name]?.length) ?? "");
  const suggestions = useRecentValues(site, dimension);

  function submit(event: Event): void {
    event.preventDefault();
    const fields = Object.fromEntries(new FormData(event.currentTarget as HTMLFormElement));
    const { name, value, lastDay, websites } = fields as Record<"name" | "value" | "lastDay" | "websites", string>;
    const origins = (websites.match(/[^\s,]+/g) ?? []).map((website) =>
      website.includes("://") ? website : `https://${website}`,
    );
    onSubmit({ name, expires: dateAfter(lastDay, 1), origins, ...(dimension !== "" && { [dimension]: value }) });
  }

  return (
    <form onSubmit={submit}>
      <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} placeholder="Who is it for?" />
      <Field
        label="Last day"
        name="lastDay"
        type="date"
        required
        min={today}
        max="2099-12-31"
        defaultValue={dateAfter(today, DEFAULT_DAYS)}
      />
      <div class="ranges" role="group" aria-label="The link shows">
        {Object.entries(PARTS).map(([part, title]) => (
          <button key={part} type="button" aria-pressed={part === dimension} onClick={() => setDimension(part)}>
            {title}
          </button>
        ))}
      </div>
      {dimension !== "" && (
        <Field
          key={dimension}
          label={dimension === "author" ? "Author" : "Section"}
          name="value"
          required
          maxLength={MAX_CHARACTERS}
          list="sharing-values"
          defaultValue={where[dimension]?.[0]}
        />
      )}
      <datalist id="sharing-values">
        {suggestions.map((suggestion) => (
          <option key={suggestion} value={suggestion} />
        ))}
      </datalist>
      <Field label="Embed on (optional)" name="websites" placeholder="intranet.example.com, wiki.example.com" />
      <div>
        <button type="submit" class="button" disabled={isBusy}>
          Make link
        </button>
      </div>
    </form>
  );
}

function useRecentValues(site: string, dimension: string): string[] {
  const [values, setValues] = useState<string[]>([]);
  useEffect(() => {
    setValues([]);
    if (dimension === "") return undefined;
    const stop = new AbortController();
    client.query({ site, from: "-7d", groupBy: [dimension], limit: MAX_SUGGESTIONS }, { signal: stop.signal }).then(
      (answer) => setValues(entries(answerOf(answer)).map((row) => text(row, dimension))),
      // The field works without suggestions.
      () => undefined,
    );
    return () => stop.abort();
  }, [site, dimension]);
  return values;
}
