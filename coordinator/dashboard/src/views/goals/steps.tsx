// Form for the steps that lead to a goal, such as a product's page, the cart and the checkout.

import { useEffect, useRef, useState } from "preact/hooks";
import { entries, text } from "../../answers/answer";
import { askOnce } from "../../live";
import { requestList } from "../../live/site-list";
import { ChangeForm } from "../../parts/changes/form";
import { IconButton } from "../../parts/icon";
import { type Schema, mainMeasure } from "../../state/schema";
import { readableUrl } from "../../text/names";
import { type Goal, targetText } from "./goal";
import { kindOffers, kindQueries, typedTarget } from "./picker";

const MAX_STEPS = 5;
const SUGGESTED_PAGES = 100;
const TIMEOUT_MS = 10_000;

interface Props {
  site: string;
  schema: Schema;
  goal: Goal;
  onSaved: (goals: Goal[]) => void;
  onClose: () => void;
}

export function StepsForm({ site, schema, goal, onSaved, onClose }: Props) {
  const { name, steps: saved = [] } = goal;
  const [texts, setTexts] = useState(saved.map(targetText));
  const suggestions = useSuggestions(site, schema).filter((text) => ![...texts, targetText(goal)].includes(text));
  const list = useRef<HTMLOListElement>(null);
  // An empty field always waits for the next step.
  const fields = texts.length < MAX_STEPS && texts.at(-1) !== "" ? [...texts, ""] : texts;
  function rearrange(next: string[], focused: number) {
    setTexts(next);
    list.current?.querySelectorAll("input")[focused]?.focus();
  }
  async function save() {
    const typed = texts.map((text) => text.trim()).filter(Boolean);
    const steps = typed.map((text) => saved.find((step) => targetText(step) === text) ?? typedTarget(text));
    const target = "url" in goal ? { url: goal.url } : { kind: goal.kind };
    onSaved(await requestList<Goal>("goals", "POST", { site }, { ...target, name, steps }));
  }
  return (
    <ChangeForm action="Save steps" onSubmit={save} onClose={onClose}>
      <p class="muted">
        Name up to five steps in their order, to see where visitors are lost. Each is an event such as add_to_cart, a
        page such as /checkout, or pages such as /products/*. The steps also cover the past.
      </p>
      <ol class="goal-steps" ref={list}>
        {fields.map((text, at) => (
          <li key={at}>
            <input
              class="field"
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

/** Returns the site's own events, the folders of its most viewed pages, and these pages. */
function useSuggestions(site: string, schema: Schema): string[] {
  const [suggestions, setSuggestions] = useState<string[]>([]);
  useEffect(() => {
    const pages = { site, from: "-7d", measures: [mainMeasure(schema)], groupBy: ["url"], limit: SUGGESTED_PAGES };
    // The form works without suggestions, too.
    askOnce({ pages, ...kindQueries(site, schema) }, TIMEOUT_MS).then(
      ({ pages, kinds }) => {
        const urls = entries(pages).map((row) => readableUrl(text(row, "url")));
        const folders = urls.map((url) => url.replace(/^(\/[^/?]+\/).+/, "$1*"));
        setSuggestions([...new Set([...kindOffers(kinds).map(({ label }) => label), ...folders, ...urls])]);
      },
      () => undefined,
    );
  }, [site]);
  return suggestions;
}
