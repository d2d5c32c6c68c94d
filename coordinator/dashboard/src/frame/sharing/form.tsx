// Form for a new shared link. It starts with the author or section of the view.

import { useEffect, useState } from "preact/hooks";
import { entries, text } from "../../answers/answer";
import { client } from "../../live";
import { answerOf } from "../../live/change";
import { doubtValue } from "../../parts/changes/doubts";
import { ChangeForm, MAX_CHARACTERS, fieldList, fieldText } from "../../parts/changes/form";
import { Field } from "../../parts/field";
import type { Filters } from "../../state/address";
import { dateAfter, dateOf } from "../../state/zone";
import { parseWebAddress } from "../../text/web-address";
import type { NewLink } from "./requests";

const DEFAULT_DAYS = 30;
const MAX_SUGGESTIONS = 500;
const PARTS = { "": "The whole site", author: "One author", section: "One section" };

interface Props {
  site: string;
  where: Filters;
  onSubmit: (link: NewLink) => Promise<void>;
}

export function LinkForm({ site, where, onSubmit }: Props) {
  const today = dateOf(Date.now() / 1_000);
  const [dimension, setDimension] = useState(["author", "section"].find((name) => where[name]?.length) ?? "");
  const suggestions = useRecentValues(site, dimension);

  async function findDoubts(fields: FormData) {
    return dimension === ""
      ? []
      : doubtValue(site, { field: dimension, typed: fieldText(fields, dimension) }, dimension);
  }

  function submit(fields: FormData): Promise<void> {
    return onSubmit({
      name: fieldText(fields, "name"),
      expires: dateAfter(fieldText(fields, "expires"), 1),
      origins: fieldList(fields, "origins").map((website) => parseWebAddress(website)?.origin ?? website),
      ...(dimension !== "" && { [dimension]: fieldText(fields, dimension) }),
    });
  }

  return (
    <ChangeForm action="Make link" findDoubts={findDoubts} onSubmit={submit}>
      <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} placeholder="Who is it for?" />
      <Field
        label="Last day"
        name="expires"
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
          name={dimension}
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
      <Field label="Embed on (optional)" name="origins" placeholder="intranet.example.com, wiki.example.com" />
    </ChangeForm>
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
