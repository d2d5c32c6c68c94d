// Cards of a goal: by story, by the story's authors, section and tags, and by properties of the visit.

import type { LiveState } from "../../live";
import type { ViewProps } from "../../parts/problems";
import { StoryName } from "../../parts/lists/story-name";
import { Tabs } from "../../parts/tabs";
import { ValueIcon } from "../../parts/lists/value-icon";
import { toggleFilter } from "../../state/address";
import { type Navigate, useNow } from "../../state/hooks";
import type { Schema } from "../../state/schema";
import { dimensionTitle, valueName } from "../../text/names";
import type { Scope } from "../../queries";
import type { Polled } from "../../queries/polled";
import type { Bylines } from "./bylines";
import { deskRows, useDeskVisitors, usedDesks } from "./desks";
import type { Credit, Question } from "./goal";
import { NO_VISIT, allVisitors, conversionRate, goalRows, storyRows } from "./rows";
import { GoalTable } from "./table";

/** Dimensions of each card, by its name in the address. */
const CHOICES = {
  credit: [
    ["visit_story", "Last story read", "The last story of the visit before the conversion"],
    ["visit_entry", "First page", "The page on which the visit began"],
  ],
  origin: [
    ["visit_source", "Sources"],
    ["visit_campaign", "Campaigns"],
  ],
  who: [
    ["country", "Countries"],
    ["device", "Devices"],
    ["reader", "Readers"],
    ["visitor_type", "New or returning"],
  ],
} as const;
const DESK = "desk";

type CardName = keyof typeof CHOICES;

function options(name: CardName, schema: Schema) {
  return CHOICES[name].filter(([dimension]) => schema.dimensions.includes(dimension));
}

function chosen(name: CardName, { schema, panels }: Scope): string | undefined {
  const dimensions = options(name, schema).map(([dimension]) => dimension);
  return dimensions.find((dimension) => dimension === panels[name]) ?? dimensions[0];
}

/** Returns the dimensions that the address chooses. */
export function chosenDimensions(scope: Scope): Pick<Question, "credit" | "cards"> {
  const origin = chosen("origin", scope);
  const who = chosen("who", scope);
  return {
    credit: chosen("credit", scope) as Credit | undefined,
    cards: { ...(origin && { origin }), ...(who && { who }) },
  };
}

export function chosenDesk(
  { schema, panels }: Scope,
  bylines: Bylines | undefined,
  stories: Question["stories"],
): string | undefined {
  const desks = usedDesks(schema, bylines, stories);
  return desks.find((desk) => desk === panels[DESK]) ?? desks[0];
}

interface Props extends Pick<ViewProps, "address" | "navigate"> {
  question: Question;
  answers: LiveState["answers"];
  bylines: Polled<Bylines>;
}

function chooser(name: string, navigate: Navigate) {
  return (dimension: string) => navigate(({ panels }) => ({ panels: { ...panels, [name]: dimension } }));
}

export function StoriesCard({ question, answers, bylines, address, navigate }: Props) {
  const { credit, terms, scope } = question;
  const now = useNow();
  if (!credit) return null;
  const rows = storyRows(answers, credit, terms);
  return (
    <GoalTable
      question={question}
      dimension={credit}
      title={credit === "visit_story" ? "Story" : "Page"}
      tabs={<Tabs options={options("credit", scope.schema)} value={credit} onChoose={chooser("credit", navigate)} />}
      answer={answers["stories"]}
      rows={rows}
      headline={(url) => bylines.value?.get(url)?.title ?? ""}
      name={({ value: url }) => (
        <StoryName
          page={{ site: "", url, ...bylines.value?.get(url) }}
          now={now}
          address={address}
          navigate={navigate}
        />
      )}
    >
      {rows.some(({ remainder }) => remainder === NO_VISIT) && (
        <span>{NO_VISIT}: sent by a server, or counted before visits had stories.</span>
      )}
      {bylines.problem !== undefined && <span>{bylines.problem}, so headlines and authors may be missing.</span>}
    </GoalTable>
  );
}

export function DesksCard({ question, answers, bylines, navigate }: Props) {
  const { credit, terms, scope, desk: dimension } = question;
  const sums =
    credit && dimension !== undefined && bylines.value
      ? deskRows(storyRows(answers, credit, terms), bylines.value, dimension)
      : [];
  const { value: visitors, problem } = useDeskVisitors(question, sums);
  if (dimension === undefined || sums.length === 0) return null;
  const desks = usedDesks(scope.schema, bylines.value, question.stories);
  const reach = allVisitors(answers, "desks");
  const rows = sums.map((row) => {
    const converting =
      row.stories.length > 1 && problem === undefined ? (visitors?.get(row.value)?.converting ?? null) : row.converting;
    // Visitors without an author are mostly those of the homepage.
    return {
      ...row,
      converting,
      rate: row.value === "" ? null : conversionRate(row.conversions, converting, reach.get(row.value) ?? null),
    };
  });
  return (
    <GoalTable
      question={question}
      dimension={dimension}
      title={dimensionTitle(dimension)}
      tabs={
        <Tabs
          options={desks.map((name) => [name, dimensionTitle(name, true)])}
          value={dimension}
          onChoose={chooser(DESK, navigate)}
        />
      }
      answer={answers["stories"]}
      rows={rows}
      name={({ value }, share) => <FilterName dimension={dimension} value={value} share={share} navigate={navigate} />}
    >
      {dimension !== "section" && <span>A story counts for each of its {dimension}s.</span>}
      {problem !== undefined && <span>{problem}, so some rates are missing.</span>}
    </GoalTable>
  );
}

export function VisitsCard({ card, question, answers, navigate }: Props & { card: CardName }) {
  const dimension = question.cards[card];
  if (dimension === undefined) return null;
  return (
    <GoalTable
      question={question}
      dimension={dimension}
      title={dimensionTitle(dimension)}
      tabs={
        <Tabs
          options={options(card, question.scope.schema)}
          buttons={2}
          value={dimension}
          onChoose={chooser(card, navigate)}
        />
      }
      answer={answers[card]}
      rows={goalRows(answers, card, dimension, question.terms)}
      name={({ value }, share) => <FilterName dimension={dimension} value={value} share={share} navigate={navigate} />}
    />
  );
}

function FilterName({
  dimension,
  value,
  share,
  navigate,
}: {
  dimension: string;
  value: string;
  share: number;
  navigate: Navigate;
}) {
  const name = valueName(dimension, value);
  return (
    <button
      type="button"
      class="entry"
      title={`Show only: ${name}`}
      onClick={() => navigate(({ where }) => ({ where: toggleFilter(where, dimension, value) }))}
    >
      <span class="entry-bar" style={{ width: `${100 * share}%` }} />
      <ValueIcon dimension={dimension} value={value} />
      <bdi class="entry-name">{name}</bdi>
    </button>
  );
}
