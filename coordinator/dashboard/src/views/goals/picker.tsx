// Form for a new goal: one of the kinds of events that the site sends, or one of its pages.

import { useEffect, useState } from "preact/hooks";
import { entries, groupRows, number, sum, text } from "../../answers/answer";
import { completenessOf } from "../../answers/completeness";
import { own } from "../../data/own";
import { type Answer, type Answers, type Queries, useLive } from "../../live";
import { useFocusFallback } from "../../parts/changes/focus";
import { ChangeForm } from "../../parts/changes/form";
import { patternFilters, patternOf } from "../../queries/patterns";
import { AUTOMATIC_KINDS, type Schema, hasKinds, isDerivedKind, mainMeasure } from "../../state/schema";
import { counted } from "../../text/format";
import { inWords } from "../../text/measures";
import { readableUrl } from "../../text/names";
import { type Goal, MAX_NAME_CHARACTERS, type Target, targetKey, targetText } from "./goal";
import { typedPage } from "../../text/typed-page";
import { doubtTarget, typedTarget } from "./target";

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
  /** True for the typed text, if no listed event or page equals it. */
  isTyped?: true;
}

interface Props {
  site: string;
  schema: Schema;
  goals: Goal[];
  onAdd: (goal: Target & { name: string }) => Promise<void>;
  onInput: () => void;
  onCancel: (() => void) | undefined;
}

export function GoalPicker({ site, schema, goals, onAdd, onInput, onCancel }: Props) {
  const [typed, setTyped] = useState("");
  const [search, setSearch] = useState("");
  const [chosen, choose] = useState<Offer>();
  const [name, setName] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setSearch(typed.trim()), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const field = useFocusFallback<HTMLInputElement>();
  // The form replaces the button that has opened it.
  useEffect(() => onCancel && field.current?.focus(), []);
  const page = typedPage(site, search);
  const { answers, error, isLoaded } = useLive(offerQueries(site, schema, page), RENEW_MS);
  const { isComplete, text: gap } = completenessOf(answers);
  const problem = error ?? (isComplete ? undefined : gap);
  const offers =
    isLoaded || problem !== undefined
      ? matchingOffers(
          site,
          kindOffers(answers["kinds"]),
          pageOffers(answers, mainMeasure(schema), page),
          search,
        ).filter(({ target }) => goals.every((goal) => targetKey(goal) !== targetKey(target)))
      : undefined;
  const picked = offers?.find(({ target }) => chosen && targetKey(target) === targetKey(chosen.target));
  const existing = goals.find((goal) => targetKey(goal) === targetKey(typedTarget(site, search)));
  const suggestion = picked && suggestName(picked.label);
  const question = schema.lacksStories ? "What brings your sales and sign-ups?" : "Which stories win your subscribers?";
  async function findDoubts() {
    return picked?.isTyped ? doubtTarget(site, { field: "search", typed: search }, picked.target) : [];
  }
  async function save() {
    if (picked) await onAdd({ ...picked.target, name: name.trim() || suggestion || picked.label });
  }
  return (
    <div class="panel goal-picker" data-testid="goal-picker" onInput={onInput}>
      <h2>{goals.length === 0 ? question : "Add a goal"}</h2>
      <ChangeForm action="Save goal" isDisabled={!picked} findDoubts={findDoubts} onSubmit={save} onClose={onCancel}>
        <p class="muted">
          Choose what counts as a success: an event such as a purchase, a page such as /thanks, or pages such as
          /orders/*. The goal also covers the past, and your colleagues see it, too.
        </p>
        <input
          class="field"
          ref={field}
          type="search"
          name="search"
          aria-label="Find an event or a page"
          placeholder="Find an event or a page"
          value={typed}
          onInput={({ currentTarget }) => setTyped(currentTarget.value)}
        />
        <fieldset>
          <legend class="muted">
            {problem ??
              (existing && `This is the goal “${existing.name}” already`) ??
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
        <input
          class="field"
          name="name"
          maxLength={MAX_NAME_CHARACTERS}
          aria-label="Name of the goal"
          placeholder={suggestion ?? "Name of the goal"}
          value={name}
          onInput={({ currentTarget }) => setName(currentTarget.value)}
        />
      </ChangeForm>
    </div>
  );
}

function suggestName(label: string): string {
  const parts = label.split("/").map((part) => part.replace(/[?*].*/, ""));
  return (
    own(NAMES, label) ?? [...inWords(parts.findLast(Boolean) ?? "Homepage")].slice(0, MAX_NAME_CHARACTERS).join("")
  );
}

function offerQueries(site: string, schema: Schema, page: string): Queries {
  const week = { site, from: "-7d" };
  // With an interval of its own, a search does not count the kinds again.
  const list = {
    ...week,
    measures: [mainMeasure(schema)],
    groupBy: ["url"],
    limit: SEARCHED_PAGES,
    everyMs: RENEW_MS / 2,
  };
  const pages: Queries = {};
  for (const contains of page ? [page] : CONFIRMATIONS)
    pages[`pages ${contains}`] = {
      ...list,
      filters: page.includes("*") ? patternFilters(page) : [{ dimension: "url", contains }],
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
function pageOffers(answers: Answers, count: string, page: string): Offer[] {
  const lists = Object.entries(answers).flatMap(([name, answer]) => (name === "kinds" ? [] : [answer]));
  const viewed = lists.flatMap(entries).filter((row) => number(row[count]));
  const pages = new Map(viewed.map((row) => [text(row, "url"), row]));
  const typed = page.includes("*") ? page : undefined;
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

function matchingOffers(site: string, kinds: Offer[], pages: Offer[], search: string): Offer[] {
  const offers = [
    ...kinds.filter(({ label }) => label.toLowerCase().includes(search.toLowerCase())).slice(0, KINDS),
    ...pages,
  ];
  const target = typedTarget(site, search);
  if (search === "" || offers.some((offer) => targetKey(offer.target) === targetKey(target))) return offers;
  // A goal may be rare, or set before its first conversion.
  const size = `${"url" in target ? "page" : "event"}, as typed`;
  return [...offers, { target, label: targetText(target), size, isTyped: true }];
}
