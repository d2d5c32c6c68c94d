// Form for a new shared link. It starts with the author or section of the view.

import { useEffect, useState } from "preact/hooks";
import { entries, text } from "../../answers/answer";
import { client } from "../../live";
import { answerOf } from "../../live/change";
import type { Filters } from "../../state/address";
import { dateAfter, dateOf } from "../../state/zone";
import type { NewLink } from "./requests";

const DEFAULT_DAYS = 30;
const MAX_CHARACTERS = 120;
const MAX_SUGGESTIONS = 500;

interface Props {
  site: string;
  where: Filters;
  isBusy: boolean;
  onSubmit: (link: NewLink) => void;
}

export function LinkForm({ site, where, isBusy, onSubmit }: Props) {
  const today = dateOf(Date.now() / 1_000);
  const [name, setName] = useState("");
  const [dimension, setDimension] = useState(["author", "section"].find((name) => where[name]?.length) ?? "");
  const [value, setValue] = useState(where[dimension]?.[0] ?? "");
  const [lastDay, setLastDay] = useState(dateAfter(today, DEFAULT_DAYS));
  const [websites, setWebsites] = useState("");
  const suggestions = useRecentValues(site, dimension);

  function choose(chosen: string): void {
    setDimension(chosen);
    setValue(where[chosen]?.[0] ?? "");
  }

  function submit(event: Event): void {
    event.preventDefault();
    const origins = (websites.match(/[^\s,]+/g) ?? []).map((website) =>
      website.includes("://") ? website : `https://${website}`,
    );
    onSubmit({ name, expires: dateAfter(lastDay, 1), origins, ...(dimension !== "" && { [dimension]: value }) });
  }

  return (
    <form onSubmit={submit}>
      <label>
        Name
        <input
          class="field"
          required
          maxLength={MAX_CHARACTERS}
          placeholder="Who is it for?"
          value={name}
          onInput={(event) => setName(event.currentTarget.value)}
        />
      </label>
      <label>
        Last day
        <input
          class="field"
          type="date"
          required
          min={today}
          max="2099-12-31"
          value={lastDay}
          onInput={(event) => setLastDay(event.currentTarget.value)}
        />
      </label>
      <label>
        Shows
        <select class="field" value={dimension} onChange={(event) => choose(event.currentTarget.value)}>
          <option value="">The whole site</option>
          <option value="author">One author</option>
          <option value="section">One section</option>
        </select>
      </label>
      {dimension !== "" && (
        <label>
          {dimension === "author" ? "Author" : "Section"}
          <input
            class="field"
            required
            maxLength={MAX_CHARACTERS}
            list="sharing-values"
            value={value}
            onInput={(event) => setValue(event.currentTarget.value)}
          />
        </label>
      )}
      <datalist id="sharing-values">
        {suggestions.map((suggestion) => (
          <option key={suggestion} value={suggestion} />
        ))}
      </datalist>
      <label class="sharing-wide">
        <span>
          Embed on <span class="muted">(optional)</span>
        </span>
        <input
          class="field"
          inputMode="url"
          autocapitalize="off"
          placeholder="intranet.example.com, wiki.example.com"
          value={websites}
          onInput={(event) => setWebsites(event.currentTarget.value)}
        />
      </label>
      <div class="sharing-wide">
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
