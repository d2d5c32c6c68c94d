// Form for a new goal: one of the kinds of events that the site sends, or one of its pages.

import { useEffect, useState } from "preact/hooks";
import { entries, number, text } from "../../answers/answer";
import { completenessOf } from "../../answers/completeness";
import { type Answer, type Queries, useLive } from "../../live";
import { type Schema, mainMeasure } from "../../state/schema";
import { counted } from "../../text/format";
import { inWords } from "../../text/measures";
import { linkOf, readableUrl, typedUrl } from "../../text/names";
import type { Goal, Target } from "./goal";

/** Kinds that the tracker and imports send by themselves. */
const AUTOMATIC = ["view", "engage", "link_click", "http_request"];
const KINDS = 8;
const PAGES = 5;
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

export function targetKey(target: Target): string {
  return "url" in target ? `page ${target.url}` : `event ${target.kind}`;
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
      ? matchingOffers(kindOffers(answers["kinds"]), pageOffers(answers["pages"], mainMeasure(schema)), search).filter(
          ({ target }) => goals.every((goal) => targetKey(goal) !== targetKey(target)),
        )
      : undefined;
  const picked = offers?.find(({ target }) => chosen && targetKey(target) === targetKey(chosen.target));
  const suggestion =
    picked && [...inWords(picked.label.split("/").findLast(Boolean) ?? "Homepage")].slice(0, 60).join("");
  function submit(event: SubmitEvent) {
    event.preventDefault();
    if (picked) onAdd({ ...picked.target, name: name.trim() || suggestion || picked.label });
  }
  return (
    <form class="panel goal-picker" data-testid="goal-picker" onSubmit={submit}>
      <h2>{goals.length === 0 ? "Which stories win your subscribers?" : "Add a goal"}</h2>
      <p class="muted">
        Choose what counts as a success: an event such as a purchase, or a page such as /thanks. The goal also covers
        the past, and your colleagues see it, too.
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

function offerQueries(site: string, schema: Schema, search: string): Queries {
  const week = { site, from: "-7d" };
  const filters = [{ dimension: "url", contains: searchedPath(search) || "thank" }];
  // With an interval of its own, a search does not count the kinds again.
  const pages = {
    ...week,
    measures: [mainMeasure(schema)],
    groupBy: ["url"],
    filters,
    limit: PAGES,
    everyMs: RENEW_MS / 2,
  };
  const kinds = {
    ...week,
    measures: ["count()"],
    groupBy: ["kind"],
    filters: [{ dimension: "kind", notIn: AUTOMATIC }],
  };
  // A schema may give `kind` another meaning.
  return schema.dimensions.includes("kind") || schema.measures.has("kind") ? { pages } : { pages, kinds };
}

function kindOffers(answer: Answer | undefined): Offer[] {
  return entries(answer)
    .filter((row) => number(row["count()"]))
    .map((row) => ({
      target: { kind: text(row, "kind") },
      label: text(row, "kind"),
      size: counted(Number(row["count()"]), "events"),
    }));
}

function pageOffers(answer: Answer | undefined, count: string): Offer[] {
  return entries(answer)
    .filter((row) => number(row[count]))
    .map((row) => ({
      target: { url: text(row, "url") },
      label: readableUrl(text(row, "url")),
      size: counted(Number(row[count]), "views"),
    }));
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
  const url = searchedPath(search);
  return [
    url.startsWith("/")
      ? { target: { url }, label: readableUrl(url), size: "page, not found" }
      : { target: { kind: search }, label: search, size: "event, not found" },
  ];
}
