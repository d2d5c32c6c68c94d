// Form for the steps that lead to a goal, such as a product's page, the cart and the checkout.

import { useEffect, useRef, useState } from "preact/hooks";
import { entries, text } from "../../answers/answer";
import { askOnce } from "../../live";
import { folderPattern } from "../../parts/changes/doubts";
import { ChangeForm } from "../../parts/changes/form";
import { IconButton } from "../../parts/icon";
import { type Schema, mainMeasure } from "../../state/schema";
import { readableUrl } from "../../text/names";
import { type Goal, type Target, targetText } from "./goal";
import { kindOffers, kindQueries } from "./picker";
import { doubtTarget, typedTarget } from "./target";

const MAX_STEPS = 5;
const SUGGESTED_PAGES = 100;
const TIMEOUT_MS = 10_000;

interface Props {
  site: string;
  schema: Schema;
  goal: Goal;
  onSave: (steps: Target[]) => Promise<void>;
  onClose: () => void;
}

export function StepsForm({ site, schema, goal, onSave, onClose }: Props) {
  const { steps: saved = [] } = goal;
  const [texts, setTexts] = useState(saved.map(targetText));
  const suggestions = useSuggestions(site, schema).filter((text) => ![...texts, targetText(goal)].includes(text));
  const list = useRef<HTMLOListElement>(null);
  // An empty field always waits for the next step.
  const fields = texts.length < MAX_STEPS && texts.at(-1) !== "" ? [...texts, ""] : texts;
  function rearrange(next: string[], focused: number) {
    setTexts(next);
    list.current?.querySelectorAll("input")[focused]?.focus();
  }
  const filled = texts.map((text, at) => ({ field: fieldName(at), typed: text.trim() })).filter(({ typed }) => typed);
  const targetOf = (typed: string) => saved.find((step) => targetText(step) === typed) ?? typedTarget(site, typed);
  async function findDoubts() {
    const added = filled.filter(({ typed }) => !saved.includes(targetOf(typed)));
    return (await Promise.all(added.map((input) => doubtTarget(site, input, targetOf(input.typed))))).flat();
  }
  function save() {
    // The server's objection has the position of a step among those that it got.
    setTexts((texts) => texts.filter((text) => text.trim()));
    return onSave(filled.map(({ typed }) => targetOf(typed)));
  }
  return (
    <ChangeForm action="Save steps" findDoubts={findDoubts} onSubmit={save} onClose={onClose}>
      <p class="muted">
        Name up to five steps in their order, to see where visitors are lost. Each is an event such as add_to_cart, a
        page such as /checkout, or pages such as /products/*. The steps also cover the past.
      </p>
      <ol class="goal-steps" ref={list}>
        {fields.map((text, at) => (
          <li key={at}>
            <input
              class="field"
              name={fieldName(at)}
              aria-label={`Step ${at + 1}`}
              placeholder="Event or page"
              list="step-suggestions"
              autocapitalize="off"
              autocomplete="off"
              spellcheck={false}
              value={text}
              onInput={({ currentTarget }) => setTexts(fields.with(at, currentTarget.value))}
            />
            {text !== "" && (
              <IconButton
                name="close"
                label={`Remove step ${at + 1}`}
                onClick={() => rearrange(texts.toSpliced(at, 1), at)}
              />
            )}
            {text !== "" && at > 0 && (
              <IconButton
                name="up"
                label={`Move step ${at + 1} up`}
                onClick={() => rearrange(texts.toSpliced(at, 1).toSpliced(at - 1, 0, text), at - 1)}
              />
            )}
          </li>
        ))}
        <li>
          <b>
            <bdi>{goal.name}</bdi>
          </b>
        </li>
      </ol>
      <datalist id="step-suggestions">
        {suggestions.map((text) => (
          <option key={text} value={text} />
        ))}
      </datalist>
    </ChangeForm>
  );
}

function fieldName(at: number): string {
  return `steps[${at}]`;
}

/** Returns the site's own events, the folders of its most viewed pages, and these pages. */
function useSuggestions(site: string, schema: Schema): string[] {
  const [suggestions, setSuggestions] = useState<string[]>([]);
  useEffect(() => {
    const pages = { site, from: "-7d", measures: [mainMeasure(schema)], groupBy: ["url"], limit: SUGGESTED_PAGES };
    // The form works without suggestions, too.
    askOnce({ pages, ...kindQueries(site, schema) }, TIMEOUT_MS).then(
      ({ pages, kinds }) => {
        const urls = entries(pages).map((row) => readableUrl(text(row, "url")));
        const folders = urls.map(folderPattern);
        setSuggestions([...new Set([...kindOffers(kinds).map(({ label }) => label), ...folders, ...urls])]);
      },
      () => undefined,
    );
  }, [site]);
  return suggestions;
}
