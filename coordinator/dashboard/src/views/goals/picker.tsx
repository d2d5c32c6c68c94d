// Form for a new goal: one of the kinds of events that the site sends, or one of its pages.

import { useEffect, useState } from "preact/hooks";
import { entries, groupRows, number, sum, text } from "../../answers/answer";
import { completenessOf } from "../../answers/completeness";
import { own } from "../../data/own";
import { type Answer, type Answers, type Queries, useLive } from "../../live";
import { AUTOMATIC_KINDS, type Schema, hasKinds, isDerivedKind, mainMeasure } from "../../state/schema";
import { counted } from "../../text/format";
import { inWords } from "../../text/measures";
import { linkOf, readableUrl, typedUrl } from "../../text/names";
import { type Goal, type Target, targetKey, targetText } from "./goal";
import { patternFilters, patternOf } from "./patterns";

/** Names that read well above a number. */
const NAMES = { subscribe: "Subscriptions", purchase: "Purchases", signup: "Sign-ups" };
const KINDS = 8;
const PAGES = 5;
const PATTERNS = 3;
/** Pages from which patterns are suggested. */
const SEARCHED_PAGES = 500;
/** Texts in the addresses of usual confirmations. */
const CONFIRMATIONS = ["thank", "/order"];
const TYPING_MS = 250;
const RENEW_MS = 60_000;

interface Offer {
  target: Target;
  label: string;
  /** Number of recent events, with its noun. */
  size: string;
}

interface Props {
  site: string;
  schema: Schema;
  goals: Goal[];
  onAdd: (goal: Target & { name: string }) => void;
  onCancel: (() => void) | undefined;
}

export function GoalPicker({ site, schema, goals, onAdd, onCancel }: Props) {
  const [typed, setTyped] = useState("");
  const [search, setSearch] = useState("");
  const [chosen, choose] = useState<Offer>();
  const [name, setName] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setSearch(typed.trim()), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const { answers, error, isLoaded } = useLive(offerQueries(site, schema, search), RENEW_MS);
  const { isComplete, text: gap } = completenessOf(answers);
  const problem = error ?? (isComplete ? undefined : gap);
  const offers =
    isLoaded || problem !== undefined
      ? matchingOffers(kindOffers(answers["kinds"]), pageOffers(answers, mainMeasure(schema), search), search).filter(
          ({ target }) => goals.every((goal) => targetKey(goal) !== targetKey(target)),
        )
      : undefined;
  const picked = offers?.find(({ target }) => chosen && targetKey(target) === targetKey(chosen.target));
  const suggestion = picked && suggestName(picked.label);
  const question = schema.lacksStories ? "What brings your sales and sign-ups?" : "Which stories win your subscribers?";
  function submit(event: SubmitEvent) {
    event.preventDefault();
    if (picked) onAdd({ ...picked.target, name: name.trim() || suggestion || picked.label });
  }
  return (
    <form class="panel goal-picker" data-testid="goal-picker" onSubmit={submit}>
      <h2>{goals.length === 0 ? question : "Add a goal"}</h2>
      <p class="muted">
        Choose what counts as a success: an event such as a purchase, a page such as /thanks, or pages such as
        /orders/*. The goal also covers the past, and your colleagues see it, too.
      </p>
      <input
        class="field"
        type="search"
        aria-label="Find an event or a page"
        placeholder="Find an event or a page"
        value={typed}
        onInput={({ currentTarget }) => setTyped(currentTarget.value)}
      />
      <fieldset>
        <legend class="muted">
          {problem ??
            (!offers
              ? "Loading …"
              : offers.length > 0
                ? "From the last 7 days"
                : "Type a part of a page’s address, or the name of an event")}
        </legend>
        {offers?.map((offer) => (
          <label key={targetKey(offer.target)}>
            <input type="radio" name="target" checked={offer === picked} onChange={() => choose(offer)} />
            <bdi class="entry-name">{offer.label}</bdi> <span class="muted">{offer.size}</span>
          </label>
        ))}
      </fieldset>
      <div class="form-end">
        <input
          class="field"
          maxLength={60}
          aria-label="Name of the goal"
          placeholder={suggestion ?? "Name of the goal"}
          value={name}
          onInput={({ currentTarget }) => setName(currentTarget.value)}
        />
        {onCancel && (
          <button type="button" class="quiet-button" onClick={onCancel}>
            Cancel
          </button>
        )}
        <button type="submit" class="button" disabled={!picked}>
          Save goal
        </button>
      </div>
    </form>
  );
}

function suggestName(label: string): string {
  const parts = label.split("/").map((part) => part.replace(/[?*].*/, ""));
  return own(NAMES, label) ?? [...inWords(parts.findLast(Boolean) ?? "Homepage")].slice(0, 60).join("");
}

function offerQueries(site: string, schema: Schema, search: string): Queries {
  const week = { site, from: "-7d" };
  // With an interval of its own, a search does not count the kinds again.
  const list = {
    ...week,
    measures: [mainMeasure(schema)],
    groupBy: ["url"],
    limit: SEARCHED_PAGES,
    everyMs: RENEW_MS / 2,
  };
  const pattern = typedPattern(search);
  const pages: Queries = {};
  for (const contains of search ? [searchedPath(search)] : CONFIRMATIONS)
    pages[`pages ${contains}`] = {
      ...list,
      filters: pattern ? patternFilters(pattern) : [{ dimension: "url", contains }],
    };
  return { ...pages, ...kindQueries(site, schema) };
}

export function kindQueries(site: string, schema: Schema): Queries {
  const filters = [{ dimension: "kind", notIn: AUTOMATIC_KINDS }];
  return hasKinds(schema) ? { kinds: { site, from: "-7d", measures: ["count()"], groupBy: ["kind"], filters } } : {};
}

export function kindOffers(answer: Answer | undefined): Offer[] {
  return entries(answer)
    .filter((row) => number(row["count()"]) && !isDerivedKind(text(row, "kind")))
    .map((row) => ({
      target: { kind: text(row, "kind") },
      label: text(row, "kind"),
      size: counted(Number(row["count()"]), "events"),
    }));
}

/** Returns the typed pattern, or else those that the pages suggest and then the pages. */
function pageOffers(answers: Answers, count: string, search: string): Offer[] {
  const lists = Object.entries(answers).flatMap(([name, answer]) => (name === "kinds" ? [] : [answer]));
  const viewed = lists.flatMap(entries).filter((row) => number(row[count]));
  const pages = new Map(viewed.map((row) => [text(row, "url"), row]));
  const typed = typedPattern(search);
  const patterns = groupRows([...pages.values()], (row) => typed ?? patternOf(text(row, "url")) ?? "");
  patterns.delete("");
  const more = lists.some((answer) => answer?.facts?.truncated) ? " or more" : "";
  const offers = [...patterns]
    .sort(([, a], [, b]) => b.length - a.length)
    .slice(0, PATTERNS)
    .map(([url, rows]) =>
      pageOffer(url, `${counted(sum(rows, count), "views")} of ${counted(rows.length, "pages")}${more}`),
    );
  for (const [url, row] of typed ? [] : [...pages].slice(0, PAGES))
    offers.push(pageOffer(url, counted(Number(row[count]), "views")));
  return offers;
}

function pageOffer(url: string, size: string): Offer {
  return { target: { url }, label: readableUrl(url), size };
}

function typedPattern(search: string): string | undefined {
  return search.includes("*") ? searchedPath(search).replace(/^\/?/, "/") : undefined;
}

function searchedPath(search: string): string {
  return linkOf(search)?.url ?? typedUrl(search);
}

function matchingOffers(kinds: Offer[], pages: Offer[], search: string): Offer[] {
  const offers = [
    ...kinds.filter(({ label }) => label.toLowerCase().includes(search.toLowerCase())).slice(0, KINDS),
    ...pages,
  ];
  if (search === "" || offers.length > 0) return offers;
  // A goal may be rare, or set before its first conversion.
  const target = typedTarget(search);
  return [{ target, label: targetText(target), size: `${"url" in target ? "page" : "event"}, not found` }];
}

/** Returns the page of a path, a link or a pattern. Any other text is a kind of events. */
export function typedTarget(typed: string): Target {
  const url = typedPattern(typed) ?? searchedPath(typed);
  return url.startsWith("/") ? { url } : { kind: typed };
}
